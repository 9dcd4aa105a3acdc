package main

var jsonMutants = []mutant{
	{"an untyped message is skipped although its body is unreadable", "consumer/mux.go",
		`if typ == "" && len(m.Body) > 0 {`, "if false {", "./consumer", "NeverSkipsAnUntypedMessage"},
	{"an unknown envelope is an empty value", "consumer/internal/jsonbody/wrapped.go",
		"t.bestMatch(outer[name], maxLayers) > 0", "false", "./consumer/internal/jsonbody", "Envelopes"},
	{"any nested object is taken for a payload", "consumer/internal/jsonbody/wrapped.go",
		"possibleMembers.has(withoutSeparators(name)) && ", "", "./consumer/internal/jsonbody", "RandomOrdinaryBodies"},
	{"a flat body is parsed again", "consumer/internal/jsonbody/wrapped.go",
		" || (anySet(v) && isFlat(body))", "", "./consumer/internal/jsonbody", "OrdinaryBodyIsParsedOnce"},
	{"a Stripe event is taken for its object", "consumer/internal/jsonbody/stripe.go",
		"if len(missing) == 0 {", "if len(missing) >= 0 {", "./consumer/internal/jsonbody", "SharesFields"},
	{"an optional extension changes a CloudEvent's ID", "consumer/internal/jsonbody/evidence.go",
		"return evidenceOf(t) == hasPayloadField", `return within.has("id")`, "./consumer/internal/jsonbody", "Corpus"},
	{"the attributes of a JSON:API resource decode as zero", "consumer/internal/jsonbody/wrapped.go",
		"case isResource(outer):", "case false:", "./consumer/internal/jsonbody", "AttributesOfAResource"},
}

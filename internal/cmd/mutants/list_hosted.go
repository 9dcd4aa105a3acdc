package main

// hostedMutants are wrong designs of the shop in examples/stripe/hosted, which users copy.
var hostedMutants = []mutant{
	{"hosted: each click gets a new page", "examples/stripe/hosted/checkout.go",
		"o.status != orderOpen {\n\t\treturn nil\n\t}\n\tcreated",
		"o.status != orderOpen && o.session.state != sessionPayable {\n\t\treturn nil\n\t}\n\tcreated",
		"module examples/stripe/hosted", "WhatStripeCollects"},
	{"hosted: the order is not locked", "examples/stripe/hosted/order.go",
		" + ` for update`", "", "module examples/stripe/hosted", "WhatStripeCollects"},
	{"hosted: a change does not expire the page", "examples/stripe/hosted/checkout.go",
		"expireSession(ctx, s.stripe, o.session.id)", "session{state: sessionFailed}, error(nil)",
		"module examples/stripe/hosted", "WhatStripeCollects"},
	{"hosted: a completed session counts as paid", "examples/stripe/hosted/session.go",
		"case cs.PaymentIntent != nil:",
		"case cs.Status == stripe.CheckoutSessionStatusComplete:\n\t\treturn sessionPaid\n\tcase cs.PaymentIntent != nil:",
		"module examples/stripe/hosted", "WhatStripeCollects"},
	{"hosted: a failed shipment rolls back its payment", "examples/stripe/hosted/checkout.go",
		"requestShipment(ctx, tx, o)", "ship(ctx, tx, o.id)", "module examples/stripe/hosted", "FailedShipment"},
	{"hosted: a poll calls Stripe", "examples/stripe/hosted/api.go",
		"a.show)", "a.route(onlyLoad))", "module examples/stripe/hosted", "PollDoesNotCall"},
	{"hosted: calls to Stripe take all connections", "examples/stripe/hosted/api.go",
		"struct{}, maxStripeRequests)", "struct{}, 100)", "module examples/stripe/hosted", "WhileStripeHangs"},
	{"hosted: a restore changes the shipment's ID", "examples/stripe/hosted/handlers.go",
		`ID: "ship-" + o.session.id, `, "", "module examples/stripe/hosted", "BookedAgainAfterARestore"},
}

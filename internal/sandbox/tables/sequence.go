package tables

import (
	"regexp"
	"slices"
	"strconv"
)

// SequenceOffset is added to the sequences of the second schema, to make their values recognizable.
const SequenceOffset = 1000

// AdvanceSequencesSQL returns a statement that adds SequenceOffset to all sequences of the schemas that match $1.
func AdvanceSequencesSQL() string {
	return `select setval(oid::regclass, nextval(oid::regclass) + ` + strconv.Itoa(SequenceOffset) + `, false) from ` + relations + ` c
where relkind = 'S'`
}

var number = regexp.MustCompile(`\d+`)

// allFromSequence reports whether each value of b is a value of a shifted by SequenceOffset.
func allFromSequence(a, b []string) bool {
	return !slices.ContainsFunc(b, func(y string) bool {
		return !slices.ContainsFunc(a, func(x string) bool { return isFromSequence(x, y) })
	})
}

// isFromSequence reports whether b is a with numbers shifted by SequenceOffset: "INV-0001", "INV-1001".
func isFromSequence(a, b string) bool {
	if a == b || number.ReplaceAllString(a, "0") != number.ReplaceAllString(b, "0") {
		return false
	}
	x := number.FindAllString(a, -1)
	y := number.FindAllString(b, -1)
	for i := range x {
		n, errN := strconv.ParseInt(x[i], 10, 64)
		m, errM := strconv.ParseInt(y[i], 10, 64)
		if x[i] != y[i] && (errN != nil || errM != nil || n+SequenceOffset != m) {
			return false
		}
	}
	return true
}

package sqlscan

// Writes reports whether a statement of sql changes rows, also in a WITH clause, or runs a procedure or a DO block.
// It does not see a write inside a function, or behind the name of a prepared statement.
func Writes(sql string) bool {
	var beforePrevious string
	for previous := ";"; sql != ""; {
		var token string
		token, sql = nextToken(sql)
		startsClause := previous == "(" && isOneOf(beforePrevious, "as", "materialized")
		switch {
		case previous == ";" && isOneOf(token, "copy", "truncate", "call", "do"):
			return true
		case !isOneOf(token, "insert", "update", "delete", "merge"):
		case previous == ";", previous == ")", startsClause: // a parenthesis ends the last clause of WITH
			return true
		}
		beforePrevious = previous
		previous = token
	}
	return false
}

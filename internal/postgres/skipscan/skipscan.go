// Package skipscan lists the values of an index's first column, without reading the rest of the index.
package skipscan

// SQL returns a query with the column name, which has each value of column once, in descending order. table and column
// must be quoted, and an index must begin with column.
//
// The query skips backwards. With time-ordered IDs in the second column, the entries of each value begin with all
// rows that were deleted since the last vacuum, and a forward scan would read them in every call.
func SQL(table, column string) string {
	last := LastSQL(table, column)
	return `with recursive names (name) as (` + last + `
	union all select (` + last + ` where ` + column + ` < names.name) from names where name is not null)
select name from names where name is not null`
}

// LastSQL returns the query for one step of [SQL], to which a caller can append its condition.
func LastSQL(table, column string) string { return `select max(` + column + `) from ` + table }

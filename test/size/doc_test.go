// Package size tests that no CLI command, page of the web UI, metric or cleanup reads clearly more than ten times as
// much in ten times as much data. Such a query usually trusts the planner's estimate of one row, and repeats a scan
// for each row that it really finds.
//
// The test counts the rows and pages in the executed plans, which auto_explain logs. Its servers are private and have
// no autovacuum, so neither load nor other tests change the result. With -v, it prints all counts.
//
// It does not detect a query that scans a table once where an index lookup would do, or once for each batch of a
// thousand rows. The list of discarded messages has a stricter test here, and the path of a message in its own packages.
package size

// Package simulation tests the real runner and the real PostgreSQL inbox in the fake time of
// testing/synctest, with an app's settings and no timer shortened.
//
// A goroutine that waits for PostgreSQL keeps the fake clock still, and a function now() that precedes
// pg_catalog in the search path reads that clock. Lock waits still take real time. Package failures sets
// its own search path, so the simulated operator uses the SQL of the manual.
//
// Each rule has a test of its own, and TestScripts mixes faults from a seed. A few scripts run by default.
// ACKAFTER_SCRIPTS=2000 runs more, and -run 'TestScripts/seed=17$' then repeats one. The seed fixes the
// script, but not the scheduling of goroutines or the jitter of delays.
//
// TestScorecard measures whole incidents instead of single rules, and compares the figures with
// testdata/scorecard.txt. TestPublishingScorecard does that for an app's dispatcher and publisher, with
// testdata/publishing.txt. README.md lists their commands.
package simulation

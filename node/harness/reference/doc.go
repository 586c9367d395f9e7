// Package reference generates the pages of docs/reference that list commands, settings, functions, metrics, system
// tables and HTTP routes, and tests that they are current. It has only tests. To rewrite the pages, run
//
//	go test ./node/harness/reference -rewrite
//
// Start reading at TestPagesAreCurrent.
package reference

package oracle

import "testing"

// TestCollations is TestCases in a database, where columns can have collations.
func TestCollations(t *testing.T) {
	const file = "testdata/collations.txt"
	entries := readEntries(t, file)
	if *postgresHost != "" {
		if askPostgres(postgresSession(t, "oracle_collations"), entries); *record {
			writeEntries(t, file, entries)
		}
	}
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE collations")
	s := connect(t, "port=15432 dbname=collations host="+nodeAddress)
	for _, e := range entries {
		e.judge(t, s.ask(e.statement))
	}
}

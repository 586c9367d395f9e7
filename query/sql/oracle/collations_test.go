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

func TestUnknownFunctionInADatabase(t *testing.T) {
	startNode(t)
	nodedbSession(t, "").must("CREATE DATABASE functions")
	s := connect(t, "port=15432 dbname=functions host="+nodeAddress)
	const want = "function nosuch(integer, unknown) does not exist"
	if got := s.ask("SELECT nosuch(1, 'a')"); got.state != "42883" || got.message != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

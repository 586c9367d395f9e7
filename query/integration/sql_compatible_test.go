package integration

import "testing"

// These statements had these answers before SQL took on PostgreSQL's grammar.
func TestEarlierStatementsKeepTheirMeaning(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const from = " FROM (VALUES (1, 'x'), (2, 'y')) v (n, s) "
	const instant = "timestamp '2024-01-01 08:00'"
	for text, want := range map[string]string{
		"SELECT n" + from + "WHERE s ~ '^' || 'x' || '$'":                    "1",
		"SELECT n" + from + "WHERE s !~* '^' || 'X' AND n > 0":               "2",
		"SELECT n" + from + "WHERE s OPERATOR(pg_catalog.=) 'x' || ''":       "1",
		"SELECT n /* old/*.csv */" + from + "WHERE s || '*/' = 'x*/'":        "1",
		"SELECT count(*) /* dir/* */" + from + "WHERE n = 1 -- */\n":         "1",
		"SELECT count(*) /* dir/* */" + from + "WHERE n = 1 // */\n":         "1",
		"SELECT count(*) /* dir/* */" + from + "WHERE $$*/$$ > '' AND n = 1": "1",
		"SELECT n FROM (SELECT 1 n) tablesample WHERE (n = 1)":               "1",
		"SELECT timestamp '2024-01-01 10:00+0200' = " + instant:              "true",
		"SELECT ('2024-01-01T10:00+0' || n)::timestamp = " + instant + from:  "false\ntrue",
	} {
		if got := c.must("%s", text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestRowsWithNullsBetweenSymmetric(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	if got := c.must("SELECT (1, NULL::int) BETWEEN SYMMETRIC (2, 2) AND (1, 1)"); got != "null" {
		t.Error(got)
	}
}

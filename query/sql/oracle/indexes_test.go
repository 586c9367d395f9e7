package oracle

import (
	"strings"
	"testing"
)

func TestQueriesChooseTheNarrowestIndex(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "")
	s.must("CREATE SCHEMA s", "CREATE TABLE s.t (id int PRIMARY KEY, state text, owner int) WITH (transactional_mode = off)",
		"CREATE INDEX by_a_state ON s.t (state)", "CREATE INDEX by_owner ON s.t (owner)",
		"INSERT INTO s.t SELECT g, CASE WHEN g = 71 THEN 'new' ELSE 'paid' END, g / 10 FROM generate_series(1, 8000) g")
	for _, c := range []struct{ where, by, count string }{
		{"state = 'paid' AND owner = 7", "by by_owner", "9"},
		{"state = 'new' AND owner > 3", "by by_a_state", "1"},
		{"owner IN (7, 8, 9000)", "by by_owner", "20"},
		{"owner > 7 AND owner <= 9", "by by_owner", "20"},
		{"owner BETWEEN -5 AND 0", "by by_owner", "9"},
		{"state = 'paid'", ") where", "7999"},
		{"owner >= 1", ") where", "7991"},
	} {
		query := "SELECT count(*) FROM s.t WHERE " + c.where
		s.wantRows(query, c.count)
		results, err := s.conn.Exec(t.Context(), "EXPLAIN "+query).ReadAll()
		check(t, err)
		if rows := results[0].Rows; !strings.Contains(string(rows[len(rows)-1][0]), c.by) {
			t.Errorf("%s: the plan is %s, want %q", c.where, rows, c.by)
		}
	}
}

// A scan that looks for its keys evaluates the branches of an OR that have none of its columns.
func TestAConstantInASubqueryBesideAnIndexedCondition(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "")
	s.must("CREATE SCHEMA s", "CREATE TABLE s.t (id int PRIMARY KEY, a int)", "CREATE INDEX ON s.t (a)",
		"INSERT INTO s.t VALUES (1, 10), (2, 20)")
	for branch, want := range map[string]string{
		"20 IN (SELECT a FROM s.t)":                         "1; 2",
		"30 IN (SELECT a FROM s.t)":                         "1",
		"30 NOT IN (VALUES (10), (NULL))":                   "1",
		"(SELECT max(id) FROM s.t) IN (SELECT id FROM s.t)": "1; 2",
		"(1 IN (SELECT id FROM s.t)) IN (SELECT false)":     "1",
	} {
		s.wantRows("SELECT id FROM s.t WHERE a = 10 OR "+branch, want)
		s.wantRows("SELECT id FROM s.t WHERE id = 1 OR "+branch, want)
	}
}

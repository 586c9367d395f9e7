package oracle

import (
	"strings"
	"testing"
)

// The tests in this file have no counterpart in PostgreSQL, or need more than a simple query.

func (s *session) wantRows(query, want string) {
	s.t.Helper()
	if got := s.ask(query); got.state != "" || strings.Join(got.rows, "; ") != want {
		s.t.Errorf("%s: got %s, want %s", query, got, want)
	}
}

func (s *session) wantState(statement, want string) {
	s.t.Helper()
	if got := s.ask(statement); got.state != want {
		s.t.Errorf("%s: got %s, want the SQLSTATE %q", statement, got, want)
	}
}

func TestOrderOfKeysInBothLanguages(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "ks")
	const early, late = "f0000000-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000"
	s.must("CREATE TABLE t (p int, u uuid, at timeuuid, n int, PRIMARY KEY (p, u))",
		"INSERT INTO t (p, u, at, n) VALUES (1, "+early+", "+early+", 1)",
		"INSERT INTO t (p, u, at, n) VALUES (1, "+late+", "+late+", 2)",
		"CREATE TABLE hits (p int, u uuid, n counter, PRIMARY KEY (p, u))")
	s.wantRows("SELECT n FROM t WHERE p = 1 ORDER BY u", "2; 1")
	s.wantRows("SELECT n FROM t WHERE p = 1 ORDER BY at", "1; 2")
	s.wantRows("SELECT n FROM t WHERE at > '"+early+"'::uuid", "2")
	s.wantRows("SELECT n FROM t WHERE p = 1 AND u > '"+early+"'::timeuuid", "2")
	s.wantRows("SELECT count(*) FROM t a JOIN t b ON a.u = b.at", "2")
	s.wantState("DELETE FROM hits WHERE p = 1 AND u > "+early, "0A000")
	s.must("SET language = 'auto'", "INSERT INTO t (p, u, n) VALUES (1, blobAsUuid(0x), 0)")
	s.wantRows("SELECT n FROM t WHERE p = 1 ORDER BY u", "0; 1; 2")
	s.must("SET language = 'sql'")
	s.wantState("SELECT n FROM t WHERE p = 1 AND u < "+early, "0A000")
	s.wantRows("SELECT n FROM t WHERE p = 1 AND u IS NOT NULL AND u::uuid < "+early, "2")
}

func TestBindParametersAndCopyCompareAsSQL(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "ks")
	s.must("CREATE SCHEMA plain")
	for _, c := range []struct{ of, values, condition, parameter string }{
		{"uuid", "('90000000-0000-4000-8000-000000000000'), ('10000000-0000-4000-8000-000000000000')",
			">=", "80000000-0000-0000-0000-000000000000"},
		{"inet", "('::1'), ('9.0.0.1')", ">", "200.0.0.0"},
		{"double precision", "('-0'), ('-1')", ">=", "0"},
		{"char(3)", "('a'), ('b')", "=", "a  "},
	} {
		s.must("CREATE TABLE plain.t (p int DEFAULT 1, c "+c.of+", PRIMARY KEY (p, c)) WITH (transactional_mode = 'off')",
			"INSERT INTO plain.t (c) VALUES "+c.values)
		for _, verb := range []string{"SELECT c", "DELETE"} {
			statement := verb + " FROM plain.t WHERE p = 1 AND c " + c.condition + " $1"
			res := s.conn.ExecParams(t.Context(), statement, [][]byte{[]byte(c.parameter)}, nil, nil, nil).Read()
			if res.Err != nil || res.CommandTag.RowsAffected() != 1 {
				t.Errorf("%s of %s: got %s, %v; want one row", statement, c.of, res.CommandTag, res.Err)
			}
		}
		s.must("DROP TABLE plain.t")
	}
	s.must("CREATE SCHEMA s", "CREATE TABLE s.t (n numeric, f float8, PRIMARY KEY (n, f))", "INSERT INTO s.t VALUES (1, 0)")
	for _, row := range []string{"1.0\t0\n", "1\t-0\n"} {
		_, err := s.conn.CopyFrom(t.Context(), strings.NewReader(row), "COPY s.t FROM STDIN")
		if err == nil || !strings.Contains(err.Error(), "23505") {
			t.Errorf("COPY of %q: got %v, want a duplicate key", row, err)
		}
	}
}

// A table of an earlier release has no key index. Its rows stay reachable, and a UNIQUE constraint takes its place.
func TestNumericKeyWithoutKeyIndex(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "")
	s.must("CREATE SCHEMA s", "CREATE TABLE s.t (k numeric PRIMARY KEY, v int)", "DROP INDEX s.t_pkey",
		"INSERT INTO s.t VALUES (1.0, 1), (1.00, 2)", "UPDATE s.t SET v = v + 1 WHERE k = 1")
	s.wantState("ALTER TABLE s.t ADD CONSTRAINT t_pkey UNIQUE (k)", "23505")
	s.must("DELETE FROM s.t WHERE v = 3", "ALTER TABLE s.t ADD CONSTRAINT t_pkey UNIQUE (k)",
		"INSERT INTO s.t VALUES (1, 7) ON CONFLICT (k) DO UPDATE SET v = t.v + excluded.v")
	s.wantRows("SELECT * FROM s.t", "1.0 | 9")
	s.must("ALTER TABLE s.t DROP CONSTRAINT t_pkey", "INSERT INTO s.t VALUES (1, 9)")
	s.wantRows("SELECT count(*) FROM s.t", "2")
}

func TestDescribeRestoresTheSameTables(t *testing.T) {
	startNode(t)
	s := nodedbSession(t, "")
	s.must("CREATE SCHEMA s", "CREATE TABLE s.ordered (k int PRIMARY KEY, f float, at timestamp) WITH ordered = true",
		`CREATE TABLE s.n (k numeric PRIMARY KEY, a int CONSTRAINT "Positive" CHECK (a > 0 AND a < 9), b int)`,
		"CREATE INDEX narrow ON s.n (a)", "CREATE INDEX wide ON s.n (a, b)")
	describe := func() (statements []string) {
		results, err := s.conn.Exec(t.Context(), "DESCRIBE KEYSPACE s").ReadAll()
		check(t, err)
		for _, row := range results[0].Rows {
			statements = append(statements, string(row[3]))
		}
		return statements
	}
	s.must("CREATE TABLE s.off (k int PRIMARY KEY, f float4) WITH ordered = true AND transactional_mode = 'off'",
		"CREATE TABLE s.released (k int PRIMARY KEY, f float, at timestamp) WITH additional_write_policy = '99p' AND ordered = true",
		"INSERT INTO s.released (k) VALUES (1)", "INSERT INTO s.released (k) VALUES (1)")
	before := describe()
	s.must("DROP SCHEMA s CASCADE")
	s.must(before...)
	if want, got := strings.Join(before, "\n"), strings.Join(describe(), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	s.must(`ALTER TABLE s.n DROP CONSTRAINT "Positive"`, "INSERT INTO s.n VALUES (1, 0, 0)")
	s.wantState("INSERT INTO s.n VALUES (1.0, 0, 0)", "23505")
}

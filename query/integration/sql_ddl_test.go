package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// What PostgreSQL answers to the same statements is in query/sql/oracle/testdata/cases/ddl.txt. These tests are about what
// only nodedb has: CQL beside SQL, permissions, and several nodes.

func (c *sqlClient) runAll(statements ...string) {
	c.t.Helper()
	for _, text := range statements {
		c.must("%s", text)
	}
}

func (c *sqlClient) gives(text, want string) {
	c.t.Helper()
	if got := c.must("%s", text); got != want {
		c.t.Errorf("%s:\n got %s\nwant %s", text, got, want)
	}
}

func (c *sqlClient) tableNamed(keyspace, name string) *schema.Table {
	t, _ := c.MetadataState().Catalog.Table(keyspace, name)
	return t
}

func TestTheKeyspaceDecidesWhatCreateTableMeans(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE SCHEMA s")
	for _, keyspace := range []string{"ks", "s"} {
		c.must("CREATE TABLE %s.a (z float, k int PRIMARY KEY, at timestamp)", keyspace)
		c.must("CREATE TABLE %s.b (z float, k int PRIMARY KEY, at timestamp) WITH comment = 'only CQL reads this'", keyspace)
	}
	c.must("CREATE TABLE s.c LIKE ks.a")
	for table, want := range map[string]string{
		"ks.a": "k int , at timestamp , z float ", "ks.b": "k int , at timestamp , z float ",
		"s.a": "z double , k int , at timestamp timestamp without time zone",
		"s.b": "z double , k int , at timestamp timestamp without time zone",
		"s.c": "z float real, k int , at timestamp timestamp with time zone",
	} {
		keyspace, name, _ := strings.Cut(table, ".")
		var got []string
		for _, column := range c.tableNamed(keyspace, name).Star() {
			got = append(got, fmt.Sprint(column.Name, " ", column.Type, " ", column.SQLType))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s has %q", table, got)
		}
	}
	c.gives("SELECT column_name FROM system_views.declared_columns WHERE keyspace_name = 'ks' AND table_name = 'a'", "z\nk\nat")
	c.refuses("CREATE TABLE ks.d (k integer PRIMARY KEY)", nil, "In CQL, integer is called int")
	c.refuses("CREATE TABLE ks.d (k int)", nil, "No PRIMARY KEY")
	c.refuses("ALTER TABLE ks.a ADD n int DEFAULT 1", nil, "existing rows")
	c.session.Language = query.LanguageSQL
	c.runAll("CREATE TABLE ks.d (k integer)", "ALTER TABLE ks.a ADD n int DEFAULT 1")
}

func TestTheKeyspaceDecidesWhatCreateTableAsMeans(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE SCHEMA s")
	const query = " PRIMARY KEY (k) AS SELECT 6 / n AS v, n AS k FROM generate_series(%d, 1) n"
	for _, keyspace := range []string{"ks", "s"} {
		c.must("CREATE TABLE %s.a"+query+" ALLOW FILTERING", keyspace, 1)
		c.gives("SELECT k, v FROM "+keyspace+".a", "1 | 6")
		c.refuses(fmt.Sprintf("CREATE TABLE %s.a"+query, keyspace, 1), nil, "already exist")
		c.refuses(fmt.Sprintf("CREATE TABLE %s.b"+query, keyspace, 0), nil, "by zero")
		transactional, undone := c.tableNamed(keyspace, "a").Transactional(), c.tableNamed(keyspace, "b") == nil
		if transactional != (keyspace == "s") || !undone {
			t.Errorf("%s: transactional is %v, and undone is %v", keyspace, transactional, undone)
		}
	}
	c.params.Timestamp = 77
	c.must("CREATE TABLE ks.c"+query, 1)
	c.gives("SELECT writetime(v) FROM ks.c", "77")
}

func TestDeclarationsHoldForCQLWrites(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.runAll("CREATE SCHEMA s", "CREATE TABLE s.t (k varchar(2) PRIMARY KEY, p numeric(3,1) DEFAULT 1, n int NOT NULL DEFAULT 5)",
		`INSERT INTO s.t JSON '{"k": "a", "p": 2.25}'`,
		"INSERT INTO s.t (k) VALUES ('b') IF NOT EXISTS",
		"BEGIN BATCH INSERT INTO s.t (k, p) VALUES ('c', null); INSERT INTO s.t (k) VALUES ('d'); APPLY BATCH",
		"UPDATE s.t SET p = 9.99 WHERE k = 'd' IF EXISTS")
	c.gives("SELECT * FROM s.t x ORDER BY k", "a | 2.3 | 5\nb | 1.0 | 5\nc | null | 5\nd | 10.0 | 5")
	for text, want := range map[string]string{
		"INSERT INTO s.t (k) VALUES ('abc') USING TTL 5":           "too long",
		`INSERT INTO s.t JSON '{"k": "abc"}'`:                      "too long",
		"UPDATE s.t USING TTL 5 SET n = 1 WHERE k = 'abc'":         "character varying(2)",
		"UPDATE s.t USING TTL 5 SET p = 100 WHERE k = 'a'":         "overflow",
		"DELETE n FROM s.t WHERE k = 'a'":                          "NOT NULL",
		"CREATE TABLE ks.u (k int SQL TYPE 'text' PRIMARY KEY)":    "cannot have the SQL TYPE",
		"CREATE TABLE ks.u (k int PRIMARY KEY, v int DEFAULT 'x')": "invalid DEFAULT",
		"CREATE TABLE ks.u (k int PRIMARY KEY, v int DEFAULT ?)":   "bind",
		"CREATE TABLE ks.u (k int HIDDEN PRIMARY KEY, v int)":      "HIDDEN",
	} {
		c.refuses(text, nil, want)
	}
	unset := *c
	unset.params.Values, unset.params.Unset = [][]byte{nil}, []bool{true}
	unset.must("INSERT INTO s.t (k, p) VALUES ('a', ?) USING UPSERT")
	c.gives("SELECT p FROM s.t WHERE k = 'a'", "2.3")
}

func TestDescribeRecreatesDeclaredTables(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.runAll("CREATE SCHEMA s", `CREATE TABLE s.t (z real DEFAULT -1.5, "A b" varchar(9)[] DEFAULT '{x,y}', gone int, at timestamptz(0)
		DEFAULT now() - interval '36 hours', local timestamp DEFAULT '2024-01-02 03:04:05', j jsonb DEFAULT '{"a": "it''s"}',
		id text DEFAULT gen_random_uuid() NOT NULL, span interval DEFAULT '1 day', n numeric(5) CHECK (n <> 0), day timestamp DEFAULT current_date)`,
		"COMMENT ON COLUMN s.t.z IS 'it''s'", "ALTER TABLE s.t DROP COLUMN gone", "CREATE INDEX ON s.t (n)",
		"INSERT INTO s.t (n) VALUES (1)", "CREATE TABLE s.u LIKE s.t",
		"COMMENT ON INDEX s.t_n_idx IS 'by n'", "CREATE EXTENSION pgcrypto SCHEMA s")
	describe := func() (statements []string) {
		rows, err := c.rest("DESCRIBE KEYSPACE s", nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			statements = append(statements, row[3])
		}
		return statements
	}
	before, table := describe(), c.tableNamed("s", "t")
	if like := c.tableNamed("s", "u").Create(false); strings.Replace(like, "s.u", "s.t", 1) != table.Create(false) {
		t.Errorf("LIKE gave %s", like)
	}
	c.must("DROP SCHEMA s CASCADE")
	c.runAll(before...)
	c.gives("SELECT obj_description('s.t_n_idx'::regclass) || extname FROM pg_extension", "by npgcrypto")
	if after := describe(); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("before: %s\nafter: %s", before, after)
	}
	for i, column := range c.tableNamed("s", "t").Star() {
		if was := table.Star()[i]; column.Name != was.Name || column.Declaration != was.Declaration || !column.Type.Equal(was.Type) {
			t.Errorf("%+v came back as %+v", was, column)
		}
	}
}

// TestWhoMayRunDDL gives a role all permissions of a statement but one, and then all.
func TestWhoMayRunDDL(t *testing.T) {
	log := filepath.Join(t.TempDir(), "audit")
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer", "audit_log="+log)[0]
	const alter, read, write, create = "ALTER ON s.t", "SELECT ON s.t", "MODIFY ON s.t", "CREATE ON KEYSPACE s"
	for text, needs := range map[string][]string{
		"CREATE SCHEMA other":                        {"CREATE ON ALL KEYSPACES"},
		"DROP SCHEMA s CASCADE":                      {"DROP ON KEYSPACE s"},
		"CREATE TABLE s.n (a integer)":               {create},
		"CREATE TABLE s.n AS SELECT * FROM s.t":      {create, read},
		"ALTER TABLE s.t ADD COLUMN c int":           {alter},
		"ALTER TABLE s.t ADD COLUMN c int DEFAULT 1": {alter, read, write},
		"ALTER TABLE s.t ALTER a SET NOT NULL":       {alter, read},
		"ALTER TABLE s.t ALTER a SET DEFAULT 1":      {alter},
		"ALTER TABLE s.t ADD PRIMARY KEY (a)":        {alter, read, write, create},
		"ALTER TABLE s.t RENAME TO n":                {alter, "DROP ON s.t", create},
		"COMMENT ON COLUMN s.t.a IS 'x'":             {alter},
		"CREATE INDEX ON s.t USING btree (a)":        {alter},
		"TRUNCATE s.t, s.u":                          {write, "MODIFY ON s.u"},
		"DROP TABLE s.t, s.u CASCADE":                {"DROP ON s.t", "DROP ON s.u"},
		"CREATE USER bob PASSWORD 'top secret'":      {"CREATE ON ALL ROLES"},
		"GRANT SELECT ON s.t, s.u TO ann":            {read, "AUTHORIZE ON s.t", "SELECT ON s.u", "AUTHORIZE ON s.u"},
	} {
		c.runAll("DROP SCHEMA IF EXISTS s CASCADE", "CREATE SCHEMA s", "CREATE TABLE s.t (a int)", "CREATE TABLE s.u (a int)",
			"INSERT INTO s.t (a) VALUES (1)", "DROP ROLE IF EXISTS ann", "CREATE ROLE ann")
		ann := *c
		ann.session = query.Session{Identity: "ann", Language: query.LanguageSQL}
		for _, need := range needs {
			c.must("GRANT %s TO ann", need)
		}
		for _, need := range needs {
			c.must("REVOKE %s FROM ann", need)
			before := c.MetadataState().Catalog
			if ann.refuses(text, nil, "User ann"); c.MetadataState().Catalog.Digest != before.Digest {
				t.Errorf("%s without %s changed the schema", text, need)
			}
			c.must("GRANT %s TO ann", need)
		}
		ann.must("%s", text)
	}
	written, err := os.ReadFile(log)
	for _, want := range []string{
		`"category":"DDL","kind":"DROP TABLE","names":["s.t","s.u"]}`, `"category":"DDL","kind":"CREATE SCHEMA","names":["other"],"error"`,
		`"category":"DCL","kind":"CREATE ROLE","names":["bob"]}`,
	} {
		if !strings.Contains(string(written), want) {
			t.Errorf("no %s in %s: %v", want, written, err)
		}
	}
}

func TestRolesAsPostgreSQLSpellsThem(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.session.Language = query.LanguageSQL
	c.runAll("CREATE SCHEMA s", "CREATE TABLE s.t (a int)", "CREATE TABLE s.u (a int)", "CREATE ROLE readers NOLOGIN",
		"CREATE ROLE ann WITH LOGIN ENCRYPTED PASSWORD 'it''s' NOSUPERUSER IN ROLE readers",
		"GRANT USAGE ON SCHEMA s TO readers", "GRANT SELECT ON ALL TABLES IN SCHEMA s TO readers",
		"GRANT ALL PRIVILEGES ON s.t, s.u TO ann", "REVOKE INSERT, UPDATE, DELETE ON TABLE s.u FROM ann")
	roles := c.MetadataState().Catalog.Roles
	ann, _ := roles.Role("ann")
	readers, _ := roles.Role("readers")
	if got := fmt.Sprint(ann.Login, ann.MemberOf, ann.Granted, readers.Granted); got != fmt.Sprintf(
		"true [readers] map[data/s/t:%d data/s/u:%d] map[data/s/t:%[2]d data/s/u:%[2]d]", schema.MaySelect|schema.MayModify, schema.MaySelect) {
		t.Error(got)
	}
	for text, want := range map[string]string{
		"GRANT INSERT ON s.t TO ann":                       "one permission",
		"GRANT SELECT (a) ON s.t TO ann":                   "columns",
		"GRANT SELECT ON s.t TO ann WITH GRANT OPTION":     "AUTHORIZE",
		"REVOKE USAGE ON SCHEMA s FROM ann":                "not supported",
		"CREATE ROLE bob LOGIN VALID UNTIL '2030-01-01'":   "VALID UNTIL",
		"ALTER USER ann PASSWORD 'SCRAM-SHA-256$4096:abc'": "hashes",
		"CREATE ROLE bob LOGIN IN ROLE nobody":             "nobody",
	} {
		c.refuses(text, nil, want)
	}
	if _, ok := c.MetadataState().Catalog.Roles.Role("bob"); ok {
		t.Error("a refused statement left a role")
	}
	if _, err := c.page("CREATE ROLE bob LOGIN 'top secret'", nil); err == nil || strings.Contains(err.Error(), "top secret") {
		t.Errorf("a misplaced password gave %v", err)
	}
}

// TestAlterTableBesideWriters alters tables while another node writes to them.
func TestAlterTableBesideWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const rows = 300
	nodes := startSQL(t, 3, 3)
	c, other := nodes[0], nodes[1]
	res, err := c.page("CREATE SCHEMA s", nil)
	if err != nil || len(res.Warnings) > 0 {
		t.Fatalf("%+v, %v", res, err)
	}
	replication := fmt.Sprint(c.must("SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = 's'"))
	if !strings.Contains(replication, "'datacenter1': '3'") {
		t.Fatal(replication)
	}
	c.runAll("CREATE TABLE s.t (k int PRIMARY KEY)", "CREATE TABLE s.log (k int)")
	for _, table := range []string{"t", "log"} {
		c.must("INSERT INTO s.%s (k) SELECT n FROM generate_series(1, %d) n", table, rows)
	}
	// beside runs a statement while write is called with 1, 2, …. It returns the numbers whose write succeeded, and those
	// whose write timed out, as it may when it contends with the statement.
	beside := func(statement string, write func(n int) string) (done, unknown []int) {
		var writer sync.WaitGroup
		ended := make(chan struct{})
		writer.Go(func() {
			for n := 1; ; n++ {
				select {
				case <-ended:
					return
				default:
				}
				if _, err := other.page(write(n), nil); err == nil {
					done = append(done, n)
				} else if e, ok := errors.AsType[*wire.Error](err); ok && (e.Code == wire.CodeWriteTimeout || e.Code == wire.CodeCASUnknown) {
					unknown = append(unknown, n)
				}
			}
		})
		_, err := c.page(statement, nil)
		close(ended)
		if writer.Wait(); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		return done, unknown
	}

	deleted, unknown := beside("ALTER TABLE s.t ADD COLUMN v int DEFAULT 7 NOT NULL", func(n int) string {
		return fmt.Sprint("DELETE FROM s.t WHERE k = ", n)
	})
	for _, n := range unknown { // a second delete decides it
		c.must("DELETE FROM s.t WHERE k = %d", n)
		deleted = append(deleted, n)
	}
	left := rows
	for _, n := range deleted {
		if n <= rows {
			left--
		}
	}
	c.gives("SELECT count(*), count(v) FROM s.t x", fmt.Sprintf("%d | %[1]d", left))

	inserted, _ := beside("ALTER TABLE s.log ADD PRIMARY KEY (k)", func(n int) string {
		return fmt.Sprintf("INSERT INTO s.log (k) VALUES (%d)", rows+n)
	})
	for _, n := range append(inserted, 0) {
		c.gives(fmt.Sprint("SELECT k FROM s.log WHERE k = ", rows+n), fmt.Sprint(rows+n))
	}

	// A transactional table is filled by UPDATE, which keeps a row's TTL. Plain writes would lose it.
	c.runAll("CREATE TABLE s.plain (k int PRIMARY KEY, v int) WITH transactional_mode = 'off'",
		"INSERT INTO s.plain (k, v) VALUES (-1, 0) USING TTL 1000", "INSERT INTO s.t (k) VALUES (-1) USING TTL 1000",
		"ALTER TABLE s.t ADD COLUMN w int DEFAULT 1")
	c.gives("SELECT count(*) FROM s.t x WHERE w = 1 AND ttl(w) > 0", "1")
	c.refuses("ALTER TABLE s.plain ADD COLUMN w int DEFAULT 1", nil, "TTL")
	if _, ok := c.tableNamed("s", "plain").Column("w"); ok {
		t.Error("a refused statement left a column")
	}
}

func TestCheckOfANumberWithoutLeadingDigit(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.runAll("CREATE SCHEMA s", "CREATE TABLE s.t (k int PRIMARY KEY, n double precision CHECK (n > -.5 AND n < .5))",
		"INSERT INTO s.t (k, n) VALUES (1, 0.4)", "INSERT INTO s.t (k, n) VALUES (2, -0.4)")
	c.refuses("INSERT INTO s.t (k, n) VALUES (3, 0.6)", nil, "0.5")
	c.refuses("INSERT INTO s.t (k, n) VALUES (3, -0.6)", nil, "-0.5")
}

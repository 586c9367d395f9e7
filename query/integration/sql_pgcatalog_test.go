package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func (c *sqlClient) lists(text string, rows ...string) {
	c.t.Helper()
	if got, want := c.must("%s", text), strings.Join(rows, "\n"); got != want {
		c.t.Errorf("%s gave\n%s\nwant\n%s", text, got, want)
	}
}

func TestCatalogShowsARoleNoMoreThanSystemAuth(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	for text := range strings.SplitSeq("CREATE TABLE open (k int PRIMARY KEY);CREATE TABLE secret (k int PRIMARY KEY);"+
		"CREATE ROLE readers;CREATE ROLE ann WITH LOGIN = true;CREATE ROLE bob WITH LOGIN = true;CREATE ROLE staff;"+
		"GRANT readers TO ann;GRANT staff TO bob;GRANT SELECT ON open TO readers;GRANT MODIFY ON KEYSPACE ks TO bob", ";") {
		c.must("%s", text)
	}
	ann, bob := *c, *c
	ann.session, bob.session = query.Session{Keyspace: "ks", Identity: "ann"}, query.Session{Keyspace: "ks", Identity: "bob"}
	const (
		roles   = "SELECT rolname FROM pg_roles WHERE rolname IN ('ann', 'bob', 'readers', 'staff') ORDER BY 1"
		members = "SELECT count(*) FROM pg_auth_members"
		grants  = "SELECT DISTINCT grantee FROM information_schema.table_privileges WHERE table_name = 'open' ORDER BY 1"
		acl     = "SELECT relacl[2], relacl[3] IS NULL FROM pg_class WHERE relname = 'open'"
		ofBob   = "SELECT has_table_privilege('bob', 'secret', 'insert')"
		queries = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'bob'"
	)
	bob.lists(roles, "bob", "staff")
	bob.params.PageSize = 1
	if _, err := bob.page("SELECT * FROM generate_series(1, 3)", nil); err != nil { // it stays open
		t.Fatal(err)
	}
	ann.lists(roles, "ann", "readers")
	ann.lists(members, "1")
	ann.lists(grants, "readers")
	ann.lists(acl, "readers=r/pg_database_owner | true")
	ann.lists(queries, "0")
	ann.lists("SELECT table_name FROM information_schema.tables t", "open")
	ann.lists("SELECT tablename, has_table_privilege(tablename, 'select'), has_table_privilege(tablename, 'update') "+
		"FROM pg_tables WHERE schemaname = 'ks' ORDER BY 1", "open | true | false", "secret | false | false")
	bobOID := c.must("SELECT oid FROM pg_roles r WHERE rolname = 'bob'")
	ann.lists("SELECT to_regrole('bob') IS NULL, pg_get_userbyid("+bobOID+")", "true | unknown (OID="+bobOID+")")
	ann.refuses(ofBob, nil, `role "bob" does not exist`)

	c.must("GRANT SELECT ON system_auth.roles TO ann")
	ann.lists(roles, "ann", "bob", "readers", "staff")
	ann.lists(members, "1")
	ann.lists(grants, "readers")
	ann.refuses(ofBob, nil, "role_permissions")

	c.must("GRANT SELECT ON KEYSPACE system_auth TO ann")
	c.must("GRANT SELECT ON system_views.sql_queries TO ann")
	ann.lists(members, "2")
	ann.lists(grants, "bob", "readers")
	ann.lists(acl, "bob=awdD/pg_database_owner | false")
	ann.lists(ofBob, "true")
	ann.lists(queries, "1")
}

// PostgreSQL can't be the judge of these.
func TestCatalogOfWhatOnlyCQLHas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startSQL(t, 2, 1)
	c := nodes[0]
	c.must("CREATE TABLE t (k int, c int, s int STATIC, n int CHECK n > 0 AND n != 5, m map<text, int>, PRIMARY KEY (k, c))")
	c.must("CREATE INDEX by_key ON t (keys(m))")
	c.must("CREATE TABLE u (k int PRIMARY KEY, v text)")
	c.must("CREATE MATERIALIZED VIEW by_v AS SELECT * FROM u WHERE v IS NOT NULL AND k IS NOT NULL PRIMARY KEY (v, k)")
	c.lists("SELECT attname FROM pg_attribute WHERE attrelid = 't'::regclass AND attnotnull", "k")
	c.lists("SELECT pg_get_constraintdef(oid, true) FROM pg_constraint WHERE contype = 'c'", "CHECK ((n > 0) AND (n <> 5))")
	c.lists("SELECT pg_get_indexdef('by_key'::regclass)", "CREATE INDEX by_key ON ks.t USING btree (keys(m))")
	c.lists("SELECT matviewname, definition LIKE '%SELECT k, v%FROM u%' FROM pg_matviews m", "by_v | true")

	const oids = "SELECT relname, oid FROM pg_class WHERE relname IN ('t', 't_pkey', 'by_key') ORDER BY 1"
	before := c.must(oids)
	for _, change := range []string{"ALTER TABLE t ADD a int", "TRUNCATE t", "CREATE TABLE a (k int PRIMARY KEY)"} {
		c.must("%s", change)
	}
	nodes[1].lists(oids, before)

	// A function of the catalog may run where the rows are.
	c.must("INSERT INTO u (k, v) SELECT n, CASE WHEN n < 3 THEN 't' ELSE 'none' END FROM generate_series(1, 100) n")
	c.lists("SELECT count(*) FROM u WHERE has_table_privilege(to_regclass(v), 'select')", "2")
	c.lists("SELECT pg_table_size('u') > 0, pg_table_size('t')", "true | 0")
}

// Each relation's rows have the types of its columns.
func TestEveryCatalogCanBeRead(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k int PRIMARY KEY, n int CHECK n > 0) WITH comment = 'c'")
	c.must("CREATE VIEW v AS SELECT relname FROM pg_class")
	c.must("CREATE FUNCTION plus(a int, b int) CALLED ON NULL INPUT RETURNS int LANGUAGE javascript AS 'a + b'")
	c.must("CREATE AGGREGATE total(int) SFUNC plus STYPE int INITCOND 0")
	c.lists("SELECT oid::regprocedure, pg_get_function_arguments(oid), pg_get_function_result(oid) FROM pg_proc "+
		"WHERE oid = 'plus(int, int4)'::regprocedure", "plus(integer,integer) | a integer, b integer | integer")
	names := c.must("SELECT oid::regclass FROM pg_class WHERE relnamespace <> 'ks'::regnamespace")
	for name := range strings.SplitSeq(names, "\n") {
		c.must("SELECT * FROM %s AS whole", name)
	}
}

func TestWhoMaySetCommentsAndExtensions(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE SCHEMA s", "CREATE TABLE s.t (k serial PRIMARY KEY)", "CREATE ROLE ann",
		"CREATE EXTENSION pg_trgm SCHEMA s")
	ann := *c
	ann.session = query.Session{Identity: "ann", Language: query.LanguageSQL}
	statements := []string{
		"COMMENT ON SCHEMA s IS 'x'", "COMMENT ON INDEX s.t_pkey IS 'x'", "COMMENT ON SEQUENCE s.t_k_seq IS 'x'",
		"CREATE EXTENSION pgcrypto SCHEMA s",
	}
	const kept = "SELECT count(*), (SELECT count(*) FROM pg_extension e) FROM pg_description WHERE description = 'x'"
	ann.runAll(statements...)
	ann.refuses("DROP EXTENSION pg_trgm", nil, "User ann")
	ann.refuses("SELECT pg_sequence_last_value('s.t_k_seq')", nil, "permission denied")
	c.lists(kept, "0 | 1")
	c.runAll("GRANT ALTER ON KEYSPACE s TO ann", "GRANT CREATE ON KEYSPACE s TO ann")
	ann.runAll(statements...)
	c.lists(kept, "3 | 2")
}

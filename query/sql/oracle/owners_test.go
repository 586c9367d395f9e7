package oracle

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// oldDatabase makes a database with the grants that release 0.6.0 stored. Its owner was first cat, and then ann.
const oldDatabase = `
	root: DROP DATABASE grants
	root: CREATE KEYSPACE grants WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} ` +
	`AND database = {'name': 'grants', 'schema': 'public'}
	admin: CREATE TABLE t (id serial PRIMARY KEY); CREATE SEQUENCE q; CREATE TYPE e AS ENUM ('a')
	root: GRANT ALL ON KEYSPACE grants TO cat
	root: GRANT ALL ON KEYSPACE grants TO ann
	root: GRANT SELECT, MODIFY ON grants.t TO bob
	root: GRANT SELECT, MODIFY ON grants.q TO bob`

// ownerScripts have lines of "role: statement", with " => " and a part of the answer unless any success will do. The
// sessions root and cql are those of admin and bob outside the database.
var ownerScripts = map[string]string{
	"an owner migrates, and privileges follow": `
		admin: ALTER DATABASE grants OWNER TO ann
		ann: CREATE TABLE p (id serial PRIMARY KEY, n int UNIQUE CHECK (n > id), g int GENERATED ALWAYS AS (-n) STORED)
		ann: CREATE TABLE c (id int, p int REFERENCES p, k int GENERATED ALWAYS AS IDENTITY, UNIQUE (id, p))
		ann: CREATE TABLE copied AS SELECT 1 AS a
		ann: CREATE TABLE simple (id int PRIMARY KEY, n int CONSTRAINT positive CHECK (n > 0), m text UNIQUE)
		ann: CREATE TYPE mood AS ENUM ('a'); CREATE SEQUENCE own OWNED BY simple.n
		ann: ALTER TABLE simple ADD f mood DEFAULT 'a', ALTER n SET DEFAULT nextval('own')
		ann: ALTER SEQUENCE own RENAME TO mine
		ann: ALTER TYPE mood RENAME TO feeling
		ann: ALTER TYPE feeling RENAME VALUE 'a' TO 'b'
		ann: ALTER TABLE simple RENAME TO plain
		ann: TRUNCATE plain RESTART IDENTITY
		ann: ALTER TABLE copied ADD PRIMARY KEY (a), ADD b serial
		ann: BEGIN; CREATE SCHEMA z; CREATE TABLE z.t (id serial); INSERT INTO z.t DEFAULT VALUES
		ann: GRANT ALL ON z.t TO bob; COMMIT
		bob: SELECT * FROM z.t => no USAGE
		cql: SELECT id FROM grants__z.t => no USAGE
		ann: GRANT INSERT ON p, c TO bob
		bob: INSERT INTO p (n) VALUES (100) => 42501
		bob: INSERT INTO c (id) VALUES (1)
		ann: GRANT USAGE ON SEQUENCE p_id_seq TO bob
		ann: ALTER TABLE p RENAME id TO key
		ann: ALTER TABLE p RENAME TO r
		ann: ALTER TABLE r ALTER key TYPE bigint
		bob: INSERT INTO r (n) VALUES (1000)
		cql: INSERT INTO grants.r (key, n) VALUES (1, 5) USING TTL 1 => 42501
		ann: ALTER SEQUENCE p_id_seq INCREMENT 2
		bob: INSERT INTO r (n) VALUES (2000)
		ann: CREATE OR REPLACE VIEW a AS SELECT n FROM r; GRANT SELECT ON a TO bob
		ann: ALTER VIEW a RENAME TO b
		bob: SELECT count(*) FROM b => : 2
		ann: DROP VIEW b; CREATE VIEW b AS SELECT 1 AS n
		bob: SELECT * FROM b => 42501
		ann: SELECT tableowner FROM pg_tables WHERE tablename = 'r' => ann
		admin: DROP ROLE ann => 2BP01
		root: DROP ROLE ann => 2BP01
		ann: CREATE SCHEMA pg_catalog => 42939
		ann: CREATE SCHEMA information_schema => 42939
		cql: DROP DATABASE grants => 42501
		admin: ALTER DATABASE grants OWNER TO bob
		cql: DROP DATABASE grants
		root: CREATE DATABASE grants`,
	"a materialized view has no privileges of its own": `
		admin: CREATE TABLE base (k int PRIMARY KEY, v int) WITH transactional_mode = 'off'
		admin: CREATE MATERIALIZED VIEW mv AS SELECT * FROM base WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)
		admin: GRANT SELECT ON base TO bob
		admin: REVOKE SELECT ON mv FROM bob => 42809
		admin: REVOKE SELECT ON base FROM bob
		bob: SELECT * FROM mv => 42501`,
	"a quoted name stands for no other resource": `
		admin: GRANT CREATE ON SCHEMA public TO bob; CREATE TABLE secret (id serial)
		bob: CREATE TABLE "*" (n int); CREATE TABLE "@database" (n int); CREATE TABLE "secret/id" (n int)
		bob: SELECT * FROM "*", "@database", "secret/id"
		bob: SELECT * FROM secret => 42501
		bob: SELECT nextval('secret_id_seq') => 42501
		bob: CREATE SCHEMA mine => 42501
		bob: CREATE TABLE copied (LIKE secret) => 42501
		bob: SELECT * INTO copied FROM secret => 42501
		bob: ALTER TABLE secret SET UNLOGGED => 42501
		bob: CREATE TEMP VIEW seen AS TABLE secret => 42501
		bob: CREATE INDEX ON "*" (n); CREATE TABLE copied (LIKE "*" INCLUDING ALL)
		bob: CREATE TEMP VIEW seen AS TABLE "*"; TABLE seen; CREATE OR REPLACE TEMP VIEW seen AS TABLE copied; DROP VIEW seen`,
	"a database of an earlier release": `
		root: DROP DATABASE grants
		root: CREATE KEYSPACE grants WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} ` +
		`AND database = {'name': 'grants', 'schema': 'public'}
		admin: CREATE TABLE t (id serial PRIMARY KEY, n int); CREATE VIEW v AS SELECT n FROM t
		root: GRANT ALL ON KEYSPACE grants TO ann
		root: GRANT SELECT, MODIFY ON grants.t TO bob
		bob: INSERT INTO t (n) VALUES (1); SELECT * FROM v, t_id_seq
		bob: CREATE TEMP TABLE x (n int) => 42501
		ann: REVOKE TRUNCATE ON t FROM bob
		bob: TRUNCATE t => 42501
		bob: DELETE FROM t
		admin: ALTER DATABASE grants OWNER TO cat
		ann: SELECT * FROM t => 42501`,
	"old grants and owners": oldDatabase + `
	admin: REVOKE INSERT, UPDATE, DELETE ON t FROM bob
	bob: TRUNCATE t => 42501
	bob: TABLE t; SELECT setval('q', 1)
	admin: REVOKE ALL ON ALL TABLES IN SCHEMA public FROM bob
	bob: SELECT setval('q', 1) => 42501
	bob: ALTER DATABASE grants OWNER TO bob => 42501
	admin: ALTER DATABASE grants OWNER TO ann
	admin: ALTER DATABASE grants OWNER TO ann
	ann: TABLE t; ALTER TYPE e ADD VALUE 'b'
	cat: TABLE t => 42501
	admin: ALTER DATABASE grants OWNER TO cat
	ann: TABLE t => 42501`,
	"objects without owners stay so": oldDatabase + `
		admin: CREATE VIEW v AS SELECT * FROM t
		ann: ALTER TABLE t ADD n int; ALTER TABLE t ALTER n TYPE bigint; ALTER TABLE t RENAME id TO key
		ann: CREATE OR REPLACE VIEW v AS SELECT key AS id FROM t; ALTER VIEW v RENAME TO w
		bob: INSERT INTO t DEFAULT VALUES; TABLE w; TRUNCATE t
		cat: TABLE w; ALTER TABLE t ADD m int
		admin: REVOKE SELECT ON t FROM bob
		bob: TABLE w => 42501`,
	"names are checked where they are found": `
		admin: GRANT ALL ON KEYSPACE grants TO bob
		bob: SET search_path = public, s
		bob: SELECT * FROM u => 42501
		bob: INSERT INTO u (id) VALUES (1) USING TTL 100 => 42501
		bob: ALTER TABLE u WITH comment = 'x' => error
		bob: RESET search_path`,
	"pg_dump finds the grants of an owner": `
		admin: ALTER DATABASE grants OWNER TO ann
		ann: CREATE SCHEMA z; CREATE TABLE z.d (id serial)
		ann: GRANT USAGE ON SCHEMA z TO bob; GRANT INSERT ON z.d TO bob; GRANT USAGE ON SEQUENCE z.d_id_seq TO bob
		ann: SELECT relacl FROM pg_class WHERE relname = 'd' => bob=a/ann
		ann: SELECT relacl FROM pg_class WHERE relname = 'd_id_seq' => bob=U/ann
		ann: SELECT nspacl FROM pg_namespace WHERE nspname = 'z' => bob=U/ann
		cat: SELECT relacl IS NULL FROM pg_class WHERE relname = 'd' => : t
		root: GRANT ALL ON grants__z.d TO cat
		ann: SELECT relacl FROM pg_class WHERE relname = 'd' => cat=arwdDxt/ann
		ann: SELECT relacl FROM pg_class WHERE relname = 'd_id_seq' => cat=U/ann`,
	"masks": `
		admin: CREATE TABLE m (id int PRIMARY KEY, pin text, at int, o int)
		admin: ALTER TABLE m ADD digit text GENERATED ALWAYS AS (substr(pin, at, 1)) STORED
		admin: INSERT INTO m VALUES (1, 'x4711', 9, 0); ALTER TABLE m ALTER pin MASKED WITH DEFAULT
		admin: CREATE VIEW pins AS SELECT pin FROM m; GRANT ALL ON m, pins TO bob
		bob: SELECT * FROM pins => ****
		bob: UPDATE m SET at = 2 WHERE id = 1 => no UNMASK
		cql: INSERT INTO grants.m (id, at) VALUES (1, 2) USING TTL 100 => no UNMASK
		cql: UPDATE grants.m USING TIMESTAMP 1 SET pin = '', at = 2 WHERE id = 1 => no UNMASK
		bob: INSERT INTO m VALUES (2, '1', 1, 0); UPDATE m SET pin = '2', at = 2 WHERE id = 2
		cql: DELETE at FROM grants.m WHERE id = 1 => no UNMASK
		bob: UPDATE m SET o = 1 WHERE id = 1
		admin: ALTER TABLE m ADD CHECK (pin::int > 0) NOT VALID
		bob: UPDATE m SET o = 2 WHERE id = 1 => The reason requires
		admin: UPDATE m SET o = 2 WHERE id = 1 => x4711`,
	"an old timestamp cannot probe a masked value": `
		admin: CREATE TABLE pay (id int PRIMARY KEY, salary int, bonus int, CHECK (bonus < salary))
		admin: INSERT INTO pay (id, salary) VALUES (1, 500); ALTER TABLE pay ALTER salary MASKED WITH DEFAULT
		admin: GRANT ALL ON pay TO bob
		cql: UPDATE grants.pay USING TIMESTAMP 1 SET salary = 999, bonus = 600 WHERE id = 1 => UNMASK
		cql: UPDATE grants.pay USING TIMESTAMP 1 SET salary = 999, bonus = 400 WHERE id = 1 => UNMASK
		cql: INSERT INTO grants.pay (id, salary, bonus) VALUES (2, 9, 1) USING TIMESTAMP 5
		cql: INSERT INTO grants.pay (id, salary, bonus) VALUES (2, 9, 1) USING TIMESTAMP 5 AND UPSERT
		cql: INSERT INTO grants.pay (id, salary, bonus) VALUES (2, 8, 2) USING TIMESTAMP 4 AND UPSERT
		cql: INSERT INTO grants.pay (id, salary, bonus) VALUES (2, 0, 2) USING TIMESTAMP 5 AND UPSERT => UNMASK
		bob: UPDATE pay SET salary = 7, bonus = 3; UPDATE pay SET salary = 8, bonus = 4`,
	"each write inside WITH requires its own privilege": `
		admin: CREATE TABLE queue (id int PRIMARY KEY); GRANT SELECT, INSERT ON queue TO bob; GRANT SELECT, DELETE ON queue TO cat
		bob: WITH i AS (INSERT INTO queue VALUES (1) RETURNING id) TABLE i
		bob: WITH d AS (DELETE FROM queue) SELECT 1 => 42501
		bob: WITH d AS (DELETE FROM queue) INSERT INTO queue VALUES (2) => 42501
		cat: WITH d AS (DELETE FROM queue) INSERT INTO queue VALUES (2) => 42501
		cat: WITH d AS (DELETE FROM queue RETURNING id) TABLE d => : 1`,
	"limits": fmt.Sprintf(`
		admin: CREATE TABLE g (id int PRIMARY KEY, n int, bar text GENERATED ALWAYS AS (repeat('x', n)) STORED)
		admin: INSERT INTO g (id, n) SELECT i, 1000000 FROM generate_series(1, 100) i => memory limit
		admin: CREATE UNIQUE INDEX ON s.u ((repeat('x', n) || id))
		admin: INSERT INTO s.u SELECT i, 4000000 FROM generate_series(1, 100) i => memory limit
		ann: SELECT count(pg_try_advisory_lock(i)) FROM generate_series(1, %d) i
		ann: SELECT pg_try_advisory_lock(0) => 53200
		ann: SELECT pg_advisory_unlock(1); SELECT pg_try_advisory_lock(0) => : t`, locks.MaxSessionAdvisory),
}

func TestOwnersAndBoundaries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startSecured(t)
	n.as["root"], n.as["cql"] = n.outside, connect(t, loginOptions("bob", "secret", "nodedb"))
	for name, script := range ownerScripts {
		n.reset()
		for line := range strings.SplitSeq(strings.TrimSpace(script), "\n") {
			role, rest, _ := strings.Cut(strings.TrimSpace(line), ": ")
			statement, want, _ := strings.Cut(rest, " => ")
			got := n.as[role].ask(statement)
			if want == "" && got.state != "" || !strings.Contains(got.String(), want) {
				t.Errorf("%s: %s: %s: got %s", name, role, rest, got)
			}
		}
	}
	n.reset()
	n.outside.must("REVOKE CONNECT ON DATABASE grants FROM PUBLIC")
	_, err := pgconn.Connect(t.Context(), "sslmode=disable "+loginOptions("bob", "secret", "grants"))
	if err == nil || !strings.Contains(err.Error(), "42501") {
		t.Errorf("a login without CONNECT: %v", err)
	}
}

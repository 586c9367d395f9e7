package sim

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// sqlSchema takes a schema through PostgreSQL's DDL, on the cluster as the script has left it, and drops it again.
// With restart, a node reads the declarations back from its disk halfway.
func (r *productRun) sqlSchema(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	run := func(statements ...string) {
		for _, text := range statements {
			r.ddl(model.Accept, "%s", text)
		}
	}
	send := func(text string) []string {
		return r.insist(r.coordinator(s), nil, history.Statement{CQL: text, Level: consistency.Quorum})
	}
	run("CREATE SCHEMA pg", "CREATE TABLE pg.t (z varchar(3) DEFAULT 'abc', k integer NOT NULL, gone bool)")
	send("INSERT INTO pg.t (k) VALUES (1)")
	send("INSERT INTO pg.t (k, z) VALUES (2, 'b')")
	run("ALTER TABLE pg.t ADD COLUMN n numeric(3,1) DEFAULT 1.25 NOT NULL, DROP COLUMN gone",
		"ALTER TABLE ONLY pg.t ADD CONSTRAINT t_pkey PRIMARY KEY (k)",
		"CREATE INDEX by_z ON pg.t USING btree (z)", "COMMENT ON COLUMN pg.t.z IS 'renamed next'",
		"COMMENT ON INDEX pg.by_z IS 'dropped with it'", "CREATE EXTENSION IF NOT EXISTS pg_trgm SCHEMA pg",
		"ALTER TABLE pg.t RENAME COLUMN z TO a", "ALTER TABLE pg.t RENAME TO u", "ANALYZE pg.u")
	if s.is("restart") {
		r.reboot(r.coordinator(s))
		r.awaitContact()
	}
	send("INSERT INTO pg.u (k) VALUES (3) USING UPSERT")
	r.ddl(model.Refuse, "INSERT INTO pg.u (k, a) VALUES (4, 'long')")
	got := send("SELECT * FROM pg.u WHERE a = 'abc'")
	if slices.Sort(got); !slices.Equal(got, []string{"abc|1|1.3", "abc|3|1.3"}) {
		r.failf("wrong rows", "pg.u has %q", got)
	}
	run("CREATE TABLE pg.s (id serial PRIMARY KEY, k int UNIQUE)")
	r.ddl(model.Refuse, "INSERT INTO pg.u (k) SELECT 1")
	send("SELECT k FROM pg.u WHERE k = 1 FOR UPDATE")
	got = send(beginSQL + "DELETE FROM pg.u WHERE k = 3; SAVEPOINT; DELETE FROM pg.u; ROLLBACK TO; " +
		"INSERT INTO pg.s (k) SELECT k FROM pg.u FOR UPDATE ON CONFLICT (k) DO NOTHING; " +
		"SELECT count(DISTINCT id), sum(k) FROM pg.s JOIN pg.u USING (k)")
	if stored := send("SELECT count(*) FROM pg.s"); !slices.Equal(got, []string{"2|3"}) || !slices.Equal(stored, []string{"2"}) {
		r.failf("wrong rows", "a SQL transaction saw %q, and left %q rows", got, stored)
	}
	got = send("SELECT count(DISTINCT nodedb_default('pg', 's', 'id')) FROM generate_series(1, 3)")
	if !slices.Equal(got, []string{"3"}) {
		r.failf("wrong rows", "three defaults of a serial column have %q values", got)
	}
	run("CREATE TABLE pg.w (k text PRIMARY KEY, j jsonb UNIQUE INITIALLY DEFERRED)")
	send(beginSQL + "DELETE FROM pg.w; INSERT INTO pg.w VALUES ('a', '1'), ('', '1.0'); DELETE FROM pg.w WHERE k = 'a'")
	r.ddl(model.Refuse, "INSERT INTO pg.w (k, j) VALUES ('b', '1')")
	if got = send("SELECT count(*) FROM pg.w WHERE k = ''"); !slices.Equal(got, []string{"1"}) {
		r.failf("wrong rows", "pg.w has %q rows with the empty key", got)
	}
	r.ddl(model.Refuse, "DROP SCHEMA pg")
	run("DROP INDEX pg.by_z RESTRICT", "ALTER TABLE pg.s ADVANCE SEQUENCES", "TRUNCATE pg.u RESTART IDENTITY", "DROP SCHEMA pg CASCADE")
	return stepRan
}

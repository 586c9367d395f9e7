package oracle

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node"
)

var sequences = flag.Int("sequences", 1000, "how many random sequences of grants run beside -postgres")

const (
	grantsFile        = "testdata/privileges.txt"
	recordedSequences = 12
)

var (
	grantRoles  = []string{"ann", "bob", "cat"}
	grantsSetup = []string{
		"CREATE SCHEMA s", "CREATE SEQUENCE q", "CREATE TABLE t (id int PRIMARY KEY, n bigint DEFAULT nextval('q'))",
		"CREATE TABLE s.u (id serial PRIMARY KEY, n int)", "CREATE VIEW v AS SELECT id FROM s.u",
		"CREATE VIEW s.w AS SELECT id FROM v", "CREATE TYPE e AS ENUM ('a')",
	}
)

// grantTarget is an object with the privileges that it can have, and the statements that probe them.
type grantTarget struct{ object, privileges, probes string }

const (
	tablePrivileges = "ALL;ALL PRIVILEGES;SELECT;SELECT;INSERT;UPDATE;DELETE;TRUNCATE;" +
		"SELECT, REFERENCES;SELECT, INSERT, UPDATE, DELETE"
	tableProbes = "SELECT * FROM @;INSERT INTO @ VALUES (1, 1);INSERT INTO @ (id) VALUES (1);" +
		"UPDATE @ SET n = 2 WHERE id = 1;SELECT * FROM @ FOR UPDATE;LOCK TABLE @;" +
		"DELETE FROM @ WHERE id = 1;DELETE FROM @;TRUNCATE @;TRUNCATE @ RESTART IDENTITY;" +
		"INSERT INTO @ VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET n = 2;INSERT INTO @ VALUES (1, 1) RETURNING n;" +
		"ALTER TABLE @ ADD x int;ALTER TABLE @ RENAME TO x;DROP TABLE @ CASCADE;CREATE INDEX ON @ (n);" +
		"ALTER TABLE @ ADD UNIQUE (n);COMMENT ON TABLE @ IS 'x';CREATE TABLE x (id int REFERENCES @)"
	viewProbes = "SELECT * FROM @;SELECT count(*) FROM @;DROP VIEW @ CASCADE;ALTER VIEW @ RENAME TO x;" +
		"CREATE OR REPLACE VIEW @ AS SELECT 1 AS id"
	sequencePrivileges = "ALL;USAGE;SELECT;UPDATE"
	sequenceProbes     = "SELECT nextval('@');SELECT setval('@', 9);SELECT last_value FROM @;" +
		"ALTER SEQUENCE @ RESTART;INSERT INTO s.u (n) VALUES (1)"
	schemaProbes = "CREATE TABLE @.x (id int PRIMARY KEY);CREATE VIEW @.x AS SELECT 1 AS a;CREATE SEQUENCE @.x;" +
		"CREATE TYPE @.x AS ENUM ('a');DROP SCHEMA @ CASCADE"
)

var grantTargets = []grantTarget{
	{"TABLE t", tablePrivileges, tableProbes}, {"TABLE s.u", tablePrivileges, tableProbes},
	{"VIEW v", "ALL;SELECT", viewProbes}, {"VIEW s.w", "ALL;SELECT", viewProbes},
	{"SEQUENCE q", sequencePrivileges, sequenceProbes}, {"SEQUENCE s.u_id_seq", sequencePrivileges, sequenceProbes},
	{"SCHEMA public", "ALL;USAGE;CREATE", schemaProbes}, {"SCHEMA s", "ALL;USAGE;USAGE;CREATE", schemaProbes},
	{"DATABASE grants", "ALL;CONNECT;CREATE;TEMP",
		"SELECT 1;CREATE SCHEMA x;CREATE TEMP TABLE y (id int);DROP TABLE t"},
	{"TYPE e", "", "ALTER TYPE e ADD VALUE 'b';ALTER TYPE e RENAME TO x;DROP TYPE e"},
	{"ALL TABLES IN SCHEMA public", tablePrivileges,
		"SELECT * FROM v;TRUNCATE t;SELECT setval('q', 9);SELECT * FROM q"},
	{"ALL TABLES IN SCHEMA s", tablePrivileges,
		"SELECT * FROM s.w;SELECT nextval('s.u_id_seq');INSERT INTO s.u (n) VALUES (1)"},
	{"ALL SEQUENCES IN SCHEMA s", sequencePrivileges, "SELECT nextval('s.u_id_seq');INSERT INTO s.u (n) VALUES (1)"},
}

// attempt is a statement of a role. Unless it changes privileges, it is rolled back.
type attempt struct{ role, statement string }

func (a attempt) changes() bool {
	return strings.HasPrefix(a.statement, "GRANT") || strings.HasPrefix(a.statement, "REVOKE") ||
		strings.Contains(a.statement, "OWNER TO")
}

// randomGrants returns changes of the privileges on a few objects, each followed by two probes.
func randomGrants(seed int) (list []attempt) {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	if r.IntN(3) > 0 {
		list = append(list, attempt{"admin", "GRANT " + pick("USAGE", "ALL") + " ON SCHEMA s, public TO PUBLIC"})
	}
	chosen, owner := r.Perm(len(grantTargets))[:4], "admin"
	for range 12 {
		target, role := grantTargets[chosen[r.IntN(len(chosen))]], pick(grantRoles...)
		on := pick(strings.Split(target.privileges, ";")...) + " ON " + strings.TrimPrefix(target.object, "VIEW ")
		change := attempt{role: pick("admin", "admin", "admin", owner, owner, pick(grantRoles...))}
		switch n := r.IntN(12); {
		case n == 0:
			change.statement = "GRANT " + pick(grantRoles...) + " TO " + role
		case n == 1:
			change.statement = fmt.Sprintf(pick("GRANT %s TO %s", "REVOKE %s FROM %s"), pick(grantRoles...), role)
		case target.privileges == "", n < 5 && !strings.HasPrefix(target.object, "ALL"):
			change.statement, owner = "ALTER "+target.object+" OWNER TO "+role, role
		case n < 9:
			change.statement = "GRANT " + on + " TO " + pick(role, role, role, "PUBLIC")
		default:
			change.statement = "REVOKE " + on + " FROM " + pick(role, role, "PUBLIC")
		}
		list = append(list, change)
		for _, role := range []string{role, pick(grantRoles...)} {
			_, name, _ := strings.Cut(target.object, " ")
			list = append(list, attempt{role,
				strings.ReplaceAll(pick(strings.Split(target.probes, ";")...), "@", name)})
			target = grantTargets[chosen[r.IntN(len(chosen))]]
		}
	}
	return list
}

// securedNode is a node with logins, and a session of each role in the database grants.
type securedNode struct {
	outside *session // of admin, in no database
	as      map[string]*session
}

func loginOptions(role, password, database string) string {
	return fmt.Sprintf("port=15432 host=%s user=%s password='%s' dbname=%s", nodeAddress, role, password, database)
}

func startSecured(t *testing.T) securedNode {
	passwords := make(chan string, 1)
	startNode(t, func(o *node.Options) {
		o.Config.Authenticator, o.Config.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
		o.Config.RequestMemoryLimit = 32 << 20
		o.Administrator = func(_, password string) { passwords <- password }
	})
	password := <-passwords
	n := securedNode{connect(t, loginOptions("admin", password, "nodedb"), "CREATE DATABASE grants"),
		map[string]*session{}}
	n.as["admin"] = connect(t, loginOptions("admin", password, "grants"))
	for _, role := range grantRoles {
		n.outside.must("CREATE ROLE " + role + " LOGIN PASSWORD 'secret'")
		n.as[role] = connect(t, loginOptions(role, "secret", "grants"))
	}
	return n
}

func (n securedNode) reset() {
	n.outside.must("DROP DATABASE grants", "CREATE DATABASE grants")
	n.as["admin"].must("REVOKE ann, bob, cat FROM ann, bob, cat")
	n.as["admin"].must(grantsSetup...)
}

func (n securedNode) try(a attempt) answer {
	if !a.changes() {
		n.as[a.role].must("BEGIN")
		defer n.as[a.role].must("ROLLBACK")
	}
	return n.as[a.role].ask(a.statement)
}

// referee is PostgreSQL, which runs all sequences in one transaction that never commits.
type referee struct {
	*session
	ignored bool // a GRANT or a REVOKE has warned that its role may not run it
}

func newReferee(t *testing.T) *referee {
	postgresSession(t, "").must("DROP DATABASE IF EXISTS grants", "CREATE DATABASE grants")
	config, err := pgconn.ParseConfig("sslmode=disable user=postgres dbname=grants host=" + *postgresHost)
	check(t, err)
	r := &referee{session: &session{t: t}}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		r.ignored = r.ignored || n.Code == "01006" || n.Code == "01007"
	}
	r.conn, err = pgconn.ConnectConfig(t.Context(), config)
	check(t, err)
	r.must("BEGIN", "CREATE ROLE admin SUPERUSER; CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE cat",
		"SET SESSION AUTHORIZATION admin", "ALTER DATABASE grants OWNER TO admin")
	r.must(append(grantsSetup, "SAVEPOINT initial")...)
	return r
}

// permits reports whether the role could log in and run the statement. keep retains its effect.
func (r *referee) permits(a attempt, keep bool) bool {
	r.ignored = false
	login := r.ask("SAVEPOINT attempt; SET SESSION AUTHORIZATION " + a.role +
		"; SELECT has_database_privilege('grants', 'CONNECT')")
	permitted := login.rows[0] == "t" && r.ask(a.statement).state == "" && !r.ignored
	if !permitted || !keep {
		r.must("ROLLBACK TO attempt")
	}
	return permitted
}

// TestPrivilegesBesidePostgreSQL fails if nodedb permits what PostgreSQL refuses, and counts the opposite. A change
// that nodedb refuses is undone in PostgreSQL too.
func TestPrivilegesBesidePostgreSQL(t *testing.T) {
	if *postgresHost == "" {
		t.Skip("it requires -postgres")
	}
	n, postgres := startSecured(t), newReferee(t)
	defer func() { check(t, postgres.conn.Close(t.Context())) }()
	var recording []string
	verdicts, stricter := map[string]int{}, map[string]int{}
	for seed := range *sequences {
		n.reset()
		postgres.must("ROLLBACK TO initial")
		history := ""
		for _, a := range randomGrants(seed) {
			got, verdict := n.try(a), "refused"
			switch permitted := postgres.permits(a, a.changes() && got.state == ""); {
			case permitted && got.state == "":
				verdict = "permitted"
			case permitted:
				verdict = "stricter"
				stricter[a.statement+" ("+got.state+")"]++
			case got.state == "":
				t.Errorf("sequence %d: only nodedb permits %v, after\n%s", seed, a, history)
			}
			verdicts[verdict]++
			history += verdict + " " + a.role + " " + a.statement + "\n"
		}
		recording = append(recording, history)
	}
	for _, statement := range slices.Sorted(maps.Keys(stricter)) {
		t.Logf("only PostgreSQL permits, %d times: %s", stricter[statement], statement)
	}
	if t.Log(verdicts); verdicts["stricter"]*50 > verdicts["permitted"] {
		t.Error("nodedb refuses more than 2% of what PostgreSQL permits")
	}
	if *record && !t.Failed() {
		check(t, os.WriteFile(grantsFile,
			[]byte(strings.Join(recording[:min(len(recording), recordedSequences)], "\n")), 0o644))
	}
}

func TestRecordedPrivileges(t *testing.T) {
	recording, err := os.ReadFile(grantsFile)
	check(t, err)
	n := startSecured(t)
	for i, sequence := range strings.Split(strings.TrimSpace(string(recording)), "\n\n") {
		n.reset()
		for line := range strings.SplitSeq(sequence, "\n") {
			words := strings.SplitN(line, " ", 3)
			if got := n.try(attempt{words[1], words[2]}); (got.state == "") != (words[0] == "permitted") {
				t.Errorf("sequence %d: %s: got %s", i, line, got)
			}
		}
	}
}

package imports

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var dualSeed = flag.Uint64("dual-seed", 1, "the `SEED` of the application in TestDualWritesUnderTraffic")

// dualPair is two clusters with the same schema, in a keyspace that statements call shop. With -import-source, the
// login is taken from the variables that nodedb import reads.
type dualPair struct {
	t              *testing.T
	keyspace       string
	source, target *wire.Client
	options        migrate.Options
}

func startDualPair(t *testing.T, keyspace string, schema ...string) *dualPair {
	t.Helper()
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from := session.Options{Hosts: []string{*importSource}, Connect: wire.ClientOptions{
		User: os.Getenv("NODEDB_SOURCE_USERNAME"), Password: os.Getenv("NODEDB_SOURCE_PASSWORD"),
	}}
	p := &dualPair{t: t, keyspace: keyspace}
	if *importSource == "" {
		n := e2e.StartCluster(t, 1).Nodes[0]
		p.source, from = e2e.Dial(t, n), session.Options{Hosts: []string{e2e.CQLHost(n)}}
	} else {
		var err error
		if p.source, err = wire.Dial(t.Context(), *importSource, from.Connect); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.source.Close() })
		p.exec(p.source, "DROP KEYSPACE IF EXISTS shop")
	}
	to := e2e.StartCluster(t, 1).Nodes[0]
	p.target = e2e.Dial(t, to)
	p.options = migrate.Options{
		From: from, To: session.Options{Hosts: []string{e2e.CQLHost(to)}}, Only: []string{keyspace},
		WriteDelay: 50 * time.Millisecond,
	}
	p.both(e2e.ImportSchema[0])
	p.both(schema...)
	return p
}

func (p *dualPair) named(cql string) string { return strings.ReplaceAll(cql, "shop", p.keyspace) }

func (p *dualPair) exec(on *wire.Client, statements ...string) {
	p.t.Helper()
	for _, cql := range statements {
		e2e.Exec(p.t, on, p.named(cql))
	}
}

// both sends each statement to both clusters, which choose their own timestamps.
func (p *dualPair) both(statements ...string) {
	p.t.Helper()
	for _, cql := range statements {
		p.exec(p.target, cql)
		p.exec(p.source, cql)
	}
}

func (p *dualPair) rows(on *wire.Client, tables ...string) (all []string) {
	p.t.Helper()
	for _, table := range tables {
		rows, err := localcluster.Ask(p.t.Context(), on, consistency.One, p.named("SELECT * FROM shop."+table))
		if err != nil {
			p.t.Fatal(err)
		}
		all = append(all, rows...)
	}
	return all
}

func (p *dualPair) wantEqual(tables ...string) {
	p.t.Helper()
	e2e.WantRows(p.t, p.rows(p.target, tables...), p.rows(p.source, tables...))
}

// command runs nodedb import, and checks its exit status and a part of its output.
func (p *dualPair) command(status int, says string, flags ...string) {
	p.t.Helper()
	o := &p.options
	args := []string{"import", o.From.Hosts[0], o.To.Hosts[0], "--only", p.keyspace, "--write-delay", o.WriteDelay.String()}
	e2e.Says(p.t, status, says, append(args, flags...)...)
}

var dualTables = []string{
	"CREATE TYPE shop.place (street text, zip int)",
	`CREATE TABLE shop.t (k int, c int, v int, l list<int>, s set<int>, m map<int, int>, u place, sl list<int> static,
		PRIMARY KEY (k, c))`,
	"CREATE TABLE shop.hits (k int PRIMARY KEY, n counter, m counter)",
}

// dualCases has what the source held before, what both clusters got then, and what only one of them got. @ is the row.
var dualCases = []struct{ before, both, target, source string }{
	{before: "UPDATE shop.t SET l = [1, 2] @", both: "UPDATE shop.t SET l = l + [3] @"},
	{before: "UPDATE shop.t SET l = [1, 2, 1] @", both: "UPDATE shop.t SET l = [1, 0] + l @"},
	{before: "UPDATE shop.t SET l = [1, 2] @", both: "UPDATE shop.t SET l = l + [3] @; UPDATE shop.t SET l[0] = 9 @"},
	{before: "UPDATE shop.t SET l = [1, 2] @", both: "UPDATE shop.t SET l = l + [3] @; DELETE l[0] FROM shop.t @"},
	{before: "UPDATE shop.t SET sl = [1], v = 1 @", both: "UPDATE shop.t SET sl = sl + [2], v = 2 @"},
	{before: "UPDATE shop.t SET s = {1, 2}, m = {1: 1, 2: 2}, u = {street: 'a', zip: 1} @",
		both: "UPDATE shop.t SET s = s - {1}, m[2] = 3, u.zip = 2 @"},
	{before: "UPDATE shop.t SET v = 1 @", both: "UPDATE shop.t SET v = 2 @ IF v = 1"},
	{before: "UPDATE shop.t SET v = 1, l = [1], s = {1}, m = {1: 1} @",
		both: "UPDATE shop.t SET v = 2, l = [2], s = {2}, m = null, u = {zip: 2} @ IF v = null"},
	{before: "UPDATE shop.t SET v = 1, l = [1, 2] @", both: "DELETE FROM shop.t @ IF v = null"},
	{before: "UPDATE shop.t SET v = 1, sl = [1] @", target: "DELETE FROM shop.t WHERE k = #"},
	{before: "INSERT INTO shop.t (k, c) VALUES (#, 0)", target: "DELETE FROM shop.t WHERE k = # AND c >= 0"},
	{both: "INSERT INTO shop.t (k, c, v, l, sl) VALUES (#, 0, 1, [1], [2])", source: "DELETE FROM shop.t WHERE k = #"},
	{both: "INSERT INTO shop.t (k, c) VALUES (#, 0)", source: "DELETE FROM shop.t @"},
	{both: "UPDATE shop.t SET v = 1 @", target: "UPDATE shop.t USING TTL 9000 SET v = 1 @"},
	{both: "UPDATE shop.t SET l = [1] @", target: "UPDATE shop.t SET l = l + [1] @"},
	{before: "UPDATE shop.hits SET n = n + 5, m = m + 1 WHERE k = #", both: "UPDATE shop.hits SET n = n + 1 WHERE k = #"},
	{both: "UPDATE shop.hits SET n = n + 1 WHERE k = #", source: "DELETE FROM shop.hits WHERE k = #"},
	{both: "UPDATE shop.hits SET n = n + 1 WHERE k = #", target: "DELETE FROM shop.hits WHERE k = #"},
	{both: "UPDATE shop.t USING TTL 9000 SET v = 1 @"},
}

// TestDualWritesAreCorrected takes every kind of conflict through the copy, and then through a switch without --finish.
func TestDualWritesAreCorrected(t *testing.T) {
	p := startDualPair(t, "dual_cases", dualTables...)
	for k, c := range dualCases {
		split := func(script string) []string {
			script = strings.ReplaceAll(strings.ReplaceAll(script, "@", "WHERE k = # AND c = 0"), "#", fmt.Sprint(k))
			return strings.FieldsFunc(script, func(r rune) bool { return r == ';' })
		}
		p.exec(p.source, split(c.before)...)
		p.both(split(c.both)...)
		p.exec(p.target, split(c.target)...)
		p.exec(p.source, split(c.source)...)
	}
	p.command(3, "differ", "--verify")
	inFlight := time.Now().UnixMicro()
	p.command(0, "needs care (counters)", "--dual-writes")
	p.wantEqual("t", "hits")
	p.command(0, " 0 differ", "--verify")
	p.both(fmt.Sprintf("UPDATE shop.t USING TIMESTAMP %d SET v = 7 WHERE k = 7 AND c = 0", inFlight))
	p.wantEqual("t")

	p.command(1, "Add --dual-writes")

	deleted := "DELETE FROM shop.t WHERE k = 0"
	if *importSource != "" { // That row has only a list. A source that hides its timestamps cannot reveal the switch.
		deleted = "DELETE FROM shop.t WHERE k = 6"
	}
	for _, cql := range []string{
		"UPDATE shop.hits SET n = n + 1 WHERE k = 15", deleted, "UPDATE shop.t SET v = 8 WHERE k = 7 AND c = 0",
	} {
		p.exec(p.target, cql)
		switched := p.rows(p.target, "t", "hits")
		p.command(1, "only to this cluster", "--dual-writes")
		e2e.WantRows(t, p.rows(p.target, "t", "hits"), switched)
		p.command(0, " 1 corrected", "--verify", "--correct", "--ignore-local-writes")
		p.wantEqual("t", "hits")
	}
	p.command(0, "", "--finish")
	p.command(1, "finished already", "--verify", "--correct")
}

// TestDualWritesWithoutTheFlag also interrupts a comparison, and finishes the import while another one runs.
func TestDualWritesWithoutTheFlag(t *testing.T) {
	p := startDualPair(t, "dual_plain", "CREATE TABLE shop.t (k int PRIMARY KEY, l list<int>)")
	const rows = 20
	for k := range rows {
		p.exec(p.source, fmt.Sprintf("UPDATE shop.t SET l = [1, 2] WHERE k = %d", k))
	}
	p.both(fmt.Sprintf("UPDATE shop.t USING TIMESTAMP %d SET l = l + [3] WHERE k = 0", time.Now().UnixMicro()))
	p.command(3, "--dual-writes")

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	o := p.options
	o.Verify, o.DualWrites, o.WriteDelay = true, true, time.Hour
	scanned := 0
	o.Progress = func(progress migrate.Progress) {
		if progress.Rows == rows && progress.Suspects == 1 {
			if scanned++; scanned == 2 { // The progress was saved between the two reports.
				interrupt()
			}
		}
	}
	if _, err := migrate.Run(ctx, o); !errors.Is(err, context.Canceled) {
		t.Fatalf("the interrupted comparison ends with %v", err)
	}
	o.WriteDelay, o.Progress = 0, nil
	for _, resumed := range []bool{true, false} {
		s, err := migrate.Run(t.Context(), o)
		if err != nil || s.Resumed != resumed || s.Different != 1 || (s.Rows < rows) != resumed {
			t.Errorf("resumed %v: %+v, %v", resumed, s, err)
		}
	}

	o, before := p.options, p.rows(p.target, "t")
	o.DualWrites, o.Announce = true, func(string) { p.command(0, "", "--finish") }
	if _, err := migrate.Run(t.Context(), o); !errors.Is(err, migrate.ErrFinished) {
		t.Errorf("an import that is finished while it runs ends with %v", err)
	}
	e2e.WantRows(t, p.rows(p.target, "t"), before)
}

// application sends each statement to both clusters, in either order and with a delay, until stop is called.
func (p *dualPair) application(seed uint64, next func(*rand.Rand) string) (stop func()) {
	random := rand.New(rand.NewPCG(*dualSeed, seed))
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			cql, first := p.named(next(random)), random.IntN(2)
			params := wire.Params{
				Consistency: uint16(consistency.One), HasTimestamp: random.IntN(4) > 0, Timestamp: time.Now().UnixMicro(),
			}
			for i := range 2 {
				client := []*wire.Client{p.source, p.target}[(first+i)%2]
				if _, err := client.Query(context.WithoutCancel(ctx), cql, &params); err != nil {
					p.t.Errorf("%s: %v", cql, err)
					return
				}
				<-time.After(time.Duration(random.IntN(20)) * time.Millisecond)
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	p.t.Cleanup(stop)
	return stop
}

// TestDualWritesUnderTraffic imports every type beside an application that never stops, and that keeps one row hot.
// The application stops after the import, and the clusters must then be equal without another correction.
func TestDualWritesUnderTraffic(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	p := startDualPair(t, "dual_traffic", e2e.ImportSchema[1:]...)
	p.both("CREATE TABLE shop.hot (k int PRIMARY KEY, v int, version int, l list<int>, s set<int>)")
	p.exec(p.source, "INSERT INTO shop.hot (k, version, l, s) VALUES (1, 0, [-1, -2], {-1})")
	change := func(random *rand.Rand) string {
		for {
			// A backdated write may meet a tombstone that only the source has. Cassandra doesn't reveal whether a row
			// has a marker, so a row may outlive its last value in only one cluster.
			cql := importChange(random, 0, 80000)
			nulls := strings.HasPrefix(cql, "DELETE") && !strings.HasPrefix(cql, "DELETE FROM") || strings.Contains(cql, "map1 -")
			if !strings.Contains(cql, "TIMESTAMP") && (*importSource == "" || !nulls) {
				return cql
			}
		}
	}
	random := rand.New(rand.NewPCG(*dualSeed, 0))
	for range 1500 {
		p.exec(p.source, change(random))
	}
	for range 500 {
		p.both(change(random))
	}
	n := 0
	stopRandom, stopHot := p.application(1, change), p.application(2, func(*rand.Rand) string {
		if n++; n%4 == 0 {
			return fmt.Sprintf("UPDATE shop.hot SET version = %d WHERE k = 1 IF version = %d", n, n-4)
		}
		return fmt.Sprintf("UPDATE shop.hot SET v = %d, l = l + [%[1]d], s = s + {%[1]d} WHERE k = 1", n)
	})
	o := p.options
	o.DualWrites, o.WriteDelay = true, migrate.DefaultWriteDelay
	for _, o.Verify = range []bool{false, true} {
		s, err := migrate.Run(t.Context(), o)
		if t.Logf("%+v", s); err != nil || s.Different+s.Undecided+s.Rejected > 0 || (s.Corrected == 0) != o.Verify {
			t.Fatalf("verify %v: the tables are not equal: %v", o.Verify, err)
		}
	}
	stopRandom()
	stopHot()
	p.wantEqual("every", "short", "keys", "hits", "hot")
}

func TestVerifyWithAReadOnlyRole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, c := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1)
	to := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, from), e2e.ImportSchema[0], "CREATE TABLE shop.t (k int PRIMARY KEY)", "INSERT INTO shop.t (k) VALUES (1)")
	e2e.Says(t, 0, "1 written", "import", e2e.CQLHost(from), e2e.CQLHost(to))
	e2e.Exec(t, e2e.Dial(t, to), "CREATE ROLE root WITH PASSWORD = 'root' AND LOGIN = true AND SUPERUSER = true",
		"CREATE ROLE app WITH PASSWORD = 'app' AND LOGIN = true")
	e2e.Kill(t, to)
	to.Flags = map[string]string{"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer"}
	c.Connect.User, c.Connect.Password = "root", "root"
	e2e.Start(t, c, to)
	for _, readable := range []string{"KEYSPACE shop", "ALL KEYSPACES"} {
		e2e.Exec(t, e2e.Dial(t, to), "GRANT SELECT ON "+readable+" TO app")
		s, err := migrate.Run(t.Context(), migrate.Options{
			Verify: true, From: session.Options{Hosts: []string{e2e.CQLHost(from)}},
			To: session.Options{Hosts: []string{e2e.CQLHost(to)}, Connect: wire.ClientOptions{User: "app", Password: "app"}},
		})
		if err != nil || s.Rows != 1 || s.Different != 0 || !strings.Contains(strings.Join(s.Notes, "\n"), "cannot resume") {
			t.Errorf("with SELECT on %s: %+v, %v", readable, s, err)
		}
	}
}

package sim

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

var interleavings = flag.Uint64("interleavings", 0, "run so many seeds of TestInterleavedSchemaChanges, from -seed on")

// TestInterleavedSchemaChanges has three clients run DDL, DML and savepoints while they lose their locks and a node is
// killed. Afterwards every transaction is whole or absent, every constraint holds, and every index equals its table.
func TestInterleavedSchemaChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	if *worker {
		seedRandom(t, *seed)
		tell(t, 3, 1<<20, func(s story) {
			(&interleaving{story: s}).run(*seed)
			printResult(t, s.history.hash())
		})
		return
	}
	var running sync.WaitGroup
	processors := make(chan struct{}, runtime.NumCPU())
	for i := range cmp.Or(*interleavings, testscale.Count[uint64](3, 5, 5000)) {
		if *onlyOnline && !isOnline(*seed+i) {
			continue
		}
		processors <- struct{}{}
		running.Go(func() {
			t.Run(fmt.Sprint(*seed+i), func(t *testing.T) { checkInterleaving(t, *seed+i) })
			<-processors
		})
	}
	running.Wait()
}

// checkInterleaving runs a seed with its sizes, and a second time if -twice selects the seed.
func checkInterleaving(t *testing.T, seed uint64) {
	var history uint64
	run := func(c sizes.Choice) error {
		return runAlone("TestInterleavedSchemaChanges", c, &history, "-seed", fmt.Sprint(seed))
	}
	choice := interleavedSizes(seed)
	if err := run(choice); err != nil {
		t.Fatalf("%v\nRepeat it with -run TestInterleavedSchemaChanges -interleavings 1 -seed %d\n%s", err, seed,
			sizetest.Explain(choice, func(c sizes.Choice) bool { return run(c) != nil }))
	}
	if first := history; *twice > 0 && seed%*twice == 0 && (run(choice) != nil || history != first) {
		t.Error("a second run has another history; compare the files of -story")
	}
}

// interleaving is one seed. Clients delete only rows with keys below 100, so any other row proves its INSERT.
type interleaving struct {
	story
	statements [][2]string   // a few, so that they meet often
	pace       time.Duration // the longest pause before a statement
	losesLocks bool
	tables     []string // Each statement has one of them.
	changes    []string // The first client runs these online schema changes.

	mu           sync.Mutex
	log          []string
	transactions []*interleavedTransaction
}

const sharedRows = 4

// interleavedTransaction has a probe for each of its lasting effects: a query that returns 1 if the effect is there.
type interleavedTransaction struct {
	kept, undone       []string // undone: by ROLLBACK TO
	drawn              []string // the results of nextval
	committed, unknown bool
}

func (r *interleaving) note(format string, args ...any) {
	r.history.say(format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = append(r.log, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (r *interleaving) run(seed uint64) {
	defer func() {
		if *traced != "" {
			r.succeed(r.history.save(*traced))
		}
		if r.t.Failed() {
			r.t.Log("\n" + strings.Join(r.log, "\n"))
		}
	}()
	r.play("CREATE SCHEMA pg\nSQL: CREATE TYPE pg.e AS ENUM ('a')")
	for _, table := range []string{"a", "b"} {
		r.play(strings.ReplaceAll(`SQL: CREATE TABLE @ (k int PRIMARY KEY, u int, v int, parent int, e pg.e, trail text, n serial)
			SQL: INSERT INTO @ (k, u, v, e, trail) SELECT i, i, 1, 'a', '' FROM generate_series(0, 3) i`, "@", "pg."+table))
	}
	if beginsAged(seed) {
		r.age()
	}
	random := rand.New(rand.NewPCG(seed, 3))
	r.pace, r.losesLocks = 2*time.Millisecond<<random.IntN(7), random.IntN(4) > 0
	for range 2 + random.IntN(3) {
		r.statements = append(r.statements, interleavedDML[random.IntN(len(interleavedDML))],
			interleavedDDL[random.IntN(len(interleavedDDL))])
	}
	if r.tables = []string{"a", "b"}; isOnline(seed) {
		r.prepareOnline(random)
	}
	r.note("pauses up to %v, losing locks: %t", r.pace, r.losesLocks)
	var clients sync.WaitGroup
	for i := range r.machines {
		c := &interleavedClient{interleaving: r, Rand: rand.New(rand.NewPCG(seed, uint64(i))), machine: i, id: 1000 * (i + 1)}
		if i == 0 {
			c.script = r.changes
		}
		clients.Go(func() {
			for range 4 {
				c.transact()
			}
		})
	}
	if random.IntN(3) == 0 || isOnline(seed) && random.IntN(3) == 0 {
		time.Sleep(time.Duration(random.Int64N(int64(200*time.Millisecond + 8*r.pace))))
		victim := random.IntN(len(r.machines))
		r.note("%d is killed", victim)
		r.machines[victim].crash(disk.Cut{})
		time.Sleep(time.Duration(random.IntN(1000)<<random.IntN(4)) * time.Millisecond)
		r.allOn()
	}
	clients.Wait()
	r.awaitDrafts()
	r.checkTransactions()
	r.checkTable("a")
	r.checkTable("b")
}

// age leaves the tables with their rows in SSTables, beside purged rows and a dropped column. One node has lost its rows
// to damage, and fetched them again.
func (r *interleaving) age() {
	both := func(script string) {
		r.play(strings.ReplaceAll(script, "@", "pg.a"))
		r.play(strings.ReplaceAll(script, "@", "pg.b"))
	}
	both(`SQL: ALTER TABLE @ ADD former int DEFAULT 1
		SQL: INSERT INTO @ (k, u, v) SELECT i, i % 4, -1 FROM generate_series(4, 9) i`)
	for _, m := range r.machines {
		r.mustPost(m.i, "/v1/flush")
	}
	deleted := time.Now()
	both(`SQL: DELETE FROM @ WHERE k >= 4
		SQL: ALTER TABLE @ DROP former
		ALTER TABLE @ WITH gc_grace_seconds = 0`)
	table := func() (*metalog.State, *schema.Table) {
		st := r.machines[1].alive().running().MetadataState()
		t, _ := st.Catalog.Table("pg", "a")
		return st, t
	}
	for purge.Of(table()).Horizon < deleted.UnixMicro() {
		if time.Sleep(time.Second / 2); time.Since(deleted) > time.Minute {
			r.t.Fatal("the deleted rows are not purged")
		}
	}
	_, t := table()
	r.machines[0].crash(disk.Cut{Keep: 100})
	r.cutOutSpan(1, lostspan.Span{Storage: t.Storage, First: vnodes.MinToken, Last: vnodes.MaxToken})
	r.allOn()
	time.Sleep(noticed)
}

// awaitDrafts gives the nodes ten seconds to finish abandoned drafts. Idle time is much of the cost of a seed.
func (r *interleaving) awaitDrafts() {
	hasDraft := func(m *machine) bool { return m.alive().running().MetadataState().Catalog.Drafts() != nil }
	for range 20 {
		if time.Sleep(time.Second / 2); !slices.ContainsFunc(r.machines, hasDraft) {
			return
		}
	}
	r.t.Fatal("a draft is left")
}

// interleavedClient runs the transactions of one machine.
type interleavedClient struct {
	*interleaving
	*rand.Rand
	machine int
	life    *life    // of the machine, when the transaction began
	id      int      // of its last statement; no other client has the same
	drawn   []string // by its transaction, since the last ROLLBACK TO
	script  []string // These statements come first, each as a transaction of its own.
}

// findFirstRow begins the queries that count the row which is never deleted.
const findFirstRow = "SELECT count(*) FROM pg.@ WHERE "

// In these statements and their probes, @ is a table, # is the statement's id, and each ? is a small number.
var (
	interleavedDML = [][2]string{
		{"INSERT INTO pg.@ (k, u, v, parent) VALUES (#, #, ?, ?)", "SELECT count(*) FROM pg.@ WHERE k = #"},
		{"INSERT INTO pg.@ (k, u, v, e) VALUES (#, ?, ?, 'a')", "SELECT count(*) FROM pg.@ WHERE k = #"},
		{"INSERT INTO pg.@ (k, u, v, parent) VALUES (#, #, nullif(-?, -1), ?)", "SELECT count(*) FROM pg.@ WHERE k = #"},
		{"UPDATE pg.@ SET trail = trail || ' #' WHERE k = 0", "SELECT count(*) FROM pg.@ WHERE trail LIKE '% #%'"},
		{"UPDATE pg.@ SET v = ?, parent = ? WHERE v = ?"},
		{"INSERT INTO pg.@ (k, u, v) VALUES (?, #, ?) ON CONFLICT (k) DO UPDATE SET u = ?"},
		{"DELETE FROM pg.@ WHERE k = ?"},
		{"SELECT nextval('pg.a_n_seq')"},
		{findFirstRow + "u = 0"},
		{findFirstRow + "v = (SELECT v FROM pg.@ WHERE k = 0) AND k + 0 = 0 AND e = ANY (enum_range(e))"},
	}
	interleavedDDL = [][2]string{
		{"ALTER TABLE pg.@ ADD c# int DEFAULT 1", "SELECT min(coalesce(c#, -1)) FROM pg.@"},
		{"ALTER TABLE pg.@ ADD c# pg.e", "SELECT count(c#) + 1 FROM pg.@"},
		{"ALTER TABLE pg.@ ADD c# int GENERATED ALWAYS AS (u + 1) STORED", "SELECT min(coalesce(c# - u, -1)) FROM pg.@"},
		{"CREATE TABLE pg.t# AS SELECT k FROM pg.@ WHERE k = 0", "SELECT 2 * count(*) - 1 FROM pg.t#"},
		{"ALTER TYPE pg.e ADD VALUE 'l#'", "SELECT count('l#'::pg.e)"},
		{"ALTER TYPE pg.e RENAME VALUE 'a' TO 'l#'", "SELECT count('l#'::pg.e)"},
		{"ALTER TABLE pg.@ ALTER v TYPE bigint USING v + 0"},
		{"ALTER TABLE pg.@ ALTER k TYPE bigint"},
		{"ALTER TABLE pg.@ ALTER v SET NOT NULL"},
		{"ALTER TABLE pg.@ ADD CONSTRAINT positive CHECK (v > 0)"},
		{"ALTER TABLE pg.@ ADD CONSTRAINT positive CHECK (v + k > k)"},
		{"ALTER TABLE pg.@ ADD CONSTRAINT link FOREIGN KEY (parent) REFERENCES pg.a"},
		{"ALTER TABLE pg.@ DROP CONSTRAINT IF EXISTS positive, DROP CONSTRAINT IF EXISTS link"},
		{"CREATE UNIQUE INDEX IF NOT EXISTS @_u ON pg.@ (u)"},
		{"CREATE INDEX IF NOT EXISTS @_v ON pg.@ (v)"},
		{"DROP INDEX IF EXISTS pg.@_u, pg.@_v"},
		{"COMMENT ON TABLE pg.@ IS '#'"},
	}
)

func (c *interleavedClient) statement() (text, probe string) {
	if len(c.script) > 0 {
		text, c.script = c.script[0], c.script[1:]
		return text, ""
	}
	c.id++
	pair := c.statements[c.IntN(len(c.statements))]
	fill := strings.NewReplacer("@", c.tables[c.IntN(len(c.tables))], "#", fmt.Sprint(c.id))
	for text = fill.Replace(pair[0]); strings.Contains(text, "?"); {
		text = strings.Replace(text, "?", fmt.Sprint(1+c.IntN(sharedRows)), 1)
	}
	return text, fill.Replace(pair[1])
}

// send runs a statement after a pause, before which the session may lose its locks.
func (c *interleavedClient) send(session *sqlSession, text string) error {
	if c.losesLocks && c.IntN(3) == 0 && session.session.Locks != nil {
		c.note("%d loses its locks", c.machine)
		session.session.Locks.Close()
	}
	time.Sleep(time.Duration(c.Int64N(int64(c.pace))))
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Minute)
	defer cancel()
	go func(gone <-chan struct{}) { // nothing else ends a wait on a killed node
		select {
		case <-gone:
			cancel()
		case <-ctx.Done():
		}
	}(c.life.gone)
	begun := time.Now()
	got, err := session.runIn(ctx, text)
	if ctx.Err() != nil && !c.killed() {
		c.t.Errorf("%s hangs", text)
	}
	c.note("%d: %s => %s %v (%v)", c.machine, text, got, err, time.Since(begun).Round(time.Millisecond))
	if err != nil && sqlstate.Of(err) == sqlstate.SyntaxError {
		c.t.Errorf("%s: %v", text, err)
	}
	if err == nil && strings.HasPrefix(text, "SELECT count") && !strings.HasPrefix(got, "1") {
		c.t.Errorf("%s gives %s", text, got)
	}
	if err == nil && strings.Contains(text, "nextval") {
		c.drawn = append(c.drawn, got)
	}
	return err
}

func (c *interleavedClient) killed() bool { return c.life != c.machines[c.machine].alive() }

func (c *interleavedClient) transact() {
	c.life = c.machines[c.machine].alive()
	for ; c.life == nil || c.life.running() == nil; c.life = c.machines[c.machine].alive() {
		time.Sleep(time.Second)
	}
	level := []string{"read committed", "read committed", settings.RepeatableRead, settings.Serializable}[c.IntN(4)]
	session, t, alone := c.begin(c.machine, level), &interleavedTransaction{}, c.IntN(4) == 0 || len(c.script) > 0
	defer session.close()
	c.mu.Lock()
	c.transactions = append(c.transactions, t)
	c.mu.Unlock()
	c.note("%d begins: %s, alone: %t", c.machine, level, alone)
	if c.drawn = nil; c.losesLocks && c.IntN(4) == 0 {
		c.note("%d loses each lock at once", c.machine)
		session.session.Transaction, session.session.Locks = &sqlsession.Transaction{Block: true}, nil
	}
	var err error
	if alone {
		session.session.Transaction.Block, session.session.Transaction.Alone = false, true
		text, probe := c.statement()
		t.kept, err = []string{probe}, c.send(session, text)
	} else if !c.runBlock(session, t) {
		c.note("%d: ROLLBACK", c.machine)
		return
	}
	if err == nil {
		err = c.send(session, "COMMIT")
	}
	if err == nil {
		t.drawn = c.drawn
	}
	state := sqlstate.Of(err)
	refused := slices.Contains([]string{"40001", "40P01"}, state) || strings.HasPrefix(state, "2")
	t.committed, t.unknown = err == nil, err != nil && (!refused || c.killed())
}

// runBlock runs the statements after BEGIN, and reports whether COMMIT is to follow.
func (c *interleavedClient) runBlock(session *sqlSession, t *interleavedTransaction) bool {
	var savepoint *sqlsession.Savepoint
	var saved int // the length of t.kept then
	for range 1 + c.IntN(5) {
		if c.IntN(4) == 0 {
			c.note("%d: SAVEPOINT", c.machine)
			savepoint, saved = new(session.session.Transaction.Savepoint()), len(t.kept)
		}
		text, probe := c.statement()
		t.kept = append(t.kept, probe)
		if c.send(session, text) == nil && (savepoint == nil || c.IntN(4) > 0) {
			continue
		}
		if savepoint == nil || session.session.Transaction.RollBackTo(*savepoint) != nil {
			return false
		}
		c.note("%d: ROLLBACK TO", c.machine)
		t.kept, t.undone, c.drawn = t.kept[:saved], append(t.undone, t.kept[saved:]...), nil
	}
	return c.IntN(10) > 0
}

// ask returns the rows of a statement or its error, and rolls it back.
func (r *interleaving) ask(text string) string {
	session := r.begin(0, "read committed")
	defer session.close()
	got, err := session.run(text)
	if err != nil {
		return sqlstate.Of(err) + " " + err.Error()
	}
	return got
}

func (r *interleaving) expect(text, want string) {
	if got := r.ask(text); got != want && !strings.HasPrefix(got, want+" ") {
		r.t.Errorf("%s: got %q, want %q", text, got, want)
	}
}

// sortProbes tells the effects that are there from those that are not.
func (r *interleaving) sortProbes(probes []string) (present, absent []string) {
	for _, probe := range slices.DeleteFunc(probes, func(probe string) bool { return probe == "" }) {
		switch got := r.ask(probe); {
		case got == "1":
			present = append(present, probe)
		case got == "0", strings.Contains(got, "does not exist"), strings.HasPrefix(got, sqlstate.UndefinedColumn),
			strings.HasPrefix(got, sqlstate.InvalidTextRepresentation):
			absent = append(absent, probe)
		default:
			r.t.Errorf("a statement is applied in part: %s gives %s", probe, got)
		}
	}
	return present, absent
}

func (r *interleaving) checkTransactions() {
	numbers := strings.Split(r.ask("SELECT n FROM pg.a UNION ALL SELECT nextval('pg.a_n_seq')"), ", ")
	for _, t := range r.transactions {
		numbers = append(numbers, t.drawn...)
		present, absent := r.sortProbes(t.kept)
		if absent != nil && (t.committed || present != nil) || present != nil && !t.committed && !t.unknown {
			r.t.Errorf("a transaction (committed: %t) has %q and lacks %q", t.committed, present, absent)
		}
		if present, _ := r.sortProbes(t.undone); present != nil {
			r.t.Errorf("ROLLBACK TO has left %q", present)
		}
	}
	if slices.Sort(numbers); len(slices.Compact(slices.Clone(numbers))) < len(numbers) {
		r.t.Errorf("the sequence has given a number twice: %v", numbers)
	}
}

func (r *interleaving) checkTable(name string) {
	catalog := r.machines[0].alive().running().MetadataState().Catalog
	t, _ := catalog.Table("pg", name)
	count := "SELECT count(*) FROM pg." + name + " WHERE "
	values := func(column string) []string {
		return strings.Fields(strings.ReplaceAll(r.ask(fmt.Sprintf("SELECT DISTINCT %s FROM pg.%s WHERE %[1]s + 0 IS NOT NULL", column, name)), ",", ""))
	}
	for _, c := range t.Columns {
		if e, labels := c.Enum(), catalog.Keyspaces["pg"].Enums["e"]; e != nil && !slices.Equal(e.Labels, labels) {
			r.t.Errorf("column %s.%s has the labels %v, and its enum %v", name, c.Name, e.Labels, labels)
		}
		if c.Name == "d" {
			r.checkDefault(count)
		}
		if c.NotNull() {
			r.expect(count+c.Name+" IS NULL", "0")
		}
	}
	r.expect(count+"e <> ALL (enum_range(e))", "0")
	if check := t.Constraints.RowCheck("positive"); check != nil && !check.NotValid {
		r.expect(count+"v + 0 <= 0", "0")
	}
	if key := t.Constraints.ForeignKey("link"); key != nil && !key.NotValid {
		r.expect(count+"parent NOT IN (SELECT k FROM pg.a)", "0")
		for _, parent := range values("nullif(parent, k)") {
			r.expect("DELETE FROM pg.a WHERE k = "+parent, sqlstate.ForeignKeyViolation)
		}
	}
	if _, x := catalog.Keyspaces["pg"].Index(name + "_u"); x != nil {
		r.expect("SELECT count(u + 0) - count(DISTINCT u + 0) FROM pg."+name, "0")
		for _, u := range values("u") {
			r.expect(count+"u = "+u, "1")
			r.expect("INSERT INTO pg."+name+" (k, v, u) VALUES (-1, 1, "+u+")", sqlstate.UniqueViolation)
		}
	}
	if _, x := catalog.Keyspaces["pg"].Index(name + "_v"); x != nil {
		for _, v := range values("v") {
			r.expect(count+"v = "+v, r.ask(count+"v + 0 = "+v))
		}
	}
}

package conformance

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/types"
)

// shortcutStatements is how many random statements TestShortcutsChangeNoAnswer runs, from -seed on.
func shortcutStatements() int { return testscale.Count(4000, 4000, 200_000) }

const (
	statementsPerTable = 500
	clusterEvery       = 8 // every eighth table is on three nodes, which is slower than on one
	maxDifferences     = 10
)

// TestShortcutsChangeNoAnswer runs random statements, and asks each query with all shortcuts on, all off, and now and
// then with some off. Each table has its own seed: -seed N begins with that one.
func TestShortcutsChangeNoAnswer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	single, three := startCluster(t, 1), startCluster(t, 3)
	for _, s := range fault.Shortcuts {
		s.Switch(true)
		t.Cleanup(s.Reset)
	}
	c := &comparison{t: t, drawn: map[string]int{}}
	for i := range uint64(shortcutStatements()+statementsPerTable-1) / statementsPerTable {
		c.seed, c.nodes = *randomSeed+i, single
		if c.seed%clusterEvery == 0 {
			c.nodes = three
		}
		c.table()
	}
	c.nodes = three
	c.taggedSeries()
	c.queues()
	c.pointBatches("WITH series = {}")
	c.pointBatches("")
	c.rangeTombstones()
	c.sortedIndexes()
	c.oneRowWrites()
	c.newRows()
	c.layerFiles()
	c.differingReplicas(false)
	c.differingReplicas(true)
	c.seriesScans(0)
	c.nodes = single
	c.soleReplica()
	c.seriesScans(1)
	c.indexedVectors()
	c.sortedIndexes()
	c.singleKeys()
	c.wholeTerms()
	c.batchedChanges()
	c.filledTables()
	if sizes.Current() != "" { // the sizes decide which shortcuts apply, and fewer statements are drawn
		return
	}
	taken := map[string]int64{}
	for _, s := range fault.Shortcuts {
		if taken[s.String()] = s.Taken(); s.Taken() == 0 && !s.IsLocal() {
			t.Errorf("no statement took the shortcut %s", s)
		}
	}
	for _, feature := range features {
		if c.drawn[feature] == 0 {
			t.Errorf("no statement of the kind %q succeeded (for a query: gave rows)", feature)
		}
	}
	t.Logf("statements: %v\nshortcuts taken: %v", c.drawn, taken)
}

// startCluster runs nodes with their disks in memory. The role reader sees masks.
func startCluster(t *testing.T, size int, edits ...func(*config.Config)) []*node.Node {
	var addresses []string
	for i := range size {
		addresses = append(addresses, fmt.Sprintf("127.73.%d.%d", 1+os.Getpid()%250, 10*size+i))
	}
	nodes := make([]*node.Node, size)
	var all sync.WaitGroup
	for i, address := range addresses {
		c, err := config.Load(settings["roles"], nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.Listen, c.Join, c.Data = address, addresses, "data"
		c.NumTokens = 2 // without shortcuts, a scan costs a request for each range
		for _, edit := range edits {
			edit(c)
		}
		all.Go(func() {
			n, err := node.Start(t.Context(), node.Options{
				Host:   testhost.New(t),
				Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler), Progress: func(string) {},
				Administrator: func(_, _ string) {}, Fatal: func(err error) { t.Errorf("the node stopped: %v", err) },
			})
			if err != nil {
				t.Error(err)
				return
			}
			n.Engine().SQL().Moves = distributed.MoveAll // the tables are too small for a join to move by itself
			nodes[i] = n
			t.Cleanup(func() { _ = n.Close(context.Background()) }) // the last node has nobody to say goodbye to
		})
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
	for _, n := range nodes {
		for tick := time.Tick(5 * time.Millisecond); liveNodes(n) < size; {
			<-tick
		}
	}
	c := &comparison{t: t, nodes: nodes}
	c.must(fmt.Sprintf("CREATE KEYSPACE d WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", min(size, 2)))
	c.must("CREATE ROLE reader WITH LOGIN = true")
	c.must("GRANT SELECT ON KEYSPACE d TO reader")
	c.must("GRANT SELECT_MASKED ON KEYSPACE d TO reader")
	return nodes
}

func liveNodes(n *node.Node) (live int) {
	cluster := n.Engine().SQL().Cluster
	for _, peer := range cluster.View().Ring.Nodes() {
		if peer.State == vnodes.StateNormal && cluster.Alive(peer.ID) {
			live++
		}
	}
	return live
}

// trial is a statement, and how its answers are compared.
type trial struct {
	Step
	feature   string // one of features; "": none
	sql       bool
	reference string // another query with the same answer, asked with the shortcuts off; "": the statement itself
	unordered bool   // rows come in any order
	anyForm   bool   // one of several equal values is given, such as 1.0 or 1.00
	role      string // "": a superuser
	level     consistency.Level
	node      int
	sqlValues bool // as on the PostgreSQL port
}

// comparison is the test's state.
type comparison struct {
	t           *testing.T
	nodes       []*node.Node
	seed        uint64
	schema      []string       // the statements that made the current table
	drawn       map[string]int // statements that succeeded, by feature
	differences int
}

func (c *comparison) must(statement string) {
	c.t.Helper()
	if _, err := c.ask(&trial{Step: Step{Statement: statement}, level: consistency.All}); err != nil {
		c.t.Fatalf("seed %d: %s: %v", c.seed, statement, err)
	}
}

// table runs the statements of one seed.
func (c *comparison) table() {
	w := newRichWorld(c.seed)
	c.schema = []string{"CREATE TYPE u (a int, b text)", w.createRich()}
	for _, statement := range c.schema {
		c.must(statement)
	}
	mix := rand.New(rand.NewPCG(c.seed, 1))
	statements := statementsPerTable
	if sizes.Current() != "" {
		statements /= 4
	}
	for range statements {
		s := w.trial()
		s.level = consistency.All
		c.drawn["all"]++
		if strings.HasPrefix(s.Statement, "SELECT") {
			s.node, s.level = mix.IntN(len(c.nodes)), []consistency.Level{consistency.One, consistency.One, consistency.Quorum}[mix.IntN(3)]
			if w.masked && mix.IntN(2) == 0 && s.reference == "" {
				s.role = "reader"
			}
			c.nodes[s.node].Engine().SQL().ShuffleRows = distributed.ShuffleAll * (c.drawn["compared"] % 2)
			c.compare(&s, mix)
		} else if _, err := c.ask(&s); err == nil {
			c.drawn[s.feature]++
			if s.feature != "write" {
				c.schema = append(c.schema, s.Statement)
			}
		}
	}
	c.must("DROP MATERIALIZED VIEW IF EXISTS mv")
	c.must("DROP TABLE t")
	c.must("DROP TYPE u")
}

// sortedIndexes asks a table of a schema. Package sql/oracle has random queries of such tables.
func (c *comparison) sortedIndexes() {
	c.schema = []string{
		"CREATE SCHEMA app", "CREATE TABLE app.t (id int PRIMARY KEY, a int, b text)", "CREATE INDEX ON app.t (a, b DESC)",
		"INSERT INTO app.t SELECT g, nullif(g % 7, 3), 'b' || g FROM generate_series(1, 300) g",
	}
	for _, statement := range c.schema {
		c.must(statement)
	}
	for i, text := range []string{
		"SELECT b, a FROM app.t WHERE id = 10 LIMIT 2 OFFSET 0", "SELECT b AS x, a FROM app.t t WHERE t.id = 11",
		"SELECT t.b, u.b FROM app.t t JOIN app.t u ON u.id = t.a WHERE t.id IN (1, 2, 3, 5, 8) AND u.a <> 2 ORDER BY 1",
		"SELECT b FROM app.t t WHERE a = 2 ORDER BY b LIMIT 5", "SELECT a, b FROM app.t t ORDER BY a DESC, b LIMIT 50",
	} {
		s := trial{Step: Step{Statement: text}, sql: true, sqlValues: true, node: i % len(c.nodes), level: consistency.Quorum}
		c.compare(&s, rand.New(rand.NewPCG(c.seed, 1)))
	}
}

// compare asks a query with the shortcuts first, so that the slow path can't refresh a stale cache before it is read.
func (c *comparison) compare(s *trial, mix *rand.Rand) {
	if !s.sql && c.fallsToSQL(s.Statement) {
		if strings.Contains(s.Statement, "LIMIT") { // without an order, any rows are right
			return
		}
		s.sql, s.unordered, s.anyForm = true, true, true
	}
	ways := [][]*fault.Shortcut{nil}
	if mix.IntN(3) == 0 {
		ways = append(ways, slices.DeleteFunc(slices.Clone(fault.Shortcuts), func(*fault.Shortcut) bool { return mix.IntN(3) > 0 }))
	}
	var answers [][]string
	for _, off := range ways {
		answers = append(answers, c.without(off, *s))
	}
	slow := *s
	if s.reference != "" {
		slow.Statement = s.reference
	}
	want := c.without(fault.Shortcuts, slow)
	c.drawn["compared"]++
	if len(want) > 0 && !strings.HasPrefix(want[0], "error") {
		c.drawn[s.feature]++
		if s.role != "" {
			c.drawn["masked query"]++
		}
	}
	for i, got := range answers {
		if slices.Equal(got, want) {
			continue
		}
		c.t.Errorf("seed %d:\n%s\n%s\nvalues %q, options %q, role %q, level %s, off %v\nfast %.600s\nslow %.600s", c.seed,
			strings.Join(c.schema, "\n"), s.Statement, s.Values, s.Options, s.role, s.level, ways[i], fmt.Sprintf("%q", got), fmt.Sprintf("%q", want))
		if c.differences++; c.differences == maxDifferences {
			c.t.FailNow()
		}
		return
	}
}

// fallsToSQL reports whether CQL refuses a query, and SQL answers it. The columns of SQL name no table.
func (c *comparison) fallsToSQL(text string) bool {
	p, err := c.nodes[0].Engine().Prepare(c.t.Context(), &query.Session{Keyspace: "d", Internal: true}, text, "")
	return err == nil && p.Columns[0].Table == ""
}

// without gives the rows of a query, or its error, with some shortcuts off.
func (c *comparison) without(off []*fault.Shortcut, s trial) []string {
	for _, shortcut := range off {
		shortcut.Switch(false)
		defer shortcut.Switch(true)
	}
	if s.sql { // other nodes keep their plans by the text
		s.Statement += fmt.Sprintf(" /* %v */", off)
	}
	rows, err := c.ask(&s)
	switch {
	case err != nil && strings.Contains(err.Error(), "internal error"):
		c.t.Errorf("seed %d: %s: %v", c.seed, s.Statement, err)
		return nil
	case err != nil && s.sql: // of several bad values, either may be met first
		return []string{"error"}
	case err != nil:
		return []string{"error " + err.Error()}
	case s.unordered:
		slices.Sort(rows)
	}
	return rows
}

// ask gives the rows of all pages. Where pages end is no part of an answer.
func (c *comparison) ask(s *trial) (rows []string, err error) {
	o, err := parseOptions(s.Options)
	if err != nil {
		c.t.Fatal(err)
	}
	p := query.Params{Level: s.level, PageSize: int(o.params.PageSize), Timestamp: query.NoTimestamp,
		SQLValues: s.sqlValues, HasNow: o.params.HasNow, NowSeconds: int64(o.params.NowInSeconds)}
	if o.params.HasTimestamp {
		p.Timestamp = o.params.Timestamp
	}
	take := func(res *query.Result) {
		rows = append(rows, rowsOf(res, s.anyForm)...)
		p.PageState = slices.Clone(res.PageState)
	}
	for range maxPages {
		if err := c.page(s, p, take); err != nil || p.PageState == nil {
			return rows, err
		}
	}
	return rows[:0], fmt.Errorf("more than %d pages", maxPages)
}

// page asks for one page as the CQL port does: a prepared statement is started, or else executed.
func (c *comparison) page(s *trial, p query.Params, take func(*query.Result)) error {
	e, ctx := c.nodes[s.node].Engine(), c.t.Context()
	session := &query.Session{Keyspace: "d", Identity: s.role, Internal: s.role == ""}
	ended := make(chan error, 1)
	done := func(res *query.Result, err error) {
		if err == nil {
			take(res)
		}
		ended <- err
	}
	if s.Values == nil {
		done(e.Query(ctx, session, s.Statement, &p))
		return <-ended
	}
	prepared, err := e.Prepare(ctx, session, s.Statement, "")
	if err != nil {
		return err
	}
	for i, text := range s.Values[:min(len(s.Values), len(prepared.Markers))] {
		v, err := bound(prepared.Markers[i].Type, rawBytes.ReplaceAllString(text, "$1"))
		if err != nil {
			return err
		}
		p.Values, p.Unset = append(p.Values, v), append(p.Unset, text == "unset")
	}
	if !e.Start(ctx, session, prepared.ID, &p, done) {
		done(e.Execute(ctx, session, prepared.ID, &p))
	}
	return <-ended
}

// rawBytes is a value that no literal stands for.
var rawBytes = regexp.MustCompile(`^blob_as_\w+\((\w+)\)$`)

// rowsOf writes each row of a page as a line.
func rowsOf(res *query.Result, anyForm bool) (rows []string) {
	rest := res.Rows
	for range res.RowCount {
		var cells []string
		for _, column := range res.Columns {
			size := int(types.Int32(rest))
			if rest = rest[4:]; size < 0 {
				cells = append(cells, "null")
				continue
			}
			cells = append(cells, cellOf(column.Type, rest[:size:size], anyForm))
			rest = rest[size:]
		}
		rows = append(rows, strings.Join(cells, " | "))
	}
	return rows
}

// cellOf writes a value's bytes, or with anyForm the same text for all values that SQL calls equal.
func cellOf(t *types.Type, v []byte, anyForm bool) string {
	if !anyForm || len(v) == 0 {
		return "0x" + hex.EncodeToString(v)
	}
	switch {
	case t.Kind == types.Double && types.Float64(v) == 0, t.Kind == types.Float && types.Float32(v) == 0:
		return "0"
	case t.Kind == types.Duration:
		d, _ := types.DecodeDuration(v) // a node gave it
		return fmt.Sprint(math.Round(float64(d.Months*30+d.Days)*86400 + float64(d.Nanos)/1e9))
	}
	key, err := t.AppendKey(nil, v, false)
	if err != nil {
		key = v
	}
	return hex.EncodeToString(key)
}

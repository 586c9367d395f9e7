package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// lossy is a cluster with the schema s, whose stored rows a test changes as a loss of writes would.
type lossy struct {
	t       *testing.T
	options Options
	nodes   []*instance
	client  *pgconn.PgConn
}

var allTokens = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

func atQuorum() *query.Params {
	return &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
}

func newLossy(t *testing.T) *lossy {
	c := config.Default()
	c.Data, c.ClusterName, c.Datacenter, c.PostgresPort = "data", "other", "east", loopback.Ports()
	placeAt(c, "127.0.53.77")
	l := &lossy{t: t}
	l.options = Options{Config: c, FS: disk.Crashable(), Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }}
	l.start()
	t.Cleanup(l.stop)
	l.run("CREATE SCHEMA s")
	return l
}

func (l *lossy) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lossy) start() {
	n, err := startInstance(l.t.Context(), l.options)
	l.must(err)
	l.connect(n)
}

func (l *lossy) connect(nodes ...*instance) {
	c := nodes[0].Config
	address := fmt.Sprintf("postgres://any@%s:%d/system?sslmode=disable", c.Listen, c.PostgresPort)
	client, err := pgconn.Connect(l.t.Context(), address)
	l.must(err)
	l.nodes, l.client = nodes, client
	l.t.Cleanup(func() { _ = client.Close(context.Background()) })
}

func (l *lossy) stop() { l.must(l.nodes[0].Close(context.Background())) }

func (l *lossy) run(statements ...string) {
	l.t.Helper()
	for _, statement := range statements {
		if err := l.client.Exec(l.t.Context(), statement).Close(); err != nil {
			l.t.Fatalf("%s: %v", statement, err)
		}
	}
}

// want looks for a text in a statement's rows or error.
func (l *lossy) want(statement, text string) {
	l.t.Helper()
	results, err := l.client.Exec(l.t.Context(), statement).ReadAll()
	got := fmt.Sprint(err)
	if err == nil {
		got = fmt.Sprintf("%s", results[0].Rows)
	}
	if !strings.Contains(got, text) {
		l.t.Errorf("%s: got %s, want %s", statement, got, text)
	}
}

func (l *lossy) table(name string) *schema.Table {
	t, _ := l.nodes[0].cluster.Catalog().Table("s", name)
	return t
}

func (l *lossy) apply(n *instance, ms ...row.Mutation) {
	done := make(chan error, 1)
	n.engine.Apply(ms, func(err error) { done <- err })
	l.must(<-done)
}

// set stores an integer, or a null for -1, past all constraints and hidden tables.
func (l *lossy) set(table string, id int32, column string, value int32) {
	t, key := l.table(table), types.AppendInt32(nil, id)
	c, _ := t.Column(column)
	cell := row.Cell{Column: c.ID, Timestamp: l.nodes[0].clock.Now(), Value: types.AppendInt32(nil, value)}
	if value == -1 {
		cell.Kind, cell.Value = row.Tombstone, nil
	}
	var b row.Builder
	b.Add(cell)
	rows := []row.Entry{{Clustering: []byte{}, Fragment: b.Append(nil)}}
	for _, n := range l.nodes {
		l.apply(n, row.Mutation{Storage: t.Storage, Token: t.Token(key), Key: key, Rows: rows})
	}
}

// empty loses all rows of some tables.
func (l *lossy) empty(ids ...row.StorageID) {
	for _, n := range l.nodes {
		for _, id := range ids {
			l.must(n.engine.DeleteRange(id, allTokens))
		}
	}
	l.accept(ids...)
}

func (l *lossy) accept(ids ...row.StorageID) {
	for _, n := range l.nodes {
		l.must(n.engine.Integrity.RequireRecheck(ids...))
	}
}

func (l *lossy) pause(point string) (resume func()) {
	resume, err := fault.Enable(point, func() error { return errors.New("paused") })
	l.must(err)
	l.t.Cleanup(resume)
	return resume
}

func violationsIn(r doctor.Recheck) (lines []string) {
	for _, v := range r.Violations {
		keys := fmt.Sprint(len(v.Keys), " of ", v.Rows)
		if v.Rows <= 3 {
			keys = strings.Join(slices.Sorted(slices.Values(v.Keys)), ", ")
		}
		lines = append(lines, v.Table+" "+v.Constraint+": "+keys)
	}
	return lines
}

// await waits until all nodes have checked their tables, and report exactly some violations.
func (l *lossy) await(want ...string) {
	l.t.Helper()
	for _, n := range l.nodes {
		n.rechecker.Wake()
		for tick, begun := time.Tick(5*time.Millisecond), time.Now(); ; <-tick {
			whole := len(n.engine.Integrity.Loss().Spans) == 0
			r := n.vitals().Recheck
			if whole && r.Pending == nil && slices.Equal(violationsIn(r), want) {
				break
			}
			if time.Since(begun) > 30*time.Second {
				l.t.Fatalf("pending %v (%s): got %q, want %q", r.Pending, r.Waits, violationsIn(r), want)
			}
		}
	}
}

func (l *lossy) createFamily(rows int) {
	l.t.Helper()
	l.run("CREATE TABLE s.p (id int PRIMARY KEY, u int UNIQUE)",
		"CREATE TABLE s.c (id int PRIMARY KEY, u int REFERENCES s.p (u))",
		fmt.Sprintf("INSERT INTO s.p SELECT g, g FROM generate_series(1, %d) g", rows),
		"INSERT INTO s.c SELECT id, u FROM s.p")
}

func TestRecheckRebuildsHiddenTables(t *testing.T) {
	l := newLossy(t)
	l.createFamily(520) // more than a page
	asker(t, l.nodes[0])("CREATE INDEX g ON s.c (u) USING 'global'")
	resume := l.pause("recheck/page")
	l.empty(slices.Concat(l.table("p").DerivedStorages(), l.table("c").DerivedStorages())...)
	l.stop()
	l.start()
	l.want("SELECT id FROM s.c WHERE u = 7", "[[7]]")
	for _, cql := range []string{"INSERT INTO s.p (id, u) VALUES (1000, 7)", "DELETE FROM s.p WHERE id = 7"} {
		_, err := l.nodes[0].Engine().Query(t.Context(), &query.Session{}, cql, atQuorum())
		if !strings.Contains(fmt.Sprint(err), "rebuilding") {
			t.Errorf("%s: got %v", cql, err)
		}
	}
	resume()
	l.await()
	l.want("SELECT id FROM s.c WHERE u = 7", "[[7]]")
	l.want("INSERT INTO s.p SELECT id + 1000, u FROM s.p ON CONFLICT DO NOTHING RETURNING id", "[]")
	l.want("DELETE FROM s.p WHERE id = 7", "23503")
}

func TestRecheckRebuildsLocalIndexes(t *testing.T) {
	l := newLossy(t)
	l.run("CREATE TABLE s.t (id int PRIMARY KEY, v int)", "CREATE INDEX ON s.t (v)", "INSERT INTO s.t VALUES (1, 2)")
	index := l.table("t").Indexes[0].Storage
	awaitBuilt(t, l.nodes, index)
	l.pause("storage/build-page")
	if l.accept(l.table("t").Storage); l.nodes[0].engine.Indexes.Built(index) {
		t.Error("the index is still in use")
	}
	l.want("SELECT id FROM s.t WHERE v = 2", "[[1]]")
}

func TestRecheckKeepsADuplicatedValueTaken(t *testing.T) {
	l := newLossy(t)
	l.createFamily(40)
	l.run("DELETE FROM s.c")
	for id := range int32(40) { // more than one claim names
		l.set("p", id+1, "u", 1)
	}
	l.accept(l.table("p").Storage)
	l.await("s.p unique constraint p_u_key: 40 of 40")
	l.run("UPDATE s.p SET u = id WHERE id > 2")
	l.await("s.p unique constraint p_u_key: id = 1, id = 2")
	resume := l.pause("recheck/page")
	l.run("DELETE FROM s.p WHERE id = 1", "INSERT INTO s.c VALUES (1, 1)") // row 1 has had the claim
	l.want("INSERT INTO s.p VALUES (50, 1)", "23505")
	l.want("INSERT INTO s.p VALUES (50, 1) ON CONFLICT (u) DO UPDATE SET u = 1 RETURNING id", "[[2]]")
	l.run("DELETE FROM s.c", "DELETE FROM s.p WHERE id = 2", "INSERT INTO s.p VALUES (50, 1)")
	resume()
	l.await()
}

func TestRecheckListsOrphansUntilTheyAreCorrected(t *testing.T) {
	l := newLossy(t)
	l.createFamily(120)
	l.empty(l.table("p").Storage)
	l.await("s.c foreign key c_u_fkey: 100 of 120")
	if rows, _ := l.nodes[0].metrics.Value("nodedb_damage_violating_rows"); rows != 120 {
		t.Errorf("the metric is %v", rows)
	}
	l.run("DELETE FROM s.c WHERE id > 2")
	l.await("s.c foreign key c_u_fkey: id = 1, id = 2")
	l.run("INSERT INTO s.p VALUES (1, 1)", "UPDATE s.c SET u = 1 WHERE id = 2")
	l.await()
}

func TestRecheckOfAStoppedNode(t *testing.T) {
	l := newLossy(t)
	l.run(`CREATE TABLE s.t (id serial PRIMARY KEY, a int NOT NULL, b int UNIQUE, c int, d int GENERATED ALWAYS AS (c + 1) STORED,
		CONSTRAINT ratio CHECK (a / b < 2))`, "CREATE SEQUENCE s.unused",
		"INSERT INTO s.t (a, b, c) SELECT g, g, g FROM generate_series(1, 9) g")
	asker(t, l.nodes[0])("CREATE INDEX g ON s.t (c) USING 'global'")
	l.set("t", 1, "a", -1)
	l.set("t", 2, "a", 50)
	l.set("t", 3, "b", 0)
	l.set("t", 4, "b", 5)
	l.set("t", 6, "c", 60)
	resume := l.pause("recheck/page")
	l.accept(l.table("t").Storage, l.table("unused").Storage, l.table(plan.SequencesTable).Storage)
	before := l.nodes[0].log.State()
	l.stop()
	resume()
	want := []string{
		"s.t check constraint ratio: id = 2, id = 3", "s.t the constraint NOT NULL of column a: id = 1",
		"s.t the expression of generated column d: id = 6", "s.t unique constraint t_b_key: id = 4, id = 5",
	}
	r, err := RecheckData(t.Context(), l.options.FS, "data")
	if err != nil || r.Pending != nil || !slices.Equal(violationsIn(r), want) || !slices.Equal(r.Sequences, []string{"s.unused"}) {
		t.Fatalf("got %+v, %v", r, err)
	}
	after, _, _, err := pendingRechecks(l.options.FS, "data")
	if l.must(err); after.Members[0].Address != before.Members[0].Address {
		t.Error("the node has moved to", after.Members[0].Address)
	}
	l.start()
	l.await(want...)
	l.want("SELECT id FROM s.t WHERE c = 60", "[[6]]")
	l.run("UPDATE s.t SET a = id, b = id")
	l.await()
}

func TestRecheckAdvancesSequences(t *testing.T) {
	l := newLossy(t)
	l.run("CREATE SEQUENCE s.down INCREMENT -2", "CREATE TABLE s.t (id serial PRIMARY KEY, n int DEFAULT nextval('s.down'), v int)",
		"INSERT INTO s.t (v) VALUES (0)")
	n, home := l.nodes[0], l.table(plan.SequencesTable).Storage
	page, err := n.engine.Read(t.Context(), &storeapi.ReadSpec{Storage: home, Range: allTokens}, nil)
	l.must(err)
	older, _, err := row.PageMutations(home, page)
	l.must(err)
	l.run("INSERT INTO s.t (v) SELECT generate_series(2, 100)")
	resume := l.pause("recheck/page")
	l.empty(home, l.table("down").Storage)
	l.apply(n, older...)
	position := &storeapi.ReadSpec{Storage: home, Token: older[0].Token, Key: older[0].Key}
	if _, err := n.engine.Read(t.Context(), position, nil); !errors.Is(err, storeapi.ErrLost) {
		t.Error("the older position can be read:", err)
	}
	l.stop()
	resume()
	l.start()
	l.await()
	l.want("INSERT INTO s.t (v) VALUES (0) RETURNING id, n", "[[101 -201]]")
}

func TestRecheckNamesObjectsWithoutChunks(t *testing.T) {
	l := newLossy(t)
	n := l.nodes[0]
	asker(t, n)("CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	records, chunks := n.doors.objects.Definitions("pics")
	for _, create := range []syntax.Statement{chunks, records} {
		p, err := n.Engine().Executor().PlanStored("s3", create)
		l.must(err)
		_, err = n.Engine().Executor().Run(t.Context(), p, atQuorum())
		l.must(err)
	}
	b, err := n.doors.objects.Bucket("pics")
	l.must(err)
	always := func(*objectstore.Record) error { return nil }
	for key, size := range map[string]int{"small": 1, "large": 1 << 20} {
		content, err := b.Stage(t.Context(), key, strings.NewReader(strings.Repeat("x", size)), int64(size))
		l.must(err)
		l.must(b.Put(t.Context(), &objectstore.Record{Key: key}, content, always))
		content.Close(t.Context())
	}
	l.empty(b.Chunks.Storage)
	l.await(`s3.pics the rule that an S3 object has all its chunks: "large"`)
	l.must(b.Delete(t.Context(), "large", always))
	l.await()
}

func TestRecheckSparesTheChildrenOfADuplicate(t *testing.T) {
	l := newLossy(t)
	l.run("CREATE TABLE s.p (id int PRIMARY KEY, u int UNIQUE)", "INSERT INTO s.p VALUES (1, 1), (2, 2), (3, 3)",
		"CREATE TABLE s.c (id int PRIMARY KEY, u int REFERENCES s.p (u) ON DELETE CASCADE ON UPDATE CASCADE)",
		"INSERT INTO s.c VALUES (1, 1)")
	l.set("p", 2, "u", 1)
	l.set("p", 3, "u", 1)
	l.accept(l.table("p").Storage)
	l.await("s.p unique constraint p_u_key: id = 1, id = 2, id = 3")
	l.run("UPDATE s.p SET u = 9 WHERE id = 1")
	asker(t, l.nodes[0])("DELETE FROM s.p WHERE id = 2")
	l.want("SELECT u FROM s.c", "[[1]]")
	l.run("DELETE FROM s.p WHERE id = 3")
	l.want("SELECT count(*) FROM s.c", "[[0]]")
}

func TestRecheckOfAnIndexNeedsNoOperator(t *testing.T) {
	l := newLossy(t)
	l.createFamily(3)
	n := l.nodes[0]
	lost := lostspan.Span{Storage: l.table("p").DerivedStorages()[0], First: vnodes.MinToken, Last: vnodes.MaxToken}
	if healing.IsOnlyCopy(n.log.State(), n.cluster.self, lost) {
		t.Error("claims count as the only copy")
	}
	l.must(n.engine.DeleteRange(lost.Storage, allTokens))
	unaccepted := storeapi.Pair{Key: fmt.Sprintf("lost/%d/%d/%d", lost.Storage, lost.First, lost.Last), Value: []byte{2}}
	l.must(n.engine.PutSystem(unaccepted))
	l.stop()
	l.start()
	l.await()
	l.want("INSERT INTO s.p VALUES (9, 2)", "23505")
}

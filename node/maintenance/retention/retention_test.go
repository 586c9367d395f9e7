package retention

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fixture is the second of two members, with a log that applies proposals at once.
type fixture struct {
	*Keeper
	t         *testing.T
	state     metalog.State
	now       time.Time
	untrusted error
	firstIsUp bool
}

func (f *fixture) State() *metalog.State { return &f.state }

func (f *fixture) Propose(_ context.Context, e *metalog.Entry) (*metalog.State, schema.Target, error) {
	change, err := schema.DecodeChange(e.Change)
	if err != nil {
		f.t.Fatal(err)
	}
	return &f.state, f.apply(change), nil
}

func (f *fixture) apply(change *schema.Change) (target schema.Target) {
	var err error
	if f.state.Catalog, target, err = f.state.Catalog.Apply(change, f.state.Catalog.Epoch+1); err != nil {
		f.t.Fatal(err)
	}
	f.Observe(f.state.Catalog)
	return target
}

func (f *fixture) keep(op schema.Op, keep string, columns ...schema.ColumnDef) {
	options := map[string]string{"series": schema.SeriesOption(map[string]string{"keep": keep, "window": "1h"})}
	f.apply(&schema.Change{Op: op, Keyspace: "ks", Name: "t", Options: options, Columns: columns})
}

func (f *fixture) start() {
	f.Keeper = New(Options{
		Self: vnodes.HostID{2}, Log: f, Alive: func(id vnodes.HostID) bool { return id[0] == 2 || f.firstIsUp },
		Now:    func() (time.Time, error) { return f.now, f.untrusted },
		Logger: slog.New(slog.DiscardHandler), Metrics: metrics.NewRegistry(),
	})
}

// newFixture creates a table that keeps 10 hours, at hour 100 and a half.
func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, state: metalog.State{Catalog: schema.Empty()}, now: time.Unix(100*3600+1800, 0)}
	for id := range byte(2) {
		f.state.Members = append(f.state.Members, metalog.Member{Node: vnodes.Node{ID: vnodes.HostID{id + 1}, State: vnodes.StateNormal}})
	}
	f.state.Ring = vnodes.NewRing(1, []vnodes.Node{f.state.Members[0].Node, f.state.Members[1].Node})
	f.start()
	f.apply(&schema.Change{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}})
	f.keep(schema.CreateTable, "10h", schema.ColumnDef{Name: "v", Type: "int", Kind: schema.Regular, Position: -1})
	return f
}

func (f *fixture) expect(oldest int64, when string) {
	f.t.Helper()
	_ = f.pass(f.t.Context(), nil)
	if table, _ := f.state.Catalog.Table("ks", "t"); table.Series.Oldest != oldest {
		f.t.Errorf("%s, the oldest window is %d, want %d", when, table.Series.Oldest, oldest)
	}
}

func TestWindowsExpireWhenAllOfThemIsOld(t *testing.T) {
	f := newFixture(t)
	f.expect(math.MinInt64, "in a new table")
	f.now = f.now.Add(29 * time.Minute)
	f.expect(math.MinInt64, "a minute before a window is old")
	f.now = f.now.Add(time.Minute)
	f.expect(91, "when a window is old")
	f.keep(schema.AlterTable, "20h")
	f.now = f.now.Add(5 * time.Hour)
	f.expect(91, "after keep was lengthened")
	f.keep(schema.AlterTable, "2h")
	f.expect(104, "after keep was shortened")
}

func TestANewTableExpiresAfterAShorterKeepOrARestart(t *testing.T) {
	f := newFixture(t)
	f.keep(schema.AlterTable, "50h")
	f.keep(schema.AlterTable, "10h")
	f.expect(90, "after a longer keep for a moment")
	f = newFixture(t)
	f.start()
	f.expect(90, "after a restart")
}

func TestExpiryWaits(t *testing.T) {
	f := newFixture(t)
	f.now, f.firstIsUp = f.now.Add(time.Hour), true
	f.expect(math.MinInt64, "while an earlier member is up")
	f.firstIsUp, f.untrusted = false, errors.New("the clocks differ")
	f.expect(math.MinInt64, "while the clock is not trusted")
	f.untrusted = nil
	failure := errors.New("no quorum")
	f.BeforeDrop = func(_ context.Context, _ *schema.Table, from, to int64) error {
		if from != math.MinInt64 || to != 91 {
			t.Errorf("BeforeDrop got the windows from %d to %d", from, to)
		}
		return failure
	}
	f.expect(math.MinInt64, "while BeforeDrop fails")
	failure = nil
	f.expect(91, "with the first member down")
}

func TestNothingExpiresUnderATransactionsLock(t *testing.T) {
	f := newFixture(t)
	table, _ := f.state.Catalog.Table("ks", "t")
	step := func(keyspace string, d schema.DraftChange) {
		d.ID = "d"
		f.apply(&schema.Change{Op: schema.ChangeDraft, Keyspace: keyspace, More: schema.More{Draft: &d},
			Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}})
	}
	step("d", schema.DraftChange{Step: schema.BeginDraft, Owner: vnodes.HostID{1}})
	step("ks", schema.DraftChange{Step: schema.LockTables, Tables: []row.StorageID{table.Storage}})
	f.now = f.now.Add(time.Hour)
	f.expect(math.MinInt64, "under the lock")
	step("d", schema.DraftChange{Step: schema.EndDraft})
	f.expect(91, "after the transaction")
}

func (f *fixture) CatchUp(context.Context) error { return nil }

// A pass works on the catalog that it began with.
func TestADroppedTableGetsNoRollupTable(t *testing.T) {
	f := restoring(t)
	dropped, _ := f.state.Catalog.Table("ks", "t")
	f.apply(&schema.Change{Op: schema.DropTable, Keyspace: "ks", Name: "t"})
	s := &Summariser{Log: f} // without an engine, it can run no statement
	if err := s.BeforeDrop(t.Context(), dropped, 0, 1); !errors.Is(err, errAltered) {
		t.Errorf("got %v, want %v", err, errAltered)
	}
}

// restoring has a table with 'keep_rollup' as a restore creates it.
func restoring(t *testing.T) *fixture {
	f := newFixture(t)
	f.apply(&schema.Change{Op: schema.DropTable, Keyspace: "ks", Name: "t"})
	f.apply(&schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: "t", Columns: []schema.ColumnDef{
		{Name: "host", Type: "text", Kind: schema.PartitionKey}, {Name: "at", Type: "timestamp", Kind: schema.Clustering},
	}, Options: map[string]string{
		"series":  schema.SeriesOption(map[string]string{"keep": "10h", "rollup": "1h", "keep_rollup": "9d"}),
		"comment": schema.RestoringComment + "ks.t of backup 1", "gc_grace_seconds": "2147483647",
	}})
	return f
}

func (f *fixture) finishRestore() {
	f.apply(&schema.Change{Op: schema.AlterTable, Keyspace: "ks", Name: "t", Options: map[string]string{"comment": ""}})
}

// A window that expired while a restore fills it would be summarised without the points that come later.
func TestRollupsWaitForARestore(t *testing.T) {
	f := restoring(t)
	f.now = f.now.Add(time.Hour)
	f.expect(math.MinInt64, "during a restore")
	f.finishRestore()
	f.expect(91, "after the restore")
}

// Queries read the rollup table only before the cut-off, so without one they would miss the restored rollups.
func TestARestoredTableWithRollupsGetsItsCutoffAtOnce(t *testing.T) {
	f := restoring(t)
	f.finishRestore()
	f.expect(90, "after the restore")
}

func TestAClosedWindowExpiresAfterALongerKeep(t *testing.T) {
	f := restoring(t)
	f.finishRestore()
	f.expect(90, "after the restore")
	table := func() *schema.Table { return f.state.Catalog.Keyspaces["ks"].Tables.Get("t") }
	s, before := &Summariser{Log: f}, table()
	if err := s.closeWindows(t.Context(), before, 92); err != nil {
		t.Fatal(err)
	}
	f.keep(schema.AlterTable, "5d")
	if err := s.closeWindows(t.Context(), before, 93); !errors.Is(err, errAltered) {
		t.Errorf("closing under the earlier keep: got %v, want %v", err, errAltered)
	}
	f.expect(92, "after keep was lengthened")
	if closed := table().Series.Closed; closed != nil {
		t.Errorf("the windows before %d are still about to expire", *closed)
	}
}

func TestClosedWindowsStayOnceTheirRollupsAreNotKept(t *testing.T) {
	f := restoring(t)
	f.finishRestore()
	f.expect(90, "after the restore")
	f.apply(f.state.Catalog.Keyspaces["ks"].Tables.Get("t").Expire(92).Closing())
	forever := schema.SeriesOption(map[string]string{"keep": "none", "keep_rollup": "none"})
	f.apply(&schema.Change{Op: schema.AlterTable, Keyspace: "ks", Name: "t", Options: map[string]string{"series": forever}})
	f.expect(90, "after both options were removed")
}

// Earlier releases left the 'keep' of the rollup table as it was when 'keep_rollup' was lengthened.
func TestARollupTableThatKeepsTooLittleIsCorrected(t *testing.T) {
	f := restoring(t)
	f.finishRestore()
	columns := []schema.ColumnDef{
		{Name: "host", Type: "text", Kind: schema.PartitionKey}, {Name: "at", Type: "timestamp", Kind: schema.Clustering},
	}
	for name, cqlType := range map[string]string{"at_count": "bigint", "at_first": "timestamp", "at_last": "timestamp"} {
		columns = append(columns, schema.ColumnDef{Name: name, Type: cqlType, Kind: schema.Regular, Position: -1})
	}
	f.apply(&schema.Change{Op: schema.CreateTable, Keyspace: "ks", Name: "t_1h", ID: [16]byte{1}, Columns: columns,
		Options: map[string]string{"series": schema.SeriesOption(map[string]string{"keep": "20h"})}})
	f.now = f.now.Add(3 * time.Hour)
	_ = f.pass(t.Context(), nil)
	if r, _ := f.state.Catalog.Table("ks", "t_1h"); r.Series.Keep != 9*24*time.Hour || r.Series.Oldest != math.MinInt64 {
		t.Errorf("the rollup table keeps %v, from window %d", r.Series.Keep, r.Series.Oldest)
	}
}

package replica

import (
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// globalBed is a node of a cluster whose table has a global index on v.
type globalBed struct {
	*testNode
	x       *schema.Index
	entries *index.Coordinator
	ring    vnodes.Range
}

func withGlobalBed(t *testing.T, test func(*testing.T, globalBed)) {
	synctest.Test(t, func(t *testing.T) {
		catalog := catalogOf(t, 3)
		for _, def := range []schema.IndexDef{{Name: "l", Column: "c"}, {Name: "g", Column: "v", Using: schema.ClassGlobal}} {
			change := &schema.Change{Op: schema.CreateIndex, Keyspace: "ks", Name: "t", Index: def}
			var err error
			if catalog, _, err = catalog.Apply(change, catalog.Epoch+1); err != nil {
				t.Fatal(err)
			}
		}
		c := clusterOf(t, members(3), catalog)
		for _, m := range c.nodes {
			m.setView(view.New(catalog.Epoch, m.View().Ring, catalog))
		}
		m, x := c.nodes[0], c.table.Indexes.Global()[0]
		for _, e := range c.keepOnDisk() { // their local index has the storage id of l
			defer func() { c.settle(); c.must(e.Close()) }()
			tables := map[row.StorageID]core.TableKind{testStorage: core.OnDisk, x.Storage: core.OnDisk}
			c.must(e.SetTables(tables, x.Storage, valueIndex))
		}
		ring := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
		test(t, globalBed{m, x, m.coordinator.Indexes.(*index.Coordinator), ring})
	})
}

func (b globalBed) setting(k, value string, stamp, expiry int64) row.Mutation {
	column, _ := b.c.table.Column("v")
	var cells row.Builder
	cells.Add(row.Cell{Column: column.ID, Timestamp: stamp, Value: []byte(value), Expiry: expiry})
	m := mutation(k, 1, "", stamp)
	m.Rows[0].Fragment = cells.Append(nil)
	return m
}

func (b globalBed) put(k, value string) {
	b.c.must(b.write(consistency.All, b.setting(k, value, b.clock.Now()+100, row.NoExpiry)))
}

func (b globalBed) lookUp(value string) (rows int) {
	spec := storeapi.ReadSpec{Storage: testStorage, Range: b.ring, Now: 1}
	spec.Match = &storeapi.Match{Index: b.x.Storage, Global: [][]byte{[]byte(value)}}
	for more := true; more; more = spec.After != nil {
		request := &coordinator.ReadRequest{Level: consistency.All, Table: b.c.table, Spec: spec}
		page, err := coordinator.ReadAndWait(b.c.t.Context(), b.coordinator.Read, request)
		b.c.must(err)
		found, stop, err := row.PageMutations(testStorage, page)
		b.c.must(err)
		rows, spec.After = rows+len(found), stop
	}
	return rows
}

func (b globalBed) wantSwept(when string, nominated int, removed int64) {
	b.c.t.Helper()
	b.c.settle()
	suspects, _ := b.entries.TakeSuspects()
	for s := b.entries.ScanSuspects(b.c.table, b.x, suspects); !s.Done; {
		b.c.must(s.SweepSuspects(b.c.t.Context(), b.clock.Now(), func() error { return nil }))
	}
	if n, swept := len(suspects[b.x.Storage]), b.entries.Stats().Swept.Swap(0); n != nominated || swept != removed {
		b.c.t.Errorf("%s: %d entries were nominated and %d removed, want %d and %d", when, n, swept, nominated, removed)
	}
}

func TestRoundsAndLookupsNominateStaleEntries(t *testing.T) {
	withGlobalBed(t, func(t *testing.T, b globalBed) {
		c := b.c
		for _, k := range []string{"changed", "same", "back", "row", "partition", "plain"} {
			b.put(k, "old")
		}
		lwt := func(k, value string) {
			c.must(b.txn.Conditional(t.Context(), &txn.ConditionalRequest{
				Serial: consistency.Serial, Level: consistency.All, Table: c.table, Spec: specOfKey(k),
				Decide: func(_ []byte, stamp int64) (*row.Mutation, error) {
					return new(b.setting(k, value, stamp, row.NoExpiry)), nil
				}}))
		}
		lwt("changed", "new")
		lwt("same", "old")
		b.wantSwept("an LWT", 1, 1)
		lwt("back", "new")
		lwt("back", "old")
		b.wantSwept("a value that came back", 2, 1)
		c.must(b.transact(&txn.Request{Level: consistency.All, Reads: c.reads("row", "partition"),
			Evaluate: func(tx *txn.Transaction) ([]coordinator.Write, error) {
				one, all := deletion("row", 1, tx.Stamp), deletion("partition", 1, tx.Stamp)
				all.Rows, all.Header = nil, (&row.Header{Deletion: tx.Stamp}).Append(nil)
				return []coordinator.Write{{Table: c.table, Mutation: one}, {Table: c.table, Mutation: all}}, nil
			}}))
		b.wantSwept("a transaction", 2, 2)
		b.put("plain", "new")
		b.lookUp("old")
		b.wantSwept("a lookup", 1, 1)
		if old, changed := b.lookUp("old"), b.lookUp("new"); old != 2 || changed != 2 {
			t.Errorf("%d rows have the old value and %d the new, want 2 and 2", old, changed)
		}
		b.wantSwept("at the end", 0, 0)
	})
}

func TestASweepReportsWhatItLeavesUndecided(t *testing.T) {
	withGlobalBed(t, func(t *testing.T, b globalBed) {
		want := func(what string, floor int64, undecided bool) {
			s := b.entries.ScanEntries(b.c.table, b.x, b.ring)
			for !s.Done {
				_, err := s.Sweep(t.Context(), floor, func() error { return nil })
				b.c.must(err)
			}
			if s.Undecided() != undecided {
				t.Errorf("%s: undecided is %t", what, !undecided)
			}
		}
		b.put("a", "old")
		want("a new entry", 1, true)
		want("a live entry", b.clock.Now(), false)
		b.c.must(b.write(consistency.All, b.setting("b", "old", b.clock.Now(), b.clock.Seconds()+10)))
		want("a TTL", b.clock.Now(), true)
	})
}

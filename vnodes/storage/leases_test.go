package storage

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// oneLease is a lease on the partition k. A revocation reports on revoking, and then waits for end.
type oneLease struct {
	revoking, end chan struct{}
	ended         atomic.Bool
}

func leaseOn(e *Engine) *oneLease {
	l := &oneLease{revoking: make(chan struct{}), end: make(chan struct{})}
	e.SetLeases(l)
	return l
}

func (l *oneLease) Permit(ms []row.Mutation) bool {
	return l.ended.Load() || !slices.ContainsFunc(ms, func(m row.Mutation) bool { return string(m.Key) == "k" })
}

func (l *oneLease) Revoke([]row.Mutation) func() { return l.RevokeTable(0) }

func (l *oneLease) RevokeTable(row.StorageID) func() {
	l.revoking <- struct{}{}
	<-l.end
	l.ended.Store(true)
	return func() {}
}

func TestChangesWaitForLeases(t *testing.T) {
	for name, change := range map[string]func(e *Engine, file []byte) error{
		"write": func(e *Engine, _ []byte) error { return applyErr(e, insert(testTable, "k", "c", 2, "new")) },
		"file": func(e *Engine, file []byte) error {
			in := e.NewIngest(testTable, everything, 0)
			return errors.Join(in.Add(file), in.Commit())
		},
	} {
		file, e := oneFile(t)
		l, done := leaseOn(e), make(chan error, 1)
		want := func(row string) {
			if got := values(readAll(t, e, partition(testTable, "k"))); !slices.Equal(got, []string{row}) {
				t.Errorf("%s: got %v, want %s", name, got, row)
			}
		}
		go func() { done <- change(e, file) }()
		select {
		case <-l.revoking:
		case err := <-done:
			t.Fatalf("%s: ended without a revocation: %v", name, err)
		}
		apply(t, e, insert(testTable, "other", "c", 2, "new"))
		want("k/c=old")
		close(l.end)
		check(t, <-done)
		want("k/c=new")
	}
}

func TestADropWaitsForLeasesAndAllowsNoNewOnes(t *testing.T) {
	_, e := oneFile(t)
	kept := map[row.StorageID]TableKind{}
	for id, table := range e.tables.Load().kinds.all {
		if kept[id] = OnDisk; table.memory != nil {
			kept[id] = InMemory
		}
	}
	delete(kept, testTable)
	l, done := leaseOn(e), make(chan error, 1)
	go func() { done <- e.SetTables(kept, e.tables.Load().highest) }()
	select {
	case <-l.revoking:
	case err := <-done:
		t.Fatalf("the drop ended without a revocation: %v", err)
	}
	if e.Unchanging(testTable, partition(testTable, "k").Token) {
		t.Error("a lease could be granted while the table is dropped")
	}
	if got := values(readAll(t, e, partition(testTable, "k"))); !slices.Equal(got, []string{"k/c=old"}) {
		t.Errorf("during the revocation, the store has %v", got)
	}
	close(l.end)
	check(t, <-done)
}

func TestTryApplyRefusesALeasedPartition(t *testing.T) {
	_, e := oneFile(t)
	leaseOn(e)
	done := make(chan error, 1)
	both := []row.Mutation{insert(testTable, "other", "c", 2, "new"), insert(testTable, "k", "c", 2, "new")}
	e.TryApply(both, nil, func(err error) { done <- err })
	if err := <-done; !errors.Is(err, storeapi.ErrLeased) {
		t.Errorf("got %v", err)
	}
	if got := values(readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow})); !slices.Equal(got, []string{"k/c=old"}) {
		t.Errorf("the store has %v", got)
	}
	if !e.Unchanging(testTable, both[1].Token) || e.Unchanging(memoryTable, both[1].Token) {
		t.Error("want only the table on disk to be unchanging")
	}
}

// askingLeases has no leases. It checks that none could be granted once a write has looked for them.
type askingLeases struct {
	storeapi.Leases
	t *testing.T
	e *Engine
}

func (l askingLeases) Permit(ms []row.Mutation) bool {
	if l.e.Unchanging(ms[0].Storage, ms[0].Token) {
		l.t.Error("the partition counts as unchanging while its write is in progress")
	}
	return true
}

func TestAWriteIsCountedBeforeItLooksForLeases(t *testing.T) {
	_, e := oneFile(t)
	e.SetLeases(askingLeases{t: t, e: e})
	apply(t, e, insert(testTable, "k", "c", 2, "new"))
}

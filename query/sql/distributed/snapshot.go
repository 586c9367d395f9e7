package distributed

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A statement sees whole transactions of transactional tables. A snapshot involves all replicas of its tables, so the
// statement first tries to do without: one read of a partition is whole by itself, and a few are if a second look finds
// them unchanged. Otherwise it starts again with a snapshot, before it has returned or written a row. If it has read
// only by key, that snapshot is of those partitions (narrow.go). A sole node can often do with less (quiet.go).

// maxUnpinnedReads is how many reads by key a statement makes without a snapshot.
var maxUnpinnedReads = sizes.Vary("distributed.maxUnpinnedReads", 16, 2)

var errNeedsSnapshot = errors.New("the statement requires a snapshot")

// snapshotTerms tell other nodes the snapshot of a query.
type snapshotTerms struct {
	coordinator.Snapshot
	Fallback coordinator.Fallback
}

// wholeReads is the cluster on which a statement's scans see whole transactions.
type wholeReads struct {
	exec.Cluster
	inner      exec.Cluster              // the node's, or the statement's transaction
	snapshot   *coordinator.SnapshotRead // nil: the statement tries to do without
	repeatable bool                      // inner applies its transaction's snapshot
	soleNode   bool                      // reads are function calls, which gain nothing from goroutines
	failed     atomic.Bool               // the statement has to start again

	narrow *narrowSnapshot // or nil; only without snapshot
	quiet  *quietWatch     // likewise

	irrevocable atomic.Bool // it has a snapshot, and cannot start again
	releaseRows func()      // of snapshot.Unpublished, or nil

	mu        sync.Mutex
	wanted    []txn.TablePartition // a snapshot of these would probably do for the next attempt
	direct    []row.StorageID      // tables that are read past the statement's transaction: see claimLookup
	reads     []unpinnedRead
	confirmed int // of reads
}

type unpinnedRead struct {
	request coordinator.ReadRequest
	page    []byte
	// clearOf is the draft that was committing rows of the table before the read. The read meets none of them.
	clearOf string
}

// Read implements exec.Cluster.
func (w *wholeReads) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	switch {
	case !coordinator.CanSnapshot(r.Table) || r.Spec.Nearest != nil:
		w.inner.Read(ctx, r, done)
	case w.snapshot != nil:
		at := *r
		if w.snapshot.Covers(r.Table) {
			at.Snapshot = w.snapshot
		}
		w.inner.Read(ctx, &at, done)
	case w.quiet.isRequired():
		w.readWatched(ctx, r, done)
	case r.Spec.Key == nil:
		done(nil, w.giveUp())
	case w.repeatable:
		w.inner.Read(ctx, r, done)
	default:
		w.readUnpinned(ctx, r, done)
	}
}

func (w *wholeReads) giveUp() error {
	w.failed.Store(true)
	return errNeedsSnapshot
}

// goOn says that the statement is about to return, lock or write rows. w may be nil.
func (w *wholeReads) goOn() {
	if w != nil {
		w.irrevocable.Store(true)
	}
}

// readWatched checks the watch before the operators get a page, so that a part of a transaction cannot make them fail.
func (w *wholeReads) readWatched(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	w.inner.Read(ctx, r, func(page []byte, err error) {
		if w.quiet.check(); !w.quiet.holds() {
			page, err = nil, w.giveUp()
		}
		done(page, err)
	})
}

func (w *wholeReads) readUnpinned(ctx context.Context, asked *coordinator.ReadRequest, done func([]byte, error)) {
	r := *asked
	if w.narrow.has(&r) {
		r.Snapshot = &w.narrow.SnapshotRead
		w.clusterOf(r.Table).Read(ctx, &r, done)
		return
	}
	catalog := w.Catalog()
	layers := committing(catalog, r.Table)
	clearOf := layers.Draft
	if clearOf != "" && txn.CheckLayers(ctx, catalog, w.Cluster.Read, r.Table, &r.Spec, layers) != nil {
		done(nil, w.giveUp()) // Their publication may begin during the read.
		return
	}
	r.Room, r.Spec.Count, r.Spec.Local.Columns, r.Spec.Local.Also = nil, false, nil, nil // so that two reads of the same rows are equal
	w.clusterOf(r.Table).Read(ctx, &r, func(page []byte, err error) {
		w.quiet.check()
		w.mu.Lock()
		if err == nil {
			w.reads = append(w.reads, unpinnedRead{r.Clone(), bytes.Clone(page), clearOf})
		}
		if len(w.reads) > maxUnpinnedReads {
			err = w.giveUp()
		}
		w.mu.Unlock()
		done(page, err)
	})
}

// confirm fails unless the reads so far held at one moment. Each is repeated after all have ended, and finds no round in
// progress. So a transaction that one of them has seen was complete by then, and would have changed another.
func (w *wholeReads) confirm(ctx context.Context) error {
	if w.quiet.holds() {
		return nil
	}
	if w.quiet.isRequired() {
		return w.giveUp()
	}
	w.mu.Lock()
	reads := w.reads
	alone := len(reads) == 1 && w.narrow == nil && w.direct == nil
	fresh := len(reads) > w.confirmed && !alone
	w.confirmed = len(reads)
	w.mu.Unlock()
	if !fresh {
		return nil
	}
	if w.narrow != nil { // it lacks these reads
		return w.giveUp()
	}
	var group errgroup.Group
	var err error
	for i := 0; i < len(reads) && err == nil; i++ {
		if w.soleNode {
			err = w.repeat(ctx, &reads[i])
		} else {
			group.Go(func() error { return w.repeat(ctx, &reads[i]) })
		}
	}
	err = cmp.Or(err, group.Wait())
	for i := 0; i < len(reads) && err != nil; i++ {
		r := &reads[i].request
		w.want(r.Table, r.Spec.Key)
	}
	return err
}

// repeat fails unless a second read finds the same rows, and no round in progress.
func (w *wholeReads) repeat(ctx context.Context, first *unpinnedRead) error {
	r, same := first.request, make(chan bool, 1)
	r.Level, r.IfSettled = consistency.Serial, true
	w.clusterOf(r.Table).Read(ctx, &r, func(page []byte, err error) {
		same <- err == nil && bytes.Equal(row.Comparable(page), row.Comparable(first.page))
	})
	if !<-same || w.mayMeetLayers(first) {
		return w.giveUp()
	}
	return nil
}

// mayMeetLayers reports whether a large transaction, which has no round, may be writing the rows of a read or have done so.
func (w *wholeReads) mayMeetLayers(read *unpinnedRead) bool {
	catalog, t := w.Catalog(), read.request.Table
	now, exists := catalog.TableByStorage(t.Storage)
	if !exists || w.isLockedByOther(t) && !catalog.Publishing(t.Storage) {
		return true
	}
	if draft := committing(catalog, t).Draft; draft != "" {
		return draft != read.clearOf
	}
	return now.Epoch != t.Epoch
}

// committing returns the layers that a large transaction has reserved in a table, or is publishing under its lock.
func committing(c *schema.Catalog, t *schema.Table) schema.Reservation {
	if holder := c.LockOf(t.Storage); holder != "" && c.Publishing(t.Storage) {
		return c.Draft(holder).UnappliedTo(t.Storage)
	}
	return c.ReservationOf(t.Storage)
}

// hasReservedRows reports whether a large transaction is committing some rows of a table. Statements then avoid a
// snapshot, which may have to load all of those rows.
func (w *wholeReads) hasReservedRows(t *schema.Table) bool {
	return committing(w.Catalog(), t).Draft != ""
}

func (w *wholeReads) isLockedByOther(t *schema.Table) bool {
	holder := w.Catalog().LockOf(t.Storage)
	return holder != "" && holder != t.Holder
}

// snapshotTables returns the tables of a query that a snapshot can have, and whether it also reads others.
func (q *query) snapshotTables() (tables []*schema.Table, others bool) {
	for _, s := range q.Scans {
		if t := s.Table; s.Past != nil || !coordinator.CanSnapshot(t) {
			others = others || !t.Virtual
		} else if !slices.Contains(tables, t) {
			tables = append(tables, t)
		}
	}
	return tables, others
}

// readWhole has the query see whole transactions.
func (q *query) readWhole(ctx context.Context, pins pinning) error {
	tables, others := q.snapshotTables()
	node := q.Runner.exec.Cluster()
	repeatable := q.buffer != nil && q.buffer.Repeatable()
	weak := q.terms.Level == consistency.One || q.terms.Level == consistency.LocalOne
	if tables == nil || q.Explain && !q.Analyze || weak && !repeatable && !q.Writes() {
		return nil
	}
	q.whole = &wholeReads{Cluster: node, inner: q.scans.Cluster(), repeatable: repeatable, soleNode: q.alone()}
	q.scans = q.scans.Around(q.whole)
	// Starting again would repeat a function's effects, or the scan of another table.
	locksInJoin := q.Locks && len(q.Scans) > 1
	pinned := pins.tables || q.isBehind(q.terms.Level)
	if !pinned && !others && !q.Effects && !locksInJoin {
		if pins.partitions == nil {
			q.quiet = q.watchTables(tables)
			q.whole.quiet = q.quiet
		}
		if q.quiet != nil || !q.Pins.Load() || slices.ContainsFunc(tables, q.whole.hasReservedRows) {
			return q.pinPartitions(ctx, pins.partitions)
		}
	}
	var taken *txn.Snapshot
	var err error
	if repeatable {
		if taken, err = q.buffer.Snapshot(ctx); taken != nil && !taken.Retain() {
			taken = nil
		}
	}
	if taken != nil {
		q.taken, q.whole.snapshot = taken, &coordinator.SnapshotRead{Snapshot: &taken.Snapshot, Fallback: q.fallback()}
	} else if err == nil {
		limited, cancel := q.withTimeout(ctx) // it may wait for a large transaction that is committing
		defer cancel()
		err = q.takeSnapshot(limited, tables, pins.published || repeatable || others)
	}
	if err != nil {
		return exec.WireError(err)
	}
	taken = q.taken
	q.whole.irrevocable.Store(q.Effects || q.ReadsLate || locksInJoin)
	q.terms.Snapshot = &snapshotTerms{taken.Snapshot, q.whole.snapshot.Fallback}
	// The transaction decides about a table that is newer than its snapshot.
	q.private = q.private || slices.ContainsFunc(tables, func(t *schema.Table) bool { return !taken.Covers(t) })
	if err = q.checkRewritten(); err != nil {
		q.releaseSnapshot()
	}
	return err
}

// isBehind reports whether reads at a level go to a datacenter that has not caught up after a failover.
func (r *Runner) isBehind(level consistency.Level) bool {
	return level == consistency.LocalQuorum && r.Cluster.View().Ring.Behind(r.DC)
}

func (q *query) fallback() coordinator.Fallback {
	if q.Writes() || q.Locks && q.buffer != nil || q.whole.repeatable {
		return coordinator.NoFallback
	}
	return fallbackAt(q.terms.Level, q.DC, q.Cluster.View().Ring)
}

// fallbackAt lets a query do without its snapshot only where it would otherwise depend on another datacenter.
func fallbackAt(level consistency.Level, dc string, ring *vnodes.Ring) coordinator.Fallback {
	isElsewhere := func(n *vnodes.Node) bool { return n.DC != dc }
	if level.Local() && slices.ContainsFunc(ring.Nodes(), isElsewhere) {
		return coordinator.IfUnavailable
	}
	return coordinator.NoFallback
}

// joinSnapshot has a task of another node's query read that query's snapshot.
func (q *query) joinSnapshot() {
	t := q.terms.Snapshot
	if t == nil {
		return
	}
	node := q.Runner.exec.Cluster()
	if t.View = q.Cluster.View(); t.View.Ring.Epoch() != t.Ring {
		eval.Failf("this node has a different ring than the query's snapshot")
	}
	q.whole = &wholeReads{Cluster: node, inner: node, snapshot: &coordinator.SnapshotRead{Snapshot: &t.Snapshot, Fallback: t.Fallback}}
	q.scans = q.scans.Around(q.whole)
}

// snapshotOf returns the snapshot at which a table is read, or nil.
func (q *query) snapshotOf(node *sql.Scan) *coordinator.SnapshotRead {
	if q.whole == nil || q.whole.snapshot == nil || node.Past != nil || !q.whole.snapshot.Covers(node.Table) {
		return nil
	}
	return q.whole.snapshot
}

// requireSnapshot ends a query that has none yet and is about to need one.
func (q *query) requireSnapshot() {
	if q.whole != nil && q.whole.snapshot == nil {
		eval.Fail(q.whole.giveUp())
	}
}

// pinNextToo is requireSnapshot for what the next run of the statement is likely to do too. It takes its snapshot at once.
func (q *query) pinNextToo() {
	q.neededPin.Store(true)
	if q.whole != nil && q.whole.snapshot == nil {
		q.Pins.Store(true)
	}
	q.requireSnapshot()
}

// confirmReads ends a query without a snapshot unless its reads so far have seen whole transactions.
func (q *query) confirmReads(ctx context.Context) {
	if q.whole != nil {
		eval.Check(q.whole.confirm(ctx))
		q.whole.goOn()
	}
	if q.whole != nil && q.whole.snapshot == nil {
		eval.Check(q.checkRewritten())
	}
}

// takeWarnings returns the warnings since the last call.
func (q *query) takeWarnings() []string {
	if w := q.whole; w != nil && (w.snapshot != nil && w.snapshot.Missed.Load() || w.narrow != nil && w.narrow.Missed.Load()) {
		q.warnings.add([]string{exec.NoSnapshot})
	}
	return q.warnings.take()
}

func (q *query) releaseSnapshot() {
	if q.taken != nil {
		if q.taken.Release(); q.whole.releaseRows != nil {
			q.whole.releaseRows()
		}
		q.Pins.Store(q.neededPin.Load())
	}
}

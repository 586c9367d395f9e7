package transaction

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Expect implements exec.Buffered. A single row is atomic without a buffer, and shares rounds with other clients. A
// statement that is known to exceed MaxSharedRows locks its table before it locks any row.
func (v *Overlay) Expect(rows int) error {
	if rows == 1 {
		v.expectOne()
	}
	if rows <= MaxRoundPartitions || rows <= MaxRoundRows && len(v.s.Target.Clustering) > 0 || !v.mayGrow() {
		return nil
	}
	return v.growFor(v.waits, rows)
}

func (v *Overlay) expectOne() {
	if v.s.Alone && !v.s.Serializable && !v.s.Locks && !v.s.Linked && !v.s.Compound && !v.s.MayFailLate && v.mayGoDirect() {
		v.b.setUnordered(false)
		v.direct.Store(true)
	}
}

// write runs a request on the buffer or, once the statement writes directly, on the cluster.
func (v *Overlay) write(ctx context.Context, exclusive bool, buffered, direct func() error) error {
	try := func() (done bool, err error) {
		if exclusive {
			v.b.gate.Lock()
			defer v.b.gate.Unlock()
		} else {
			v.b.gate.RLock()
			defer v.b.gate.RUnlock()
		}
		if v.Direct() {
			return false, nil
		}
		return true, buffered()
	}
	if v.b.needsGrowth(v.s.Writes) {
		if err := v.grow(ctx); err != nil {
			return err
		}
	}
	done, err := try()
	if isOverflow(err) && (v.mayGrow() || v.mayLockPlain()) {
		if err = v.grow(ctx); err == nil {
			done, err = try()
		}
	} else if isOverflow(err) && v.maySpill() {
		done, err = false, v.spill(ctx)
	}
	if done || err != nil {
		return err
	}
	return direct()
}

// Write implements exec.Cluster. It returns after done.
func (v *Overlay) Write(ctx context.Context, r *coordinator.WriteRequest, done func(error)) {
	direct := func() error { return coordinator.WriteAndWait(ctx, v.Cluster.Write, r) }
	done(v.write(ctx, false, func() error { return v.add(r.Writes) }, direct))
}

// decision is the reads from which one request decides its writes.
type decision struct {
	*Overlay
	ctx       context.Context
	tx        txn.Transaction
	now       int64                 // this node's timestamp before the reads
	tentative bool                  // without a write, it leaves neither a lock nor a read: see TryRow
	outdated  atomic.Pointer[error] // a row has changed since the transaction's snapshot

	reads []txn.Read // only with skipping

	mu      sync.Mutex
	pending []pendingRead
	ahead   []pageAhead
}

// read locks some rows, and returns them as they are then, with all of the transaction's writes.
func (d *decision) read(reads ...txn.Read) (pages [][]byte, err error) {
	if _, err := d.Snapshot(d.ctx); err != nil { // it must not include what the wait lets in
		return nil, err
	}
	if err := d.lockReads(reads, locks.Wait); err != nil {
		return nil, err
	}
	if d.skipping != nil {
		d.reads = append(d.reads, reads...)
	}
	pages = make([][]byte, len(reads))
	unread := make([]int, 0, 4) // on the stack, if it suffices
	for i := range reads {
		absent, err := d.isAbsent(&reads[i])
		if err != nil {
			return nil, err
		}
		if pages[i] = emptyPage; !absent {
			unread = append(unread, i)
		}
	}
	if len(unread) == 1 {
		pages[unread[0]], err = d.current(&reads[unread[0]], nil)
	} else {
		err = d.currentOfAll(slices.Clone(reads), slices.Clone(unread), pages) // so that one read stays on the stack
	}
	for _, i := range unread {
		if err == nil {
			var latest int64
			latest, err = row.LatestOf(pages[i])
			d.tx.Stamp = max(d.tx.Stamp, latest+1)
		}
	}
	return pages, err
}

// currentOfAll fills some places of pages. What the bulk read leaves to be read, it reads in parallel.
func (d *decision) currentOfAll(reads []txn.Read, places []int, pages [][]byte) error {
	requests := make([]coordinator.ReadRequest, len(places))
	for n, i := range places {
		requests[n] = coordinator.ReadRequest{Level: d.levelOf(&reads[i]), Table: reads[i].Table, Spec: reads[i].Spec, Waits: true}
	}
	complete := func(i *int) (err error) {
		pages[*i], err = d.current(&reads[*i], pages[*i])
		return err
	}
	var waiting []int
	for n, stored := range d.b.validator.fetchMany(d.ctx, requests) {
		i := &places[n]
		layers, _ := d.b.layersFor(&reads[*i].Spec, math.MaxInt64) // current returns the error
		if pages[*i] = stored; stored == nil || layers != nil || d.s.Repeatable {
			waiting = append(waiting, *i)
		} else if err := complete(i); err != nil {
			return err
		}
	}
	return inParallel(waiting, complete)
}

func (d *decision) levelOf(read *txn.Read) consistency.Level {
	level := d.levelOfRows(read.Table)
	if read.Use == txn.UnlockedSerial && !d.b.Schema.IsPrivate(read.Table) {
		return consistency.Serial
	}
	return level
}

// isAbsent is the buffer's, for the tables that a large transaction has to itself.
func (d *decision) isAbsent(r *txn.Read) (bool, error) {
	if r.Use >= txn.Unlocked && !d.b.Schema.IsPrivate(r.Table) {
		return false, nil
	}
	return d.b.isAbsent(d.ctx, r)
}

var emptyPage = new(storeapi.ReadSpec).PageOf(nil, nil)

// Peek implements exec.Buffered.
func (v *Overlay) Peek(ctx context.Context, read txn.Read) ([]byte, error) {
	if v.b.Schema.IsPrivate(read.Table) {
		return emptyPage, nil
	}
	r := &coordinator.ReadRequest{Level: consistency.Quorum, Table: read.Table, Spec: read.Spec}
	if v.s.Level == consistency.LocalQuorum {
		r.Level = v.s.Level
	}
	return coordinator.ReadAndWait(ctx, v.Cluster.Read, r)
}

// current returns the page of a read. fetched is all of its stored rows, or nil if they have yet to be read.
func (d *decision) current(read *txn.Read, fetched []byte) ([]byte, error) {
	t, spec, how := read.Table, read.Spec, changed
	owned := d.b.sharing.owns(t)
	switch {
	case read.Use >= txn.Unlocked, owned, !t.Transactional() && (d.s.Blind || d.b.Schema.IsPrivate(t)):
		how = forgotten
	case read.Use == txn.ForShare:
		how = shared
	case d.s.Overwrites != nil:
		how = overwritten
	}
	isTarget := d.b.isTarget(t)
	if spec.RowLimit > 0 && isTarget && d.b.PendingIn(t) { // the first stored rows may be deleted
		spec.RowLimit = 0
	}
	level := d.levelOf(read)
	return whole(spec, func(spec storeapi.ReadSpec) ([]byte, error) {
		r := &coordinator.ReadRequest{Level: level, Table: t, Spec: spec, Waits: true}
		page, err := d.storedRows(r, how, fetched)
		fetched = nil                                        // The transaction's own writes may end the page early.
		if err == nil && owned && read.Use == txn.ForWrite { // The row may have changed before the table was locked.
			err = d.noteWritten(r, page)
		}
		if err == nil {
			err = d.keepIfAhead(&spec, page)
		}
		if err == nil && read.Use == txn.ForWrite {
			err = d.b.families.checkChildren(&spec, page)
		}
		if err == nil && isTarget && read.Use == txn.ForWrite {
			if err = d.checkUnchanged(d.ctx, r, page); IsConflict(err) {
				d.outdated.Store(new(err))
				err = nil
			}
		}
		if err != nil {
			return nil, err
		}
		return d.withOwn(d.ctx, r, page, math.MaxInt64, how)
	})
}

// decide reads, and buffers the writes that a round would have made. COMMIT validates the reads. An error of evaluate,
// such as a duplicate key, comes before a conflict with the snapshot, as in PostgreSQL.
func (v *Overlay) decide(ctx context.Context, reads []txn.Read, evaluate func(*txn.Transaction) ([]coordinator.Write, error)) error {
	d := &decision{Overlay: v, ctx: ctx, now: v.Timestamp(), tentative: v.tried.Swap(false)}
	d.tx.Stamp, d.tx.Read = d.now, d.read
	var err error
	if d.tx.Pages, err = d.read(reads...); err != nil {
		return err
	}
	writes, err := evaluate(&d.tx)
	if d.tentative && err != nil { // a conflict explains the error
		return cmp.Or(d.keep(), err)
	}
	if d.tentative && len(writes) == 0 {
		v.b.Locks.ReleaseRows(v.waits, v.triedAt, v.writeMode(v.s.Writes[0]), nil)
	}
	if outdated := d.outdated.Load(); err == nil && outdated != nil {
		return *outdated
	}
	if err == nil && len(writes) > 0 {
		err = d.keep()
	}
	for i := 0; i < len(writes) && err == nil; i++ {
		// A batch has read the only row of each partition that it deletes.
		if t := writes[i].Table; len(reads) < 2 || len(t.Clustering) > 0 || t.Storage != reads[0].Table.Storage {
			err = v.readDeleted(ctx, &writes[i])
		}
	}
	if err == nil {
		err = v.add(writes)
	}
	if err != nil {
		return err
	}
	return d.noteAhead(writes)
}

// Conditional reads a row, decides, and buffers the write.
func (v *Overlay) Conditional(ctx context.Context, r *txn.ConditionalRequest) error {
	reads := []txn.Read{{Table: r.Table, Spec: r.Spec}}
	return v.write(ctx, len(r.Table.Statics) > 0, func() error {
		return v.decide(ctx, reads, func(tx *txn.Transaction) ([]coordinator.Write, error) {
			var m *row.Mutation
			err := tx.WithFirstRows(reads, func(pages [][]byte) (err error) {
				m, err = r.Decide(pages[0], tx.Stamp)
				return err
			})
			if err != nil || m == nil {
				return nil, err
			}
			return []coordinator.Write{{Table: r.Table, Mutation: *m}}, nil
		})
	}, func() error {
		if err := v.lockReads(reads, locks.Wait); err != nil {
			return err
		}
		return v.Cluster.Conditional(ctx, r)
	})
}

// Transact is Conditional for several partitions, such as a row and the claims of its unique values.
func (v *Overlay) Transact(ctx context.Context, r *txn.Request) error {
	if v.s.Writes == nil && !v.s.Repeatable && !v.strict() && !v.b.Pending() { // CQL's read-only transaction
		return v.Cluster.Transact(ctx, r)
	}
	if v.s.Writes == nil && v.s.Repeatable {
		return v.transactAtSnapshot(ctx, r)
	}
	return v.write(ctx, true, func() error { return v.decide(ctx, r.Reads, r.Evaluate) }, func() error { return v.transactDirectly(ctx, r) })
}

// transactAtSnapshot evaluates a transaction that only reads.
func (v *Overlay) transactAtSnapshot(ctx context.Context, r *txn.Request) (err error) {
	tx := &txn.Transaction{Stamp: v.Timestamp()}
	tx.Read = func(reads ...txn.Read) (pages [][]byte, err error) {
		pages = make([][]byte, len(reads))
		for i := 0; i < len(reads) && err == nil; i++ {
			pages[i], err = whole(reads[i].Spec, func(spec storeapi.ReadSpec) ([]byte, error) {
				return v.read(ctx, &coordinator.ReadRequest{Level: v.s.Level, Table: reads[i].Table, Spec: spec})
			})
		}
		return pages, err
	}
	if tx.Pages, err = tx.Read(r.Reads...); err == nil {
		_, err = r.Evaluate(tx)
	}
	return err
}

// lockedRow ends a round that has come to a row which another session has locked.
type lockedRow struct{ lock func(locks.Policy) error }

func (lockedRow) Error() string { return "another session has locked a row" }

// transactDirectly runs a round once no transaction has its rows. It waits between rounds, and never inside one.
func (v *Overlay) transactDirectly(ctx context.Context, r *txn.Request) error {
	locking := *r
	locking.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
		read := tx.Read
		defer func() { tx.Read = read }()
		tx.Read = func(reads ...txn.Read) ([][]byte, error) {
			if err := lockInRound(func(p locks.Policy) error { return v.lockReads(reads, p) }); err != nil {
				return nil, err
			}
			return read(reads...)
		}
		return r.Evaluate(tx)
	}
	lock := func(p locks.Policy) error { return v.lockReads(r.Reads, p) }
	for {
		if err := lock(locks.Wait); err != nil {
			return err
		}
		err := v.Cluster.Transact(ctx, &locking)
		locked, again := errors.AsType[lockedRow](err)
		if !again {
			return err
		}
		lock = locked.lock
	}
}

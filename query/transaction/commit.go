package transaction

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// parallelReads is how many reads validate at a time.
var parallelReads = sizes.Vary("transaction.parallelReads", 16, 1)

// guardsPerTable is how many guards a table has. A writer joins one, and a scanner all: see DESIGN.md.
const guardsPerTable = 4

// maxParticipants leaves room for the guards of some tables in a large round.
const maxParticipants = message.MaxLargeParticipants - message.MaxParticipants

// voteBytes is an upper bound of what a round adds to the writes of a partition, beside its list of participants.
const voteBytes = 256

// round is the partitions that COMMIT has to include, and the room that they take. The Buffer's mutex guards it.
type round struct {
	pinned    []*partition // those that are written or have a pinned read, in the order of pinnedBy
	targets   int          // how many of them are in the statements' tables
	keyBytes  int          // of their keys
	fenced    []fence      // the locked rows that get a tombstone, in their order
	lockBytes int          // of those tombstones
}

// pin includes a partition before the write with a number. written is the size of the buffered writes.
func (r *round) pin(p *partition, number int64, written int) error {
	if p.pinnedBy != 0 {
		return nil
	}
	most, byPaxos := MaxBatchPartitions, p.table.Transactional()
	if byPaxos {
		most = maxParticipants
	}
	switch {
	case len(r.pinned) >= most:
		return overflow("write or validate at most %d partitions", most)
	case byPaxos && p.table.target && r.targets >= roundPartitionLimit:
		return overflow("write or validate at most %d partitions", roundPartitionLimit)
	case byPaxos && !r.fits(written, 1, len(p.key)):
		return tooManyBytes()
	}
	p.pinnedBy = number
	r.add(p)
	return nil
}

func (r *round) add(p *partition) {
	r.pinned, r.keyBytes = append(withRoom(r.pinned, 4), p), r.keyBytes+len(p.key)
	if p.isTarget = p.table.target; p.isTarget {
		r.targets++
	}
}

// fits reports whether the round can commit so many bytes, with some more partitions and bytes of their keys. Unless the
// round has a primary, each partition's vote lists the keys of all partitions.
func (r *round) fits(written, morePartitions, moreKeyBytes int) bool {
	partitions, keyBytes := len(r.pinned)+morePartitions, r.keyBytes+moreKeyBytes
	list := partitions*txn.ParticipantBytes + keyBytes
	lists := min(partitions*list, max(txn.MaxListBytes, 3*list))
	return written+keyBytes+partitions*voteBytes+lists <= MaxBytes-r.lockBytes
}

func tooManyBytes() error {
	return overflow("write at most %d bytes, counting all its partition keys once for each partition", MaxBytes)
}

// rollBackTo removes the locks after a savepoint. It removes the later partitions too, except under SERIALIZABLE.
func (r *round) rollBackTo(mark int64, serializable bool) {
	for _, f := range r.fenced[firstAfter(r.fenced, mark):] {
		delete(f.partition.locks, f.rowLock)
		r.lockBytes -= lockBytes + len(f.clustering)
	}
	r.fenced = cutAfter(r.fenced, mark)
	if serializable {
		return
	}
	first := firstAfter(r.pinned, mark)
	for _, p := range r.pinned[first:] {
		p.pinnedBy, r.keyBytes = 0, r.keyBytes-len(p.key)
		if p.isTarget {
			r.targets--
		}
	}
	r.pinned = slices.Delete(r.pinned, first, len(r.pinned))
}

// recount follows the removal of partitions, or of their pins.
func (r *round) recount(all iter.Seq[*partition]) {
	r.pinned, r.targets, r.keyBytes = nil, 0, 0
	for p := range all {
		if p.pinnedBy != 0 {
			r.add(p)
		}
	}
	slices.SortFunc(r.pinned, func(p, q *partition) int { return cmp.Compare(p.pinnedBy, q.pinnedBy) })
}

// outcome is what COMMIT has to do.
type outcome struct {
	now    int64 // seconds
	checks []check
	scans  []scan
	guards []txn.Read
	writes []coordinator.Write // of each partition, and then of its locks, with the timestamps of stampOf
}

// outcome REQUIRES: mu is held.
func (b *Buffer) outcome() (*outcome, error) {
	if err := b.checkSchema(); err != nil {
		return nil, err
	}
	tables, all := make([]*table, 0, 8), make([]*partition, 0, 16) // on the stack, if they suffice
	for _, t := range b.tables {
		t.Table, tables = b.Schema.draft.Load().Holding(t.Table), append(tables, t)
	}
	slices.SortFunc(tables, func(t, u *table) int { return cmp.Compare(t.Storage, u.Storage) })
	for _, t := range tables {
		for p := range t.partitions.all {
			all = append(all, p)
		}
	}
	o := &outcome{scans: b.reads.roundScans(), now: b.x.Cluster().Seconds()}
	o.writes = make([]coordinator.Write, 0, min(len(all), len(b.log)))
	for _, p := range all {
		m, err := p.merged(math.MaxInt64, allRows)
		if err != nil {
			return nil, err
		}
		if m.Header != nil || m.Rows != nil {
			o.writes = append(o.writes, coordinator.Write{Table: p.table.Table, Mutation: m})
		}
		if p.isWritten() {
			p.includedIn = o
		}
	}
	for i := range b.log {
		if w := &b.log[i]; w.partition.includedIn != o && (w.mutation.Header != nil || len(w.mutation.Rows) > 0) {
			return nil, leftBehind(w.partition.table)
		}
	}
	o.guards = b.guards(o)
	for _, p := range all {
		if _, exists := b.Schema.current(p.table.Storage); !exists || p.pinnedBy == 0 {
			continue
		}
		o.addChecks(p)
		if w, needed := b.lockWrite(p); needed {
			o.writes = append(o.writes, w)
		}
	}
	return o, nil
}

func (o *outcome) isBatch() bool { return len(o.writes) > 0 && !o.writes[0].Table.Transactional() }

// addChecks adds a partition's pinned reads.
func (o *outcome) addChecks(p *partition) {
	for r := range p.reads.all {
		o.checks = withRead(o.checks, p.table.Table, &r.keyRead, o.now)
	}
}

// guards returns the partitions without rows at which this transaction meets those that scan its tables, or write the
// tables that it scans. REQUIRES: mu is held.
func (b *Buffer) guards(o *outcome) (list []txn.Read) {
	joined := map[row.StorageID]bool{}
	join := func(t *table, number int) {
		key := txn.GuardKey(number)
		spec := storeapi.ReadSpec{Storage: t.Storage, Token: vnodes.PartitionToken(key), Key: key, Slices: union(nil)}
		list, joined[t.Storage] = append(list, txn.Read{Table: t.Table, Spec: spec}), true
	}
	for _, s := range o.scans {
		if t := b.tables[s.spec.Storage]; !joined[t.Storage] {
			for number := range guardsPerTable {
				join(t, number)
			}
		}
	}
	for _, w := range o.writes {
		if t := b.tables[w.Mutation.Storage]; b.serial && t.target && !joined[t.Storage] {
			join(t, int(uint64(w.Mutation.Token)%guardsPerTable))
		}
	}
	return list
}

// Commit validates the reads and applies the writes. Errors are *wire.Error. After a write timeout, all writes are
// applied or none. After any other error of transactional tables, none is. A large transaction only passes its layers to
// its draft, whose commit decides.
func (b *Buffer) Commit(ctx context.Context, level consistency.Level) error {
	if err := b.validateLocked(ctx); err != nil {
		return exec.WireError(err)
	}
	if b.forgetDroppedClaims(); b.Large() {
		if err := b.handOver(ctx); err != nil {
			return exec.WireError(err)
		}
	}
	b.mu.Lock()
	onlyReads := len(b.log)+len(b.large) == 0 && !b.validates && !b.unordered
	if onlyReads && !b.keyShared {
		b.mu.Unlock()
		return nil
	}
	o, err := b.outcome()
	b.mu.Unlock()
	if err == nil && onlyReads {
		o.keepOnlyKeys()
	}
	ctx = context.WithoutCancel(ctx) // the cluster's timeouts bound it, and the client has to learn the outcome
	switch {
	case err != nil:
	case o.isBatch():
		err = b.commitBatch(ctx, o, level)
	case len(o.writes)+len(o.checks)+len(o.guards) > 0:
		err = b.commitRound(ctx, o, level)
	}
	if err == nil {
		return nil
	}
	e := *exec.WireError(err)
	if IsConflict(&e) && !b.Large() && b.forgetDroppedClaims() {
		return b.Commit(ctx, level)
	}
	if IsConflict(&e) && o != nil && b.Locks != nil {
		for _, w := range o.writes {
			b.Locks.Service().NoteConflict(w.Mutation.Storage)
		}
	}
	if e.Code == wire.CodeWriteTimeout || e.Code == wire.CodeWriteFailure {
		e.Message += ". The transaction may or may not have committed"
		if !o.isBatch() {
			e.Message += ": to find out, read one of its rows by primary key in a SERIALIZABLE transaction"
		}
		e.State = unknownOutcome
	}
	return &e
}

// validateLocked fails if a row has changed since it was locked, of those for which the round has no room.
func (b *Buffer) validateLocked(ctx context.Context) error {
	b.mu.Lock()
	var groups []readGroup
	for _, g := range b.reads.groups {
		if g.when == beforeRound {
			groups = append(groups, g)
		}
	}
	b.mu.Unlock()
	for _, g := range groups {
		if _, exists := b.Schema.current(g.table.Storage); !exists {
			continue
		}
		err := b.validator.validateLog(ctx, g.table, g.log)
		if err == nil && g.whole != nil {
			err = b.validator.rescan(ctx, g.whole)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *outcome) stamped(stamp int64) ([]coordinator.Write, error) {
	writes := slices.Clone(o.writes)
	for i := range writes {
		var err error
		if writes[i].Mutation, err = exec.Restamp(&writes[i].Mutation, stamp); err != nil {
			return nil, err
		}
	}
	return writes, nil
}

func (b *Buffer) commitRound(ctx context.Context, o *outcome, level consistency.Level) error {
	// Scans are repeated inside a round, which keeps the writers at their guards out.
	r := &txn.Request{Level: level, ReadOnly: len(o.writes)+len(o.scans) == 0, Large: true}
	r.Draft = b.Schema.draft.Load().Reserver()
	// The children of one parent don't wait for each other's locks, but all write the partition of its references.
	sharesRow := func(k check) bool { return k.reads[0].need == shared }
	r.Shareable = !b.serial && len(o.scans)+len(o.guards) == 0 && b.Schema.draft.Load() == nil && slices.ContainsFunc(o.checks, sharesRow)
	if level.IsSerial() || o.guards != nil && level != consistency.All && level != consistency.EachQuorum {
		r.Level = consistency.Quorum // that of rescan
	}
	r.Reads, r.Writes = make([]txn.Read, 0, len(o.checks)+len(o.guards)), make([]txn.Partition, 0, len(o.writes))
	for _, k := range o.checks {
		r.Reads = append(r.Reads, txn.Read{Table: k.Table, Spec: k.spec()})
	}
	r.Reads = append(r.Reads, o.guards...)
	for _, w := range o.writes {
		r.Writes = append(r.Writes, txn.Partition{Table: w.Table, Token: w.Mutation.Token, Key: w.Mutation.Key})
	}
	if len(o.checks) > 0 {
		r.Stale = func(ctx context.Context) error {
			err := b.validator.validate(ctx, consistency.LocalQuorum, o.checks, nil)
			if IsConflict(err) {
				return err
			}
			return nil // the round decides
		}
	}
	r.Evaluate = func(tx *txn.Transaction) ([]coordinator.Write, error) {
		for i := range o.checks {
			if err := b.validator.holds(&o.checks[i], tx.Pages[i]); err != nil {
				return nil, err
			}
		}
		if err := b.validator.validateScans(ctx, o.scans); err != nil {
			return nil, err
		}
		if err := b.checkUnlocked(o); err != nil {
			return nil, err
		}
		if err := b.CheckSchema(); err != nil { // a unique index that is added later waits for this round
			return nil, err
		}
		return o.stamped(tx.Stamp)
	}
	return b.x.Cluster().Transact(ctx, r)
}

// checkUnlocked fails if a SERIALIZABLE transaction has read a table that a large one is writing. No round orders the two.
func (b *Buffer) checkUnlocked(o *outcome) error {
	catalog := b.x.Cluster().Catalog()
	if !b.serial || catalog == catalog.Public() {
		return nil
	}
	reads := slices.Clone(o.guards)
	for _, k := range o.checks {
		reads = append(reads, txn.Read{Table: k.Table})
	}
	for _, r := range reads {
		if holder := catalog.LockOf(r.Table.Storage); holder != "" && holder != r.Table.Holder {
			return conflict("another transaction has locked table %s", r.Table.FullName())
		}
	}
	return nil
}

// commitBatch writes plain tables: by a lightweight transaction if the writes depend on reads, and otherwise by a logged
// batch. CheckAtomic has refused the statements that would make both impossible.
func (b *Buffer) commitBatch(ctx context.Context, o *outcome, level consistency.Level) error {
	if len(o.scans) > 0 || slices.ContainsFunc(o.checks, func(k check) bool { return k.Table.Transactional() }) {
		return errLockedAndPlain(o.writes[0].Table)
	}
	if len(o.checks) > 0 {
		k, m := &o.checks[0], &o.writes[0].Mutation
		if len(o.writes)+len(o.checks) > 2 || k.Table.Storage != m.Storage || string(k.key) != string(m.Key) {
			return errReadAndWritten(k.Table)
		}
		return b.commitPartition(ctx, k, m, level)
	}
	if err := b.ahead.awaitClock(ctx, b.x.Cluster()); err != nil {
		return err
	}
	writes, err := o.stamped(b.x.Cluster().Timestamp())
	if err != nil {
		return err
	}
	r := &coordinator.WriteRequest{Level: level, Kind: coordinator.WriteBatch, Writes: writes}
	return coordinator.WriteAndWait(ctx, b.x.Cluster().Write, r)
}

var errNeedsOwnRound = errors.New("the commit cannot share a round")

func (b *Buffer) commitPartition(ctx context.Context, k *check, m *row.Mutation, level consistency.Level) error {
	r := &txn.ConditionalRequest{Serial: consistency.Serial, Level: level, Table: k.Table, Spec: k.spec(), Plain: true}
	r.Decide = func(page []byte, stamp int64) (*row.Mutation, error) {
		c, err := b.validator.contentsOf(k.Table.Storage, page, nil, b.validator.began, k.Table.NextColumn)
		switch {
		case err != nil:
		case c.stop != nil && !r.Alone: // a reread would miss the writes of the round's earlier members
			err = errNeedsOwnRound
		case c.stop != nil: // too large for the round's own read
			err = b.validator.reread(ctx, k, consistency.Quorum)
		default:
			err = b.validator.holds(k, page)
		}
		if err != nil {
			return nil, err
		}
		stamped, err := exec.Restamp(m, stamp)
		return &stamped, err
	}
	if err := b.x.Cluster().Conditional(ctx, r); !errors.Is(err, errNeedsOwnRound) {
		return err
	}
	alone := *r // the leader of the shared round may still refer to the first request
	alone.Alone, r = true, &alone
	return b.x.Cluster().Conditional(ctx, r)
}

// Verify fails if a read no longer holds that a SERIALIZABLE transaction has made, or one whose writes may have missed a
// row. A violated constraint is then a conflict.
func (b *Buffer) Verify(ctx context.Context) error {
	b.mu.Lock()
	level := consistency.Quorum
	if b.unordered {
		level = consistency.Serial
	} else if !b.serial {
		b.mu.Unlock()
		return nil
	}
	o, err := b.outcome()
	b.mu.Unlock()
	if err == nil {
		err = b.validator.validate(ctx, level, o.checks, o.scans)
	}
	if err != nil {
		return exec.WireError(err)
	}
	return nil
}

func inParallel[T any](items []T, do func(*T) error) error {
	safely := func(i int) (err error) {
		defer budget.Recover(&err, "validating a transaction's reads")
		return do(&items[i])
	}
	if len(items) == 1 {
		return safely(0)
	}
	var group errgroup.Group
	group.SetLimit(parallelReads)
	for i := range items {
		group.Go(func() error { return safely(i) })
	}
	return group.Wait()
}

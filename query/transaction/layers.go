package transaction

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A transaction that outgrows one round is large. It empties its buffer into layers, which are hidden tables of its
// draft. sharing.go decides whether it also locks its tables, and then needs no row locks and nothing to validate there.

var (
	// A large transaction empties its buffer at so many bytes or rows.
	flushBytes = sizes.Vary("transaction.flushBytes", 2<<20, 256)
	flushRows  = sizes.Vary("transaction.flushRows", 4096, 2)
	// surveyRows is the size of a page of the survey, and surveyPace how many rows it reads for each that is looked up.
	surveyRows = sizes.Vary("transaction.surveyRows", 4096, 2)
	surveyPace = sizes.Vary("transaction.surveyPace", 8, 1)
)

// flushCost is the estimated CPU time of preparing a partition or a row for its layer.
const flushCost = time.Microsecond

// maxLayers is how many layers a table gets for savepoints and cursors. Each costs a schema change and a read.
const maxLayers = 16

// layered is what a large transaction keeps of a table.
type layered struct {
	layers  []*layer
	written rowFilter // of the layers
	ranges  bool      // the transaction has deleted a range of rows, which no row lock keeps others out of
	owned   bool      // sharing.shares has found that it is not

	// The survey of an owned table's stored rows spares a load the read of each new row.
	stored              rowFilter
	next                *row.Position
	credit              int // rows that it may read
	surveying, surveyed bool
}

// layer has the writes from one number to another. A later layer hides an earlier one.
type layer struct {
	*schema.Table
	first, last int64
	stamp       int64 // of its newest rows
}

// Large reports whether the transaction has outgrown one round.
func (b *Buffer) Large() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.large != nil
}

func (b *Buffer) isTarget(t *schema.Table) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tables[t.Storage] != nil && b.tables[t.Storage].target
}

func (b *Buffer) hasLayers(t *schema.Table) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tables[t.Storage] != nil && len(b.tables[t.Storage].layers) > 0
}

// mayGrow reports whether the transaction can become large.
func (v *Overlay) mayGrow() bool {
	transactional := v.s.checksDeferred || len(v.s.Writes) > 0 && v.s.Writes[0].Transactional()
	return transactional && !v.Direct() && !v.s.KeepsSize
}

// unlisted returns those of some tables that a large transaction neither shares nor owns. REQUIRES: mu is held.
func (b *Buffer) unlisted(tables []*schema.Table) (list []*schema.Table) {
	for _, t := range tables {
		same := func(other *schema.Table) bool { return other.Storage == t.Storage }
		if !slices.ContainsFunc(b.large, same) && !slices.ContainsFunc(list, same) {
			list = append(list, t)
		}
	}
	return list
}

// needsGrowth reports whether a large transaction has to call grow before it writes to some tables.
func (b *Buffer) needsGrowth(tables []*schema.Table) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.large != nil && (b.isFull() || b.unlisted(tables) != nil || b.sharing.isDue())
}

func (ws *writeSet) isFull() bool {
	return ws.bytes >= flushBytes || len(ws.log) >= flushRows || ws.rows >= flushRows
}

// grow makes the transaction large unless it is, enlists the statement's tables, and empties a full buffer.
func (v *Overlay) grow(ctx context.Context) error { return v.growFor(ctx, 0) }

// growFor is grow before a known number of rows.
func (v *Overlay) growFor(ctx context.Context, rows int) error {
	b := v.b
	b.gate.Lock()
	defer b.gate.Unlock()
	b.mu.Lock()
	tables := slices.Clone(v.s.Writes)
	for _, id := range slices.Sorted(maps.Keys(b.tables)) {
		if t := b.tables[id]; t.target && (t.pending() || b.hasPendingReferences(t)) {
			tables = append(tables, t.Table)
		}
	}
	tables, full := b.unlisted(tables), b.isFull()
	b.mu.Unlock()
	if err := v.enlist(tables, rows); err != nil || !full {
		return err
	}
	if len(b.sharing.shared) > 0 {
		b.Locks.MergeRows(v.waits)
	}
	return b.flush(ctx)
}

// outcomeBytes is an upper bound of the row that commits a prepared draft.
const outcomeBytes = 1 << 10

// MakeRoomForOutcome makes the transaction large if its round has no room for the row that commits a prepared draft. A
// large transaction needs no such row. written is one of its tables.
func (b *Buffer) MakeRoomForOutcome(ctx context.Context, written *schema.Table) error {
	b.mu.Lock()
	fits := b.round.targets < MaxRoundPartitions && len(b.round.pinned) < maxParticipants && b.rows < MaxRoundRows &&
		b.reads.pageBytes+outcomeBytes <= MaxBytes && b.round.fits(b.bytes+outcomeBytes, 1, 4)
	b.mu.Unlock()
	if fits || b.Large() || !written.Transactional() {
		return nil
	}
	return (&Overlay{Cluster: b.x.Cluster(), b: b, waits: ctx}).grow(ctx)
}

// lockTables waits for the other writers of some tables, and keeps out further ones. It then validates the transaction's
// reads of them for the last time.
func (v *Overlay) lockTables(tables []*schema.Table) error {
	b, d := v.b, v.b.Draft()
	slices.SortFunc(tables, func(a, b *schema.Table) int { return cmp.Compare(a.Storage, b.Storage) })
	for _, t := range tables {
		if err := d.LockStored(v.waits, t); err != nil {
			return err
		}
	}
	b.mu.Lock()
	o, err := b.outcome()
	b.mu.Unlock()
	if err != nil {
		return err
	}
	checks := slices.DeleteFunc(o.checks, func(k check) bool { return !b.Schema.IsPrivate(k.Table) })
	if err := b.validator.validate(v.waits, consistency.Quorum, checks, nil); err != nil {
		return err
	}
	if err := b.sharing.own(v.waits, tables); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, k := range checks {
		if p := b.find(k.Table.Storage, k.treeKey); p != nil {
			p.pinnedBy, p.locks = 0, nil
		}
	}
	b.reads.unpin(0, func(r *pinnedRead) bool { return r.partition.pinnedBy == 0 })
	b.round.recount(b.partitions)
	return nil
}

// run is writes to one table that go into one layer.
type run struct {
	table       *table
	first, last int64
	joins       bool // the table's last layer
	partitions  []*partition
}

// runs divides the buffered writes at the marks, as far as maxLayers allows. REQUIRES: mu is held.
func (ws *writeSet) runs() (list []*run) {
	marks := ws.marks
	if len(marks) > maxLayers/2 { // the oldest and the newest are most likely to be used
		marks = slices.Concat(marks[:maxLayers/4], marks[len(marks)-maxLayers/4:])
	}
	open, added := map[*table]*run{}, map[*table]int{}
	for _, w := range ws.log {
		t, before := w.partition.table, int64(0)
		r := open[t]
		if r != nil {
			before = r.last
		} else if len(t.layers) > 0 {
			before = t.layers[len(t.layers)-1].last
		}
		marked := slices.ContainsFunc(marks, func(m int64) bool { return before < m && m < w.number })
		if parted := before == 0 || marked && len(t.layers)+added[t] < maxLayers; parted || r == nil {
			r = &run{table: t, first: w.number, joins: !parted}
			if open[t], list = r, append(list, r); parted {
				added[t]++
			}
		}
		if r.last = w.number; w.partition.run != r {
			w.partition.run, r.partitions = r, append(r.partitions, w.partition)
		}
	}
	return list
}

// flush moves the buffered writes into layers. After a failure the transaction can only roll back, because the layers may
// have a part of them. REQUIRES: the gate is held exclusively, or no statement runs.
func (b *Buffer) flush(ctx context.Context) error {
	b.forgetDroppedClaims()
	b.mu.Lock()
	err := cmp.Or(b.failedFlush, b.checkSchema())
	for _, t := range slices.Collect(maps.Values(b.tables)) {
		if err == nil {
			err = b.makeRoom(ctx, t)
		}
	}
	runs := b.runs()
	b.mu.Unlock()
	for i := 0; i < len(runs) && err == nil; i++ {
		err = b.flushRun(ctx, runs[i])
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		err = b.checkFlushed()
	}
	if err != nil {
		b.failedFlush = rolledBack(err)
		return b.failedFlush
	}
	for _, t := range b.tables {
		b.memory.Release(t.dropFlushed())
	}
	for _, w := range b.log {
		p := w.partition
		p.headers, p.rows, p.run, p.table.writes = nil, tree[ownRow]{}, nil, 0
		b.dropIndexes(p.table)
		b.memory.Release(cost(&w.mutation))
	}
	b.log, b.bytes, b.rows = b.log[:0], 0, 0
	b.round.recount(b.partitions)
	return nil
}

// dropFlushed forgets the partitions of the present flush that have no reads, and returns their memory.
func (t *table) dropFlushed() (bytes int64) {
	keys := make([]treeKey, 0, t.writes)
	for p := range t.partitions.all {
		if p.run != nil && p.reads.len() == 0 {
			keys, bytes = append(keys, p.treeKey), bytes+int64(entryBytes+2*len(p.key))
		}
	}
	t.partitions.removeAll(keys)
	return bytes
}

// checkFlushed fails unless the layers reach up to every buffered write. REQUIRES: mu is held.
func (ws *writeSet) checkFlushed() error {
	for i := range ws.log {
		w := &ws.log[i]
		if t := ws.tables[w.mutation.Storage]; t == nil || len(t.layers) == 0 || t.layers[len(t.layers)-1].last < w.number {
			return leftBehind(w.partition.table)
		}
	}
	return nil
}

// makeRoom merges a table's last two layers if a savepoint requires one too many, and the savepoint between them is released.
// REQUIRES: mu is held. It is released meanwhile.
func (b *Buffer) makeRoom(ctx context.Context, t *table) error {
	n := len(t.layers)
	if n < maxLayers || t.writes == 0 {
		return nil
	}
	into, from := *t.layers[n-2], t.layers[n-1]
	if next, _ := slices.BinarySearch(b.marks, into.last); next == len(b.marks) || b.marks[next] < from.last {
		return nil
	}
	into.last, into.stamp = from.last, max(into.stamp, from.stamp)+2
	b.mu.Unlock()
	err := b.Schema.draft.Load().MergeLayer(ctx, from.Table, into.Table, into.stamp)
	b.mu.Lock()
	t.layers = append(slices.Clone(t.layers[:n-2]), &into)
	return err
}

// rolledBack keeps a timeout of a write to a layer from saying that the outcome is unknown.
func rolledBack(err error) error {
	if e := exec.WireError(err); e.Code == wire.CodeWriteTimeout || e.Code == wire.CodeWriteFailure {
		return wire.Errorf(wire.CodeInvalid, "the transaction's rows could not be staged (%s). Nothing was written; "+
			"run the transaction again", e.Message).WithState(serializationFailure)
	}
	return err
}

func (b *Buffer) flushRun(ctx context.Context, r *run) error {
	t, into := r.table, &layer{first: r.first}
	if r.joins {
		into = t.layers[len(t.layers)-1]
	} else {
		var err error
		if into.Table, err = b.Schema.draft.Load().NewLayer(ctx, t.Table); err != nil {
			return err
		}
	}
	into.stamp = max(into.stamp+2, b.x.Cluster().Timestamp())
	writes := make([]coordinator.Write, len(r.partitions))
	var work sched.Estimate
	for i, p := range r.partitions {
		work.Add(ctx, time.Duration(1+p.rows.len())*flushCost)
		m, err := p.merged(r.last, allRows)
		if err == nil {
			m, err = exec.Restamp(&m, into.stamp)
		}
		if err != nil {
			return err
		}
		m.Storage = into.Storage
		writes[i] = coordinator.Write{Table: into.Table, Mutation: m}
	}
	if err := b.Schema.draft.Load().WriteLayer(ctx, writes); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if into.last = r.last; !r.joins {
		t.layers = append(t.layers, into)
	}
	grown := 0
	for i := range writes {
		grown += t.written.add(&writes[i].Mutation)
		if t.target && b.sharing.shares(t) {
			b.sharing.rows += max(1, len(writes[i].Mutation.Rows))
		}
	}
	return b.Charge(grown)
}

// dropLayers discards the layers after a savepoint. REQUIRES: mu is held.
func (ws *writeSet) dropLayers(mark int64) {
	for _, t := range ws.tables {
		t.layers = slices.DeleteFunc(slices.Clone(t.layers), func(l *layer) bool { return l.first > mark })
	}
}

// PrepareCommit does the long part of a large transaction's commit. It precedes the last checks of its locks and reads,
// which fix its place among other transactions. Errors are *wire.Error.
func (b *Buffer) PrepareCommit(ctx context.Context) error {
	if !b.Large() {
		return nil
	}
	err := b.ahead.awaitClock(ctx, b.x.Cluster())
	if err == nil {
		err = b.flush(ctx)
	}
	if err != nil {
		return exec.WireError(err)
	}
	var owned []schema.Layer
	shared := b.sharing.logging()
	b.mu.Lock()
	for _, id := range slices.Sorted(maps.Keys(b.tables)) {
		if t := b.tables[id]; !slices.Contains(shared, t) {
			owned = append(owned, t.committedLayers(0)...)
		}
	}
	b.mu.Unlock()
	if b.Schema.draft.Load().PrepareLayers(ctx, owned); ctx.Err() != nil {
		return exec.WireError(context.Cause(ctx))
	}
	return nil
}

// committedLayers returns a table's layers as its draft commits them. REQUIRES: mu is held.
func (t *table) committedLayers(epoch uint64) (list []schema.Layer) {
	for i, l := range t.layers {
		list = append(list, schema.Layer{From: l.Storage, To: t.Storage, Epoch: epoch, Stamp: int64(2 * (i + 1))})
	}
	return list
}

// handOver empties the buffer, validates the reads of shared tables, and gives the layers to the draft.
func (b *Buffer) handOver(ctx context.Context) error {
	if err := b.ahead.awaitClock(ctx, b.x.Cluster()); err != nil {
		return err
	}
	if err := b.flush(ctx); err != nil {
		return err
	}
	if err := b.sharing.reserve(ctx); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var list []schema.Layer
	for _, id := range slices.Sorted(maps.Keys(b.tables)) {
		stored, exists := b.x.Cluster().Catalog().TableByStorage(id)
		_, kept := b.Schema.catalog().TableByStorage(id)
		if t := b.tables[id]; exists && kept {
			list = append(list, t.committedLayers(stored.Epoch)...)
		} else if len(t.layers) > 0 { // ForgetDropped has removed the tables that the transaction itself drops
			return cmp.Or(b.checkSchema(), leftBehind(t))
		}
	}
	if err := b.Schema.draft.Load().CommitLayers(list); err != nil {
		return err
	}
	return b.checkSchema() // last, so that the epochs are not newer than what it checks
}

var errLayersGone = wire.Errorf(wire.CodeInvalid, "the cursor cannot go on, because its transaction has written too many "+
	"rows to keep them apart: declare it again").WithState(sqlstate.NotInPrerequisiteState)

// layersFor returns the layers with the writes up to a number that a read may meet.
func (b *Buffer) layersFor(spec *storeapi.ReadSpec, number int64) (list []*layer, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.tables[spec.Storage]
	if t == nil || !t.written.mayMeet(spec) {
		return nil, nil
	}
	for _, l := range t.layers {
		if l.first <= number && (b.closed || number < l.last) {
			return nil, errLayersGone
		} else if l.first <= number {
			list = append(list, l)
		}
	}
	return list, nil
}

// withLayers lays the layers up to a number over a page.
func (v *Overlay) withLayers(ctx context.Context, r *coordinator.ReadRequest, page []byte, number int64) ([]byte, error) {
	layers, err := v.b.layersFor(&r.Spec, number)
	for i := 0; i < len(layers) && err == nil; i++ {
		read := &coordinator.ReadRequest{Level: consistency.Quorum, Table: layers[i].Table, Spec: r.Spec}
		read.Spec.Storage, read.Spec.Among = layers[i].Storage, nil
		var own []byte
		if own, err = v.b.validator.fetch(ctx, read); err != nil {
			break
		}
		writes, stop, failed := row.PageMutations(r.Spec.Storage, own)
		for j := 0; j < len(writes) && r.Spec.Reverse; j++ {
			slices.Reverse(writes[j].Rows)
		}
		if err = failed; err == nil {
			page, err = overlay(&r.Spec, [][]byte{page}, writes, stop, v.begun)
		}
	}
	return page, err
}

// isAbsent reports whether a large transaction knows that a read finds nothing, not even its own writes.
func (b *Buffer) isAbsent(ctx context.Context, r *txn.Read) (bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.large == nil {
		return false, nil
	}
	t := b.tableOf(r.Table)
	if b.sharing.shares(t) { // A survey would miss the rows that others insert after it.
		return false, nil
	}
	if l := b.Schema.catalog().Link(t.Storage); l != nil && l.Building { // Entries arrive despite any lock.
		return false, nil
	}
	t.credit += surveyPace
	for !t.surveyed && !t.surveying && t.credit > -surveyRows {
		if err := b.survey(ctx, t); err != nil {
			return false, err
		}
	}
	if p := t.partitions.get(treeKeyOf(&r.Spec)); p != nil {
		if own, err := p.merged(math.MaxInt64, windowOf(&r.Spec, p.key, nil)); err != nil || own.Header != nil || own.Rows != nil {
			return false, err
		}
	}
	return t.surveyed && !t.stored.mayMeet(&r.Spec) && !t.written.mayMeet(&r.Spec), nil
}

// survey reads the next page of a table's stored rows. REQUIRES: mu is held. It is released meanwhile.
func (b *Buffer) survey(ctx context.Context, t *table) error {
	r := &coordinator.ReadRequest{Level: consistency.Quorum, Table: t.Table, Spec: scanOfAll(t.Table, 0).spec}
	r.Spec.After, r.Spec.RowLimit, r.Spec.Now = t.next, surveyRows, b.x.Cluster().Seconds()
	t.surveying = true
	b.mu.Unlock()
	page, err := b.validator.fetch(ctx, r)
	b.mu.Lock()
	if t.surveying = false; err != nil {
		return err
	}
	found, stop, err := row.PageMutations(t.Storage, page)
	if err != nil {
		return err
	}
	grown := 0
	for i := range found {
		grown += t.stored.add(&found[i])
		t.credit -= len(found[i].Rows)
	}
	t.next, t.surveyed, t.credit = stop.Clone(), stop == nil, t.credit-surveyPace
	return b.Charge(grown)
}

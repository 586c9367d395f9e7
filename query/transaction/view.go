package transaction

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// Statement is what a transaction has to know of a statement before it runs.
type Statement struct {
	Writes       []*schema.Table
	Level        consistency.Level
	Block        bool // it is between BEGIN and COMMIT
	Alone        bool // it is the whole transaction
	Repeated     bool // the client has its result from an earlier attempt
	Serializable bool
	Locks        bool // it has FOR UPDATE or FOR SHARE
}

// cluster is what a node's exec.Cluster has beside that interface.
type cluster interface {
	exec.Cluster
	Conditional(ctx context.Context, r *txn.ConditionalRequest) error
	Transact(ctx context.Context, r *txn.Request) error
	AwaitOpenWrites(ctx context.Context, tables []row.StorageID) error
	ProtocolVersion() byte
}

// View is the cluster as one statement sees it. Its queries see the writes of earlier statements. A write that reads
// its row first also sees those of its own statement.
type View struct {
	cluster
	b        *Buffer
	s        Statement
	snapshot int64       // the number of the last write before it
	begun    int64       // the timestamp that earlier writes seem to have
	direct   atomic.Bool // its writes go past the buffer
	finder   *finder     // nil unless its consistency level may miss a write
}

var _ exec.Buffered = (*View)(nil)

// View begins a statement, or refuses it.
func (b *Buffer) View(s Statement) (*View, error) {
	c, ok := b.x.Cluster().(cluster)
	if !ok {
		return nil, unsupported("this node cannot run transactions")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	v := &View{cluster: c, b: b, s: s, snapshot: b.last, begun: c.Timestamp()}
	if mayMiss(b.catalog(), &s) {
		v.finder = &finder{turn: make(chan struct{}, 1)}
	}
	if s.Block && !b.block { // what the statements before BEGIN have given up does not hold for the block
		b.block, b.spilled = true, false
	}
	b.refused.Store(false)
	direct := len(s.Writes) > 0
	for _, t := range s.Writes {
		if direct = direct && b.writesDirectly(t, &s); direct {
			continue
		}
		if err := b.admit(t, &s); err != nil {
			b.refused.Store(true)
			return nil, err
		}
	}
	if v.direct.Store(direct); direct && b.spilled {
		b.noteUnbuffered(s.Writes...)
	}
	b.unbuffered = b.unbuffered || direct
	b.serial = b.serial || s.Serializable
	b.validates = b.validates || v.strict()
	return v, nil
}

// writesDirectly REQUIRES: mu is held.
func (b *Buffer) writesDirectly(t *schema.Table, s *Statement) bool {
	if s.Block {
		return b.spilled && b.fresh[t.Storage]
	}
	return b.spilled || !t.Transactional() && !s.Serializable
}

// admit checks that a table's writes can be committed with the others. REQUIRES: mu is held.
func (b *Buffer) admit(t *schema.Table, s *Statement) error {
	if t.IsCounter() {
		return unsupported("counter table %s.%s cannot be written in a transaction: write it outside BEGIN … COMMIT", t.Keyspace, t.Name)
	}
	if s.Serializable { // other writes go on while a table is becoming transactional
		if err := checkTransactional(t); err != nil {
			return err
		}
	}
	other := s.Writes[0]
	if len(b.log) > 0 {
		other = b.log[0].partition.table.Table
	}
	if other.Transactional() != t.Transactional() {
		return unsupported("one transaction cannot write both %s.%s and %s.%s, because only one of them is transactional: "+
			"use two transactions, or set transactional_mode on both", other.Keyspace, other.Name, t.Keyspace, t.Name)
	}
	known := b.tableOf(t)
	if known.writes == 0 {
		known.Table = t
	}
	known.target = true
	return nil
}

func checkTransactional(t *schema.Table) error {
	if err := exec.CheckTransactional(t); err != nil {
		return unsupported("%s", exec.WireError(err).Message)
	}
	return nil
}

// strict reports whether all that the statement reads must be validated.
func (v *View) strict() bool { return v.s.Serializable || v.s.Locks }

// Private implements exec.Buffered.
func (v *View) Private(t *schema.Table) bool { return v.tracks(t) || v.finds(t) }

// tracks reports whether all reads of a table are validated, or merged with buffered writes.
func (v *View) tracks(t *schema.Table) bool {
	if t.Base != nil {
		t = t.Base
	}
	return v.strict() || v.b.PendingIn(t)
}

// Direct implements exec.Buffered.
func (v *View) Direct() bool { return v.direct.Load() }

// Expect implements exec.Buffered. A single row is atomic without a buffer, and shares rounds with other clients.
func (v *View) Expect(rows int) {
	if rows == 1 && v.s.Alone && !v.strict() && v.mayGoDirect() {
		v.b.setUnordered(false)
		v.direct.Store(true)
	}
}

// Read implements exec.Cluster. It returns after done.
func (v *View) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	how := shown
	switch {
	case v.strict() && v.s.Writes != nil:
		how = strictlyUsed
	case v.strict():
		how = strict
	case v.s.Writes != nil:
		how = used
	}
	done(v.read(ctx, r, v.snapshot, how))
}

// read returns a page with the writes up to a number.
func (v *View) read(ctx context.Context, asked *coordinator.ReadRequest, number int64, how need) ([]byte, error) {
	t := asked.Table
	if t.AsOf != 0 { // the past does not change
		return v.b.fetch(ctx, asked)
	}
	if err := v.checkRead(asked); err != nil {
		return nil, err
	}
	if !how.pins() && !v.Private(t) && (asked.Spec.Key == nil || !t.Transactional()) {
		return v.b.fetch(ctx, asked)
	}
	r := &coordinator.ReadRequest{Level: asked.Level, Table: t, Spec: asked.Spec, Trace: asked.Trace, Statement: asked.Statement}
	// These let a replica leave out rows or cells that the buffered writes may need.
	r.Spec.NoRows, r.Spec.Count, r.Spec.Columns, r.Spec.PartitionRows, r.Spec.Also = false, false, nil, 0, nil
	if r.Spec.Key != nil {
		r.Spec.Match, r.Spec.Between = nil, nil
	}
	if v.strict() && !r.Level.IsSerial() {
		r.Level = consistency.Quorum
	}
	page, err := v.find(ctx, r, how)
	if err != nil {
		return nil, err
	}
	return v.withOwn(ctx, r, page, number, how)
}

// find is stored for the reads of a statement itself.
func (v *View) find(ctx context.Context, r *coordinator.ReadRequest, how need) ([]byte, error) {
	if v.finds(r.Table) {
		if page, err := v.findNearby(ctx, r); page != nil || err != nil {
			return page, err
		}
		if err := v.order(ctx, r); err != nil {
			return nil, err
		}
	}
	return v.stored(ctx, r, how)
}

func (v *View) checkRead(r *coordinator.ReadRequest) error {
	t := r.Table
	if (t.Base != nil || r.Spec.Nearest != nil) && v.tracks(t) {
		return unsupported("a materialized view or a vector search of %s.%s cannot be used under SERIALIZABLE or FOR UPDATE, "+
			"or after the transaction has written the table", t.Keyspace, t.Name)
	}
	if v.strict() {
		return checkTransactional(t)
	}
	return nil
}

// stored reads a page from the cluster, and remembers it.
func (v *View) stored(ctx context.Context, r *coordinator.ReadRequest, how need) ([]byte, error) {
	page, err := v.b.fetch(ctx, r)
	switch {
	case err != nil:
	case r.Spec.Key == nil && how.pins():
		err = v.b.noteScan(r.Table, &r.Spec, page)
	case r.Spec.Key != nil && (how.pins() || r.Table.Transactional()):
		err = v.b.noteRead(r.Table, &r.Spec, page, how)
	}
	return page, err
}

// withOwn lays the writes up to a number over a page.
func (v *View) withOwn(ctx context.Context, r *coordinator.ReadRequest, page []byte, number int64, how need) ([]byte, error) {
	own, err := v.b.own(&r.Spec, number)
	if err != nil || own == nil {
		return page, err
	}
	pages := [][]byte{page}
	if r.Spec.Match != nil { // the index does not lead to rows that match only with the buffered writes
		var rest [][]byte
		for i := range own {
			part, err := v.beneath(ctx, r, &own[i], how)
			if err != nil {
				return nil, err
			}
			rest = append(rest, part)
		}
		all, err := row.Concat(rest)
		if err != nil {
			return nil, err
		}
		pages = append(pages, all)
	}
	return overlay(&r.Spec, pages, own, v.begun)
}

// beneath reads the stored rows that a mutation writes.
func (v *View) beneath(ctx context.Context, r *coordinator.ReadRequest, m *row.Mutation, how need) ([]byte, error) {
	var rows window
	for _, e := range m.Rows {
		rows = append(rows, storage.Slice{Start: e.Clustering, End: successor(e.Clustering)})
	}
	if m.Header != nil && len(r.Table.Statics) > 0 || len(rows) > limits.Items {
		rows = windowOf(&r.Spec, m.Key, nil)
	}
	spec := storage.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Slices: union(rows), Reverse: r.Spec.Reverse, Now: r.Spec.Now}
	return whole(spec, func(spec *storage.ReadSpec) ([]byte, error) {
		return v.stored(ctx, &coordinator.ReadRequest{Level: r.Level, Table: r.Table, Spec: *spec}, max(how, used))
	})
}

// current reads what a write depends on.
func (v *View) current(ctx context.Context, t *schema.Table, spec storage.ReadSpec) (page []byte, stamp int64, err error) {
	level := v.levelOfRows()
	if spec.RowLimit > 0 && v.b.PendingIn(t) { // the first stored rows may be deleted
		spec.RowLimit = 0
	}
	page, err = whole(spec, func(spec *storage.ReadSpec) ([]byte, error) {
		r := &coordinator.ReadRequest{Level: level, Table: t, Spec: *spec}
		page, err := v.stored(ctx, r, changed)
		if err != nil {
			return nil, err
		}
		return v.withOwn(ctx, r, page, math.MaxInt64, changed)
	})
	if err != nil {
		return nil, 0, err
	}
	latest, err := row.LatestOf(page)
	return page, max(v.Timestamp(), latest+1), err
}

// write runs a request on the buffer or, once the statement writes directly, on the cluster.
func (v *View) write(ctx context.Context, exclusive bool, buffered, direct func() error) error {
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
	done, err := try()
	if isOverflow(err) && v.maySpill() {
		done, err = false, v.spill(ctx)
	} else if isOverflow(err) {
		v.b.refused.Store(true)
	}
	if done || err != nil {
		return err
	}
	return direct()
}

// maySpill reports whether the statement may give up being atomic. In a block, that requires that the transaction has
// written only tables that it has created or truncated, where no row is lost.
func (v *View) maySpill() bool {
	if v.strict() || v.s.Repeated {
		return false
	}
	if !v.s.Block {
		return true
	}
	b := v.b
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, t := range b.tables {
		if t.target && t.writes > 0 && !b.fresh[id] && !b.isDropped(id) {
			return false
		}
	}
	for _, t := range v.s.Writes {
		if !b.fresh[t.Storage] {
			return false
		}
	}
	return !b.validates
}

// spill commits what is buffered. The rest of the statement then writes directly.
func (v *View) spill(ctx context.Context) error {
	b := v.b
	b.gate.Lock()
	defer b.gate.Unlock()
	if b.failedSpill != nil || v.Direct() {
		return b.failedSpill
	}
	b.forgetSaved()
	if b.failedSpill = b.Commit(ctx, v.s.Level); b.failedSpill != nil {
		return b.failedSpill
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range b.tables {
		if t.writes > 0 {
			b.noteUnbuffered(t.Table)
		}
	}
	b.noteUnbuffered(v.s.Writes...)
	b.reset()
	b.spilled, b.unbuffered = true, true
	v.direct.Store(true)
	return nil
}

// Write implements exec.Cluster. It returns after done.
func (v *View) Write(ctx context.Context, r *coordinator.WriteRequest, done func(error)) {
	done(v.write(ctx, false, func() error { return v.b.add(r.Writes) }, func() error { return v.b.send(ctx, r) }))
}

// send writes to the cluster.
func (b *Buffer) send(ctx context.Context, r *coordinator.WriteRequest) error {
	done := make(chan error, 1)
	b.x.Cluster().Write(ctx, r, func(err error) { done <- err })
	return <-done
}

// add buffers the writes that a round would have made.
func (v *View) add(ctx context.Context, writes []coordinator.Write) error {
	for i := range writes {
		if err := v.readDeleted(ctx, &writes[i]); err != nil {
			return err
		}
	}
	return v.b.add(writes)
}

// Conditional reads a row, decides, and buffers the write. COMMIT validates the read.
func (v *View) Conditional(ctx context.Context, r *txn.ConditionalRequest) error {
	return v.write(ctx, len(r.Table.Statics) > 0, func() error {
		page, stamp, err := v.current(ctx, r.Table, r.Spec)
		if err != nil {
			return err
		}
		m, err := r.Decide(page, stamp)
		if err != nil || m == nil {
			return err
		}
		return v.add(ctx, []coordinator.Write{{Table: r.Table, Mutation: *m}})
	}, func() error { return v.cluster.Conditional(ctx, r) })
}

// Transact is Conditional for several partitions, such as a row and the claims of its unique values.
func (v *View) Transact(ctx context.Context, r *txn.Request) error {
	if v.s.Writes == nil && !v.strict() && !v.b.Pending() { // CQL's read-only transaction, which COMMIT might not validate
		return v.cluster.Transact(ctx, r)
	}
	return v.write(ctx, true, func() error {
		tx := &txn.Transaction{Stamp: v.Timestamp()}
		tx.Read = func(reads ...txn.Read) (pages [][]byte, err error) {
			for _, read := range reads {
				page, stamp, err := v.current(ctx, read.Table, read.Spec)
				if err != nil {
					return nil, err
				}
				pages, tx.Stamp = append(pages, page), max(tx.Stamp, stamp)
			}
			return pages, nil
		}
		var err error
		if tx.Pages, err = tx.Read(r.Reads...); err != nil {
			return err
		}
		writes, err := r.Evaluate(tx)
		if err != nil {
			return err
		}
		return v.add(ctx, writes)
	}, func() error { return v.cluster.Transact(ctx, r) })
}

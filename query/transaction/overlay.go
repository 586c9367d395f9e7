package transaction

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/transaction/draft"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Statement is what a transaction has to know of a statement before it runs.
type Statement struct {
	Writes       []*schema.Table
	Reads        []*schema.Table // whose rows it looks at
	Watches      []row.StorageID // the plain tables that it reads by key, in a transaction block or a pipeline
	Level        consistency.Level
	Block        bool // it is between BEGIN and COMMIT
	Informed     bool // it writes a plain table of which the client has read rows in the same pipeline, and has seen them
	Alone        bool // it is the whole transaction
	Direct       bool // it is alone, and atomic without a buffer
	Repeated     bool // the client has its result from an earlier attempt
	Repeatable   bool // it reads the transaction's snapshot
	Serializable bool
	ReadOnly     bool // the transaction cannot write
	Locks        bool // it has FOR UPDATE or FOR SHARE
	Linked       bool // one of Writes has a foreign key or a deferrable index, or is referred to by a foreign key
	Compound     bool // it has writes inside WITH
	MayFailLate  bool // it can fail after its last write
	LosesUpdates bool // it has PostgreSQL's READ COMMITTED: see settings.AllowLostUpdates
	Blind        bool // it reads the rows that it writes only to find their keys
	AddsRows     bool // see plan.Write.AddsRows
	KeepsSize    bool // it must not make the transaction large
	LockTimeout  time.Duration
	plan.Intent  // of the running write

	checksDeferred bool // its reads may make the transaction large, although it has no Writes
}

// running is a statement in its transaction: the state that all parts of an Overlay share.
type running struct {
	b      *Buffer
	s      Statement
	direct atomic.Bool // its writes go past the buffer
	// waits ends the waits for locks. The executor's requests cannot be cancelled, because they may have written.
	waits context.Context
}

// Overlay is the cluster as one statement sees it. Its queries see the writes of earlier statements. A write that reads
// its row first also sees those of its own statement.
type Overlay struct {
	exec.Cluster
	locker
	snapshot int64       // the number of the last write before it
	begun    int64       // the timestamp that earlier writes seem to have
	finder   *finder     // nil unless its consistency level may miss a write
	hasRead  atomic.Bool // before the transaction ended
	filler   draft.Filler
}

var _ exec.Buffered = (*Overlay)(nil)

// Overlay begins a statement, or refuses it.
func (b *Buffer) Overlay(ctx context.Context, s Statement) (*Overlay, error) {
	c := b.x.Cluster()
	b.mu.Lock()
	defer b.mu.Unlock()
	v := &Overlay{Cluster: c, b: b, s: s, snapshot: b.last, begun: c.Timestamp(), waits: ctx}
	if mayMiss(b.Schema.catalog(), &s) {
		v.finder = &finder{}
	}
	v.intend(s.Intent)
	if s.Direct || b.writesDirectly(&s) {
		v.direct.Store(true)
		b.unbuffered = true
		return v, nil
	}
	for _, t := range s.Writes {
		if err := b.admit(t, &s); err != nil {
			return nil, err
		}
	}
	b.serial = b.serial || s.Serializable
	return v, nil
}

// BeginWrite implements exec.Buffered.
func (v *Overlay) BeginWrite(intent plan.Intent) {
	v.UnlockSkipped()
	v.intend(intent)
}

func (v *Overlay) intend(intent plan.Intent) {
	s := &v.s
	if s.Intent, v.skipping = intent, nil; s.LosesUpdates {
		s.Overwrites = nil
	}
	if s.Target == nil && len(s.Writes) > 0 {
		s.Target = s.Writes[0]
	}
	if s.Skips && !s.Alone && !s.Serializable && !s.Locks && v.finder == nil && v.b.Locks != nil && s.Target.Transactional() {
		v.skipping = &skipping{mark: v.b.Locks.Mark()}
	}
}

// WritesDirectly reports whether a statement's writes need no buffer: they are to plain tables that a rollback discards
// whole, and no savepoint or cursor has to tell them from earlier ones.
func (b *Buffer) WritesDirectly(s *Statement) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.writesDirectly(s)
}

// writesDirectly REQUIRES: mu is held.
func (b *Buffer) writesDirectly(s *Statement) bool {
	needsBuffer := func(t *schema.Table) bool {
		return t.Transactional() || !b.Schema.isStaged(t) || b.tables[t.Storage] != nil && b.tables[t.Storage].pending()
	}
	return len(s.Writes) > 0 && len(b.marks) == 0 && !s.Serializable && !slices.ContainsFunc(s.Writes, needsBuffer)
}

// admit checks that a table's writes can be committed with the others. REQUIRES: mu is held.
func (b *Buffer) admit(t *schema.Table, s *Statement) error {
	if t.IsCounter() {
		return unsupported("counter table %s cannot be written in a transaction: send the statement by itself, with "+
			"autocommit and without BEGIN", t.FullName())
	}
	if s.Serializable { // other writes go on while a table is becoming transactional
		if err := checkTransactional(t); err != nil {
			return err
		}
	}
	other := s.Writes[0]
	if len(b.log) > 0 {
		other = b.log[0].partition.table.Table
	} else if len(b.large) > 0 {
		other = b.large[0]
	}
	if other.Transactional() != t.Transactional() {
		return unsupported("one transaction cannot write both %s and %s, because only one of them is transactional: "+
			"use two transactions, or set transactional_mode on both", other.FullName(), t.FullName())
	}
	if b.large != nil && !t.Transactional() && lacksLayers(t) {
		return unsupported("the transaction is too large to write table %s as well: use two transactions", t.FullName())
	}
	known := b.tableOf(t)
	if !known.pending() {
		known.Table, known.referredBy = t, b.x.Catalog().LinksTo(t)
	}
	known.target = true
	return nil
}

func checkTransactional(t *schema.Table) error {
	if err := plan.CheckTransactional(t); err != nil {
		return unsupported("%s", exec.WireError(err).Message)
	}
	return nil
}

// strict reports whether all that the statement reads must be validated, if the transaction writes.
func (v *Overlay) strict() bool { return v.s.Serializable && (!v.s.ReadOnly || !v.s.Repeatable) }

// Private implements exec.Buffered.
func (v *Overlay) Private(t *schema.Table) bool { return v.tracks(t) || v.finds(t) || v.watches(t) }

// tracks reports whether all reads of a table are validated, or merged with buffered writes.
func (v *Overlay) tracks(t *schema.Table) bool {
	if t.Base != nil {
		t = t.Base
	}
	return v.strict() || v.b.PendingIn(t)
}

// Unindexed implements exec.Buffered.
func (v *Overlay) Unindexed(t *schema.Table) bool { return v.b.hasLayers(t) }

// Direct implements exec.Buffered.
func (v *running) Direct() bool { return v.direct.Load() }

// AdmitPast implements exec.Cluster. A buffered write gets the timestamp of its COMMIT, so it is never too old.
func (v *Overlay) AdmitPast(t *schema.Table, token vnodes.Token, oldest int64, wait bool) error {
	if !v.Direct() {
		return nil
	}
	return v.Cluster.AdmitPast(t, token, oldest, wait)
}

// Built implements exec.Cluster. A transaction does not wait for an index, which may only be built after COMMIT.
func (v *Overlay) Built(index row.StorageID) bool { return !v.Direct() || v.Cluster.Built(index) }

// SameOwners implements exec.Cluster. It leaves scans undivided: Read blocks, so reading ahead would save no time, and
// COMMIT would validate rows that the statement has not used.
func (*Overlay) SameOwners(*schema.Table, vnodes.Token) vnodes.Token { return vnodes.MaxToken }

// Read implements exec.Cluster. It returns after done.
func (v *Overlay) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	done(v.read(ctx, r))
}

func (v *Overlay) read(ctx context.Context, asked *coordinator.ReadRequest) ([]byte, error) {
	t := asked.Table
	if t.AsOf != 0 { // the past does not change
		return v.b.validator.fetch(ctx, asked)
	}
	if err := v.checkRead(asked); err != nil {
		return nil, err
	}
	if !v.s.Repeatable && !v.s.Serializable && v.finder == nil && !v.b.families.hasLockedParents(t) {
		if page, kept := v.b.keptPage(asked); kept {
			if err := v.rememberKept(asked, page); err != nil {
				return nil, err
			}
			return v.withOwn(ctx, asked, page, v.snapshot, forgotten)
		}
	}
	r, how := new(*asked), v.needOf(asked)
	if err := v.atSnapshot(ctx, r); err != nil {
		return nil, err
	}
	seeksChildren := r.Snapshot == nil && r.Spec.Key != nil && v.b.families.hasLockedParents(t)
	if how == forgotten && !v.Private(t) && !seeksChildren {
		return v.b.validator.fetch(ctx, r)
	}
	v.widen(r)
	if seeksChildren { // it must see every child whose entry ObserveChildren has seen
		r.Level = consistency.Serial
	}
	if v.strict() && !r.Level.IsSerial() {
		r.Level = consistency.Quorum
	}
	if how == selected {
		if covered, err := v.prepareSelect(ctx, r); err != nil {
			return nil, err
		} else if covered {
			how = forgotten
		}
	}
	page, err := v.find(ctx, r, how)
	if err != nil {
		return nil, err
	}
	if page, err = v.withOwn(ctx, r, page, v.snapshot, how); err == nil && len(page) <= cap(asked.Room) {
		page = append(asked.Room[:0], page...) // otherwise the caller could not use its room again
	}
	return page, err
}

// rememberKept is remember for the page of a row that the transaction has in memory.
func (v *Overlay) rememberKept(r *coordinator.ReadRequest, page []byte) error {
	switch v.needOf(r) {
	case selected:
		return v.b.noteNewest(r, page, nil)
	case queried:
		return v.b.queries.note(r, page)
	}
	return nil
}

// needOf says what becomes of a read of the statement itself.
func (v *Overlay) needOf(r *coordinator.ReadRequest) need {
	switch {
	case r.IfSettled: // it repeats an earlier one
	case v.strict():
		return strict
	case v.watches(r.Table):
		return queried
	case r.Spec.Key != nil && v.PreventsLostUpdates(r.Table) && !v.keysOnly.Load():
		return selected
	}
	return forgotten
}

// widen removes from a read what lets a replica leave out rows or cells that the transaction's writes may need.
func (v *Overlay) widen(r *coordinator.ReadRequest) {
	r.Room = nil
	r.Spec.NoRows, r.Spec.Count, r.Spec.Local.Columns, r.Spec.PartitionRows, r.Spec.Local.Also = false, false, nil, 0, nil
	if r.Spec.Key != nil || v.b.hasLayers(r.Table) { // layers have no indexes
		r.Spec.Match, r.Spec.Between = nil, nil
	}
}

// find is stored for the reads of a statement itself.
func (v *Overlay) find(ctx context.Context, r *coordinator.ReadRequest, how need) ([]byte, error) {
	switch {
	case !v.finds(r.Table) || r.Snapshot != nil || r.IfSettled: // a snapshot has all acknowledged writes
	case v.b.Schema.IsPrivate(r.Table):
		r.Level = consistency.Quorum
	default:
		if page, err := v.findNearby(ctx, r); page != nil || err != nil {
			return page, err
		}
		if !v.order(r) {
			how = max(how, sought)
		}
	}
	return v.stored(ctx, r, how)
}

func (v *Overlay) checkRead(r *coordinator.ReadRequest) error {
	t := r.Table
	if (t.Base != nil || r.Spec.Nearest != nil) && (v.s.Serializable || v.tracks(t)) {
		return unsupported("a materialized view or a vector search of %s cannot be used under SERIALIZABLE, "+
			"or after the transaction has written the table", t.FullName())
	}
	if v.s.Serializable {
		return checkTransactional(t)
	}
	return nil
}

// stored reads a page from the cluster, and remembers it.
func (v *Overlay) stored(ctx context.Context, r *coordinator.ReadRequest, how need) ([]byte, error) {
	r.LiveOnly = r.LiveOnly && !how.pins() // COMMIT compares recent tombstones too
	page, err := v.fetch(ctx, r, how)
	if err != nil {
		return nil, err
	}
	return page, v.remember(r, page, how)
}

// fetch reads a page from the cluster, unless it is of a row that the transaction has locked before.
func (v *Overlay) fetch(ctx context.Context, r *coordinator.ReadRequest, how need) ([]byte, error) {
	if how == changed || how == overwritten {
		if page, kept := v.b.keptPage(r); kept {
			return page, nil
		}
	}
	return v.b.validator.fetch(ctx, r)
}

// remember records a stored page as its need requires.
func (v *Overlay) remember(r *coordinator.ReadRequest, page []byte, how need) (err error) {
	switch {
	case how == forgotten, how == strict && v.b.Schema.isStaged(r.Table): // nobody else has ever seen a staged table
	case how == strict && v.b.comparesWhole(r, false):
	case how == queried:
		err = v.b.queries.note(r, page)
	case r.Spec.Key == nil:
		err = v.b.noteScan(r.Table, &r.Spec, page)
	case how == selected:
		err = v.b.noteSelected(r, page)
	case how >= shared && v.b.Large():
		err = v.b.logPage(atReservation, r, page, how)
	default:
		err = v.b.noteRead(r, page, how)
	}
	if how == strict && isOverflow(err) && v.b.comparesWhole(r, true) {
		return nil
	}
	return err
}

// withOwn lays the writes up to a number over a page.
func (v *Overlay) withOwn(ctx context.Context, r *coordinator.ReadRequest, page []byte, number int64, how need) ([]byte, error) {
	if v.b.isClosed() && !v.hasRead.Load() { // a cursor that begins after COMMIT finds the writes in the cluster
		return page, nil
	}
	v.hasRead.Store(true)
	page, err := v.withLayers(ctx, r, page, number)
	if err != nil {
		return nil, err
	}
	if r.Spec.Match != nil {
		return v.withMatching(ctx, r, page, number, how)
	}
	stop, err := stopOf(page)
	if err != nil {
		return nil, err
	}
	own, end, err := v.b.own(&r.Spec, stop, number)
	if err != nil || own == nil {
		return page, err
	}
	return overlay(&r.Spec, [][]byte{page}, own, end, v.begun)
}

// withMatching is withOwn for a read by an index, which does not lead to rows that match only with the buffered writes.
func (v *Overlay) withMatching(ctx context.Context, r *coordinator.ReadRequest, page []byte, number int64, how need) ([]byte, error) {
	own, unread, err := v.b.matching(r, page, number)
	if err != nil || own == nil {
		return page, err
	}
	rest := make([][]byte, len(unread))
	for i := range unread {
		if rest[i], err = v.beneath(ctx, r, &unread[i], how); err != nil {
			return nil, err
		}
	}
	all, err := row.Concat(rest)
	if err != nil {
		return nil, err
	}
	return overlay(&r.Spec, [][]byte{page, all}, own, nil, v.begun)
}

// beneath reads the stored rows that a mutation writes.
func (v *Overlay) beneath(ctx context.Context, r *coordinator.ReadRequest, m *row.Mutation, how need) ([]byte, error) {
	var rows window
	for _, e := range m.Rows {
		rows = append(rows, storeapi.Slice{Start: e.Clustering, End: successor(e.Clustering)})
	}
	if m.Header != nil && len(r.Table.Statics) > 0 || len(rows) > limits.Items {
		rows = windowOf(&r.Spec, m.Key, nil)
	}
	spec := storeapi.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Slices: union(rows), Reverse: r.Spec.Reverse, Now: r.Spec.Now}
	return whole(spec, func(spec storeapi.ReadSpec) ([]byte, error) {
		return v.stored(ctx, &coordinator.ReadRequest{Level: r.Level, Table: r.Table, Spec: spec, Snapshot: r.Snapshot, Waits: true}, how)
	})
}

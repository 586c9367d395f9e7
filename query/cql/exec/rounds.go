package exec

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file turns INSERT, UPDATE, DELETE and BATCH on transactional tables into rounds.

var (
	// maxRounds bounds the rounds that one bulk write has under way.
	maxRounds = sizes.Vary("exec.maxRounds", 32, 2)
	// bulkClaims bounds the values of unique indexes in one round of a COPY. The work of a round grows with their square.
	bulkClaims = sizes.Vary("exec.bulkClaims", 16, 1)
)

const (
	// maxBulkRounds bounds the rounds of all bulk writes that a node coordinates. The others wait before their timeouts begin.
	// Without it a load starts so many rounds that none ends in time, and their recovery adds to the work.
	maxBulkRounds = 48
	// maxLead is how far a client's own timestamp may be ahead of this node's clock. The write waits for the clock:
	// no cell may be newer than its round, or a later deletion of its partition would miss it.
	maxLead = 5 * time.Second
)

// step is one statement's write to one partition. Its mutation is built inside the round.
type step struct {
	w         *plan.Write
	env       plan.Env // with its bound values
	partition plan.Partition
	rows      [][]byte // the clustering keys that it names
	own       int64    // USING TIMESTAMP, or NoTimestamp

	rowRules
	deleted []storeapi.Slice // of a DELETE of ranges
	checked bool             // see commitLargeDeletions
	missing int              // how many of rows a strict UPDATE has left out
}

func (s *step) id() txn.PartitionID {
	return txn.PartitionID{Storage: s.w.Table.Storage, Key: string(s.partition.Key)}
}

// steps appends those of a statement whose values are bound in the request's env. own is its batch's USING TIMESTAMP.
func (r *request) steps(dst []step, w *plan.Write, own int64) ([]step, error) {
	if w.JSON != nil {
		planned, err := r.fromJSON(w)
		if err != nil {
			return nil, err
		}
		planned.Checks, w = w.Checks, planned
	}
	if err := r.guardWrite(w); err != nil {
		return nil, err
	}
	m := mutator{r: r, w: w, stamp: r.x.cluster.Timestamp()}
	if own != NoTimestamp {
		m.stamp = own
	}
	unset := m.stamp
	if err := m.options(); err != nil {
		return nil, err
	}
	if m.stamp != unset {
		own = m.stamp
	}
	partitions, err := w.Where.Partitions(&r.env)
	if err != nil {
		return nil, err
	}
	rules := r.rulesOf(w)
	rules.strict = rules.strict || w.GeneratesKey && w.If == nil
	rows, deleted, err := r.rowsNamed(w)
	for i := 0; i < len(partitions) && err == nil; i++ {
		dst = append(dst, step{
			w: w, env: r.env, partition: partitions[i], rows: rows, own: own, rowRules: rules, deleted: deleted,
		})
		err = r.env.Retain(stepBytes + len(rows)*memberBytes)
	}
	return dst, err
}

// stepBytes is what a step is charged.
const stepBytes = 1 << 10

// rowsNamed returns the clustering keys of the single rows that a statement writes, or the ranges that it deletes.
func (r *request) rowsNamed(w *plan.Write) (keys [][]byte, ranges []storeapi.Slice, err error) {
	named, _, err := w.Where.Slices(&r.env)
	switch {
	case len(w.Table.Clustering) == 0:
		return [][]byte{{}}, nil, err
	case w.Remove == plan.RemoveRange:
		return nil, named, err
	}
	for _, s := range named {
		keys = append(keys, s.Start)
	}
	if w.ReadsRow && len(keys) > 1 {
		return nil, nil, invalid(
			"A statement that adds to or subtracts from a column must name one row of each partition")
	}
	return keys, nil, err
}

// readsOf returns one read for each partition of some steps, and each partition's place among them.
func (r *request) readsOf(steps []step) (reads []txn.Read, place map[txn.PartitionID]int) {
	place = map[txn.PartitionID]int{}
	var firsts []*step
	var keys [][][]byte
	for i := range steps {
		s := &steps[i]
		at, ok := place[s.id()]
		if !ok {
			at, place[s.id()] = len(keys), len(keys)
			firsts, keys = append(firsts, s), append(keys, nil)
		}
		keys[at] = append(keys[at], s.rows...)
	}
	for i, s := range firsts {
		reads = append(reads, r.readRows(s.w.Table, s.partition, keys[i]...))
	}
	for i := range steps {
		s := &steps[i]
		switch spec := &reads[place[s.id()]].Spec; {
		case s.deletesPartsOfRows() && len(steps) == len(reads):
			spec.Slices = s.deleted
		case s.asksForAnyRow(s.w) && len(steps) == len(reads):
			spec.Slices, spec.RowLimit = nil, 1
		case s.deletesPartsOfRows(), s.asksForAnyRow(s.w):
			spec.Slices = nil // other steps may need other rows
		}
	}
	return reads, place
}

// evaluation is what a request keeps from one evaluation of its writes to the next.
type evaluation struct {
	stamp  int64  // of the round
	listed int    // list elements so far, which keeps those of several statements in order
	marks  [3]int // of the request's meters and warnings before the first evaluation

	// now() and uuid() give the same values again, or each evaluation would name other rows and claims.
	sources plan.Sources
	ids     [][16]byte
	used    int
}

// beginEvaluation discards what the last evaluation made.
func (r *request) beginEvaluation(stamp int64) {
	e := r.evaluation
	if e == nil {
		e = &evaluation{marks: [3]int{r.scratch.Used(), r.retained.Used(), len(r.warnings)}}
		e.remember(r.sources())
		r.evaluation = e
	}
	r.scratch.ReleaseTo(e.marks[0])
	r.retained.ReleaseTo(e.marks[1])
	r.warnings = r.warnings[:e.marks[2]]
	e.stamp, e.listed, e.used, r.stamp = stamp, 0, 0, stamp
}

func (e *evaluation) remember(from *plan.Sources) {
	again := func(next func() [16]byte) func() [16]byte {
		return func() [16]byte {
			if e.used++; e.used > len(e.ids) {
				e.ids = append(e.ids, next())
			}
			return e.ids[e.used-1]
		}
	}
	e.sources = plan.Sources{Now: sync.OnceValue(from.Now), UUID: again(from.UUID), Timeuuid: again(from.Timeuuid), Next: from.Next}
	e.sources.Log = new(plan.LogCounter)
}

// build appends a step's mutation. state is its partition, if the statement reads it.
func (r *request) build(dst []coordinator.Write, s *step, stamp int64, state *txn.Contents) ([]coordinator.Write, error) {
	references := r.env.References
	r.env, r.stamp = s.env, stamp
	r.env.Sources, r.env.References = &r.evaluation.sources, references
	if s.w.ReadsRow {
		at := conditional{table: s.w.Table, partition: s.partition, before: *state}
		var key []byte
		if len(s.rows) > 0 {
			key = s.rows[0]
		}
		if err := at.look(&r.env, key, state.Rows[string(key)]); err != nil {
			return nil, err
		}
	}
	m := mutator{r: r, w: s.w, stamp: stamp, b: builders.Get().(*row.Builder), given: state}
	defer m.release()
	if err := m.options(); err != nil {
		return nil, err
	}
	if m.stamp = stamp; s.own != NoTimestamp {
		if err := r.admitPast(s, false); err != nil {
			return nil, err
		}
		m.stamp = min(s.own, stamp)
	}
	return m.append(dst, s.partition)
}

// awaitOwnStamp returns once this node's clock has passed a step's USING TIMESTAMP.
func (r *request) awaitOwnStamp(s *step) error {
	if s.own == NoTimestamp {
		return nil
	}
	now := r.x.cluster.Timestamp()
	switch {
	case s.own <= now:
		return nil
	case s.own > now+maxLead.Microseconds():
		return invalid("Timestamp %d is more than %s in the future, and %s is transactional: later transactions could not "+
			"overwrite this data", s.own, maxLead, s.w.Table.FullName())
	}
	return clock.Sleep(r.ctx, time.Duration(s.own-now)*time.Microsecond)
}

func (r *request) admitPast(s *step, wait bool) error {
	if s.own != NoTimestamp {
		return r.x.cluster.AdmitPast(s.w.Table, s.partition.Token, s.own-1, wait) // a collection's tombstone lies one below
	}
	return nil
}

// commitInBulk is commit for a part of a load. Transactions that claim values share no rounds, so those of one
// partition wait for each other here, before their timeouts begin.
func (r *request) commitInBulk(t *Txn) error {
	if r.x.buffers() { // it may wait for a lock
		return r.commit(t)
	}
	if table, key := t.firstPartition(); table != nil && constraints.NeedsTransaction(r.x.Catalog(), table) {
		leave, _, err := r.x.bulkLines.Enter(r.ctx, string(table.ID[:])+string(key), 0)
		if err != nil {
			return err
		}
		defer leave()
	}
	select {
	case r.x.bulk <- struct{}{}:
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
	defer func() { <-r.x.bulk }()
	return r.commit(t)
}

func (t *Txn) firstPartition() (*schema.Table, []byte) {
	switch {
	case len(t.Reads) > 0:
		return t.Reads[0].Table, t.Reads[0].Spec.Key
	case len(t.Writes) > 0:
		return t.Writes[0].Table, t.Writes[0].Mutation.Key
	}
	return nil, nil
}

// commitSteps writes steps atomically, with one timestamp. As in any batch, each sees what was there before all.
func (r *request) commitSteps(steps []step, bulk bool) error {
	for i := range steps {
		if err := r.awaitOwnStamp(&steps[i]); err != nil {
			return err
		}
		if err := r.admitPast(&steps[i], true); err != nil {
			return err
		}
	}
	reads, place := r.readsOf(steps)
	commit := r.commit
	if bulk || len(steps) > 0 && steps[0].own != NoTimestamp { // as nodedb load and nodedb import write
		commit = r.commitInBulk
	}
	byKey := !slices.ContainsFunc(steps, func(s step) bool { return s.deletesPartsOfRows() })
	decide := func(pages [][]byte, stamp int64) (writes []coordinator.Write, err error) {
		r.beginEvaluation(stamp)
		guard := rowGuard{r: r}
		for i := 0; i < len(steps) && err == nil; i++ {
			s, state := &steps[i], txn.Contents{}
			if s.w.ListReads > 0 {
				if state, err = txn.ContentsOf(s.w.Table, pages[place[s.id()]:][:1]); err != nil {
					return nil, err
				}
			}
			earlier := len(writes)
			if writes, err = r.build(writes, s, stamp, &state); err == nil && len(writes) > earlier {
				at := place[s.id()]
				writes, s.missing, err = guard.admit(writes, s.w, s.rowRules, pages[at])
				if s.missing > 0 && txn.StopsBeforeFirstRow(&reads[at].Spec, s.w.Table.Unreadable(), pages[at]) {
					err = txn.ErrNeedsFirstRow
				}
			}
		}
		if err != nil {
			return nil, err
		}
		return guard.finish(writes)
	}
	err := commit(&Txn{Reads: reads, byKey: byKey, Decide: decide})
	if byKey || r.x.buffers() || sqlstate.Of(err) != sqlstate.ProgramLimitExceeded {
		return err
	}
	return r.commitLargeDeletions(steps, bulk)
}

// writeInRound runs a statement without IF on a transactional table. It is atomic, also if it names several partitions.
// missing counts the rows that it names and has not created.
func (r *request) writeInRound(w *plan.Write) (missing int64, err error) {
	steps, err := r.steps(nil, w, NoTimestamp)
	if err != nil {
		return 0, err
	}
	if err := r.commitSteps(steps, false); err != nil {
		return 0, err
	}
	for i := range steps {
		missing += int64(steps[i].missing)
	}
	return missing, nil
}

// batchInRounds is a batch without conditions that writes to a transactional table.
type batchInRounds struct {
	r       *request
	kind    cql.BatchKind
	planned []*plan.Write
	steps   []step
	all     []coordinator.Write // as they would be written outside rounds: for the limits, and for other tables
}

func writesTransactional(body any) bool {
	w, ok := body.(*plan.Write)
	return ok && w.Table.Transactional()
}

// add takes a statement whose values are bound in the request's env.
func (b *batchInRounds) add(w *plan.Write, own int64) (err error) {
	r, stamp := b.r, own
	if b.planned = append(b.planned, w); own == NoTimestamp {
		stamp = r.timestamp()
	}
	if !w.Table.Transactional() && b.kind != cql.Unlogged {
		return invalid("A logged batch cannot be atomic over transactional tables and %s, which is not transactional: "+
			"set its transactional_mode, or use an UNLOGGED batch", w.Table.FullName())
	}
	if warned := len(r.warnings); !w.Table.Transactional() || w.ListReads == 0 {
		if b.all, err = r.mutations(b.all, w, stamp); err != nil || !w.Table.Transactional() {
			return err
		}
		r.warnings = r.warnings[:warned] // the round gives them again
	}
	if b.steps, err = r.steps(b.steps, w, own); err != nil {
		return err
	}
	return r.ctx.Err()
}

// run commits a logged batch as one transaction, and an unlogged one as a round for each partition.
func (b *batchInRounds) run() (*Result, error) {
	r := b.r
	if why := plan.CheckBatch(b.kind, false, b.planned); why != "" {
		return nil, invalid("%s", why)
	}
	if err := r.checkBatchLevel(b.planned); err != nil {
		return nil, err
	}
	all, err := r.checkBatch(b.kind, b.all)
	switch {
	case err != nil:
	case b.kind != cql.Unlogged:
		err = r.commitSteps(b.steps, false)
	default:
		err = b.runUnlogged(slices.DeleteFunc(all, func(w coordinator.Write) bool { return w.Table.Transactional() }))
	}
	if err != nil {
		return nil, err
	}
	return &Result{Kind: ResultVoid}, nil
}

func (b *batchInRounds) runUnlogged(plain []coordinator.Write) error {
	var groups [][]step
	place := map[txn.PartitionID]int{}
	for _, s := range b.steps {
		at, ok := place[s.id()]
		if !ok {
			at, place[s.id()], groups = len(groups), len(groups), append(groups, nil)
		}
		groups[at] = append(groups[at], s)
	}
	parts := len(groups) + min(len(plain), 1)
	var warnings sync.Mutex
	done, err := txn.InParallel(parts, maxRounds, func(i int) error {
		r := &request{x: b.r.x, ctx: b.r.ctx, params: b.r.params, trace: b.r.trace}
		if i == len(groups) {
			r.generated = b.r.generated
			return r.send(&coordinator.WriteRequest{Level: r.params.Level, Kind: coordinator.WriteUnloggedBatch, Writes: plain, Trace: r.trace})
		}
		r.openMemory()
		defer r.closeMemory()
		for j := range groups[i] {
			groups[i][j].env.Scratch, groups[i][j].env.Retained = r.env.Scratch, r.env.Retained
		}
		r.attempts = &attempts{Sources: b.r.x.sources} // an Attempt's would give each partition the same ids
		err := r.memoryFirst(r.commitSteps(groups[i], true))
		warnings.Lock()
		defer warnings.Unlock()
		for _, warning := range r.warnings {
			if !slices.Contains(b.r.warnings, warning) {
				b.r.warnings = append(b.r.warnings, warning)
			}
		}
		return err
	})
	if err == nil || done == 0 {
		return err
	}
	return partlyWritten(err, b.r.params)
}

// partlyWritten changes an error that clients take to mean that nothing was written.
func partlyWritten(err error, params *Params) error {
	e := *ClientError(err).(*wire.Error)
	e.Message += "; other partitions of the unlogged batch were written"
	if e.Code == wire.CodeUnavailable || e.Code == wire.CodeOverloaded || e.Code == wire.CodeReadTimeout {
		return &wire.Error{
			Code: wire.CodeWriteTimeout, Message: e.Message, Consistency: uint16(params.Level), BlockFor: 1,
			WriteType: string(coordinator.WriteUnloggedBatch),
		}
	}
	return &e
}

// sendInRounds writes a RowWriter's request to a transactional table: a round for each partition.
func (w *RowWriter) sendInRounds(r *request, writes []coordinator.Write, rows int64) error {
	if w.x.buffers() {
		err := w.buffer(r, writes)
		w.count(rows, err)
		return err
	}
	most := message.MaxParticipants - 1
	if further := constraints.PartitionsPerRow(w.x.Catalog(), writes[0].Table); further > 0 {
		most = max(1, 2*bulkClaims/further)
	}
	var written, unknown atomic.Int64
	_, err := txn.InParallel(len(writes), maxRounds, func(i int) (err error) {
		for part, rest := writes[i], writes[i].Mutation.Rows; ; part.Mutation.Header = nil {
			n := min(most, len(rest))
			part.Mutation.Rows, rest = rest[:n], rest[n:]
			err = w.whileOverloaded(func() error { return r.commitInBulk(&Txn{Writes: []coordinator.Write{part}}) })
			if err == nil {
				written.Add(int64(max(n, 1)))
			} else if txn.MayHaveWritten(err) {
				unknown.Add(int64(max(n, 1)))
			}
			if err != nil || len(rest) == 0 {
				return err
			}
		}
	})
	if err == nil {
		written.Store(rows) // rows with one key were merged
	}
	w.written.Add(written.Load())
	w.unknown.Add(unknown.Load())
	return err
}

// buffer adds rows to a transaction. No other transaction knows a fresh key, so its row needs neither a lock nor a read.
func (w *RowWriter) buffer(r *request, writes []coordinator.Write) error {
	if !w.FreshKeys || constraints.NeedsTransaction(w.x.Catalog(), writes[0].Table) {
		return r.commit(&Txn{Writes: writes})
	}
	constraints.UnsetInFreshRows(w.x.Catalog(), writes)
	return transactionError(r.send(&coordinator.WriteRequest{Level: w.params.Level, Writes: writes}), splitAdvice)
}

// playInRound is conditional.play on a transactional table.
func (c *conditional) playInRound(decide func(page []byte, stamp int64) (*row.Mutation, error)) error {
	r := c.r
	return r.commit(&Txn{
		Reads: []txn.Read{{Table: c.table, Spec: c.read}}, byKey: true,
		Decide: func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
			r.beginEvaluation(stamp)
			for i := range c.items {
				c.items[i].env.Sources = &r.evaluation.sources
			}
			m, err := decide(pages[0], stamp)
			if m == nil {
				return nil, err
			}
			return []coordinator.Write{{Table: c.table, Mutation: *m}}, err
		},
	})
}

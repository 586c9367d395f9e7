package exec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Every write to a transactional table passes through request.commit, which enforces the table's constraints
// (package constraints) and runs all as one transaction.
//
// Invariants:
//  1. The constraints that count are those of the catalog inside the round, not those of the plan. The coordinator
//     has admitted the round by then, so the build of a new index waits for it or is seen by it.
//  2. A write reads the rows that it names, so the round's timestamp is above theirs.

// Txn is a set of reads and writes that is committed as a whole, or not at all.
type Txn struct {
	Reads []txn.Read
	// Writes were built beforehand. Their timestamps only order them among themselves: see Restamp.
	Writes []coordinator.Write
	// Decide, if set, receives a page for each of Reads and returns further writes, which carry stamp. An error aborts
	// the transaction. Decide runs again after a lost round, and only its last answer counts.
	Decide func(pages [][]byte, stamp int64) ([]coordinator.Write, error)
	// TooLargeAdvice, if set, ends the error of a transaction that exceeds a limit. It is for APIs without statements.
	TooLargeAdvice string
	// NoActions makes a write fail where a foreign key would delete or change other rows.
	NoActions bool

	// byKey says that Decide looks its rows up by their keys, so that a page may have those of other requests too.
	byKey     bool
	readOnly  bool
	span      int64 // see txn.Request
	shareable bool  // likewise
	work      constraints.Work
}

// Commit runs a transaction. params.Level is the consistency level of its commit. Errors are *wire.Error: a write
// timeout means all or nothing, and any other error that nothing was written.
func (x *Executor) Commit(ctx context.Context, params *Params, t *Txn) error {
	r := request{x: x, ctx: ctx, params: params}
	r.openMemory()
	defer r.closeMemory()
	if err := r.commit(t); err != nil {
		return ClientError(r.memoryFirst(err))
	}
	return nil
}

// errNeedsTransaction says that a write cannot be a round of one partition after all.
var errNeedsTransaction = errors.New("the write requires a transaction")

func (r *request) commit(t *Txn) error {
	prebuilt, err := txn.MergeWrites(t.Writes)
	if err != nil {
		return err
	}
	reads := slices.Clip(t.Reads)
	for i := range prebuilt {
		reads = append(reads, r.readOf(&prebuilt[i]))
	}
	if len(reads) == 0 {
		return nil
	}
	if !t.readOnly && !r.x.buffers() {
		r.awaitUnlocked(reads)
	}
	decide := t.deciding(r.x, reads, prebuilt)
	err = errNeedsTransaction
	if len(reads) == 1 && (t.byKey || len(t.Reads) == 0) {
		if err = r.commitAlone(&reads[0], decide); err != nil && r.x.allExist(reads) {
			err = asInTransaction(err)
		}
	}
	if errors.Is(err, errNeedsTransaction) {
		err = r.transact(t, reads, decide)
	}
	if errors.Is(err, txn.ErrTableGone) && !t.work.BuildsIndex() && r.x.allExist(reads) { // a constraint was dropped
		err = r.transact(t, reads, decide)
	}
	if err == nil && !t.readOnly || txn.MayHaveWritten(err) {
		r.params.Effects.Note(nil)
	}
	return transactionError(err, cmp.Or(t.TooLargeAdvice, splitAdvice))
}

// deciding returns a function that decides all writes of the transaction. prebuilt are its merged Writes.
func (t *Txn) deciding(x *Executor, reads []txn.Read, prebuilt []coordinator.Write) constraints.Decide {
	return func(pages [][]byte, stamp int64) (writes []coordinator.Write, err error) {
		defer budget.Recover(&err, "evaluating a transaction")
		if t.Decide != nil {
			if writes, err = t.Decide(pages[:len(t.Reads)], stamp); err != nil {
				return nil, err
			}
		}
		for _, w := range prebuilt {
			if w.Mutation, err = Restamp(&w.Mutation, stamp); err != nil {
				return nil, err
			}
			writes = append(writes, w)
		}
		if writes, err = txn.MergeWrites(writes); err != nil {
			return nil, err
		}
		return writes, constraints.UnsetInNewRows(x.Catalog(), writes, reads, pages, x.cluster.Seconds())
	}
}

// A write waits for lockPatience, which is below the timeouts of drivers, while a SQL transaction has locked its table.
const lockPatience, lockPoll = 5 * time.Second, 10 * time.Millisecond

// awaitUnlocked gives up without an error. The coordinator then refuses the write.
func (r *request) awaitUnlocked(reads []txn.Read) {
	locked := func(read txn.Read) bool {
		holder := r.x.cluster.Catalog().LockOf(read.Table.Storage)
		return holder != "" && holder != read.Table.Holder
	}
	for waited := time.Duration(0); waited < lockPatience && slices.ContainsFunc(reads, locked); waited += lockPoll {
		if clock.Sleep(r.ctx, lockPoll) != nil {
			return
		}
	}
}

// commitLevel is the level of a round's commit. A transaction may be sent at SERIAL.
func (r *request) commitLevel() consistency.Level {
	if r.params.Level.IsSerial() {
		return consistency.Quorum
	}
	return r.params.Level
}

// commitAlone writes one partition as a lightweight transaction does, in rounds that concurrent writes share.
func (r *request) commitAlone(read *txn.Read, decide constraints.Decide) error {
	if constraints.NeedsTransaction(r.x.Catalog(), read.Table) {
		return errNeedsTransaction
	}
	return r.x.cluster.Conditional(r.ctx, &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: r.commitLevel(), Table: read.Table, Spec: read.Spec, Trace: r.trace,
		Decide: func(page []byte, stamp int64) (*row.Mutation, error) {
			if constraints.NeedsTransaction(r.x.Catalog(), read.Table) || read.Spec.RowLimit == 0 && stopsEarly(page) {
				return nil, errNeedsTransaction
			}
			writes, err := decide([][]byte{page}, stamp)
			if err != nil || len(writes) == 0 {
				return nil, err
			}
			return &writes[0].Mutation, nil
		},
	})
}

// asInTransaction makes an error of commitAlone keep the promise of transactional tables, that only a write timeout
// leaves the outcome open. A lightweight transaction's write failure does too. Its timeout advises a retry with the same
// timestamp, which these tables ignore.
func asInTransaction(err error) error {
	if f, ok := errors.AsType[*coordinator.Failure](err); ok && f.Write {
		timeout := &coordinator.Timeout{Write: true, Kind: f.Kind, Level: f.Level, Received: f.Received, BlockFor: f.BlockFor, Transaction: true}
		return fmt.Errorf("%w. %d replicas failed: %s", timeout, f.Failed, f.Reason)
	}
	if shared, ok := errors.AsType[*coordinator.Timeout](err); ok {
		own := *shared // the requests of one round share theirs
		own.Transaction = true
		return &own
	}
	return err
}

func (x *Executor) allExist(reads []txn.Read) bool {
	return !slices.ContainsFunc(reads, func(read txn.Read) bool {
		_, ok := x.Catalog().TableByStorage(read.Table.Storage)
		return !ok
	})
}

func stopsEarly(page []byte) bool {
	var reader row.PageReader
	reader.Reset(page)
	for {
		if event, err := reader.Next(); err != nil || event == row.PageEnd {
			return reader.Stop() != nil
		}
	}
}

func (r *request) transact(t *Txn, reads []txn.Read, decide constraints.Decide) error {
	t.work.NoActions = t.NoActions
	round := &txn.Request{Reads: reads, ReadOnly: t.readOnly, Span: t.span, Shareable: t.shareable}
	return r.constraints().Transact(round, &t.work, decide)
}

// readOf reads the rows that a write names, or else its partition's header.
func (r *request) readOf(w *coordinator.Write) txn.Read {
	partition := plan.Partition{Token: w.Mutation.Token, Key: w.Mutation.Key}
	if len(w.Table.Clustering) == 0 {
		return r.readRows(w.Table, partition)
	}
	keys := make([][]byte, len(w.Mutation.Rows))
	for i, entry := range w.Mutation.Rows {
		keys[i] = entry.Clustering
	}
	return r.readRows(w.Table, partition, keys...)
}

// readRows reads a partition's header and the rows with some clustering keys.
func (r *request) readRows(t *schema.Table, p plan.Partition, keys ...[]byte) txn.Read {
	return txn.Partition{Table: t, Token: p.Token, Key: p.Key}.ReadRows(r.x.cluster.Seconds(), keys...)
}

const splitAdvice = "split it into several transactions, or load the rows with COPY or an UNLOGGED batch " +
	"outside a transaction"

// transactionError gives the errors that only transactions have their codes.
func transactionError(err error, ifTooLarge string) error {
	switch {
	case err == nil:
	case errors.As(err, new(*txn.Conflict)): // nothing was written, so drivers may send it again
		return wire.Errorf(wire.CodeOverloaded, "%v", err).WithState("40001")
	case errors.As(err, new(*txn.TooLarge)):
		return wire.Errorf(wire.CodeInvalid, "%v: %s", err, ifTooLarge).WithState(sqlstate.ProgramLimitExceeded)
	case errors.As(err, new(*txn.NotTransactional)):
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	case errors.Is(err, txn.ErrTableGone):
		return wire.Errorf(wire.CodeInvalid, "%v", err).WithState("40001")
	}
	return err
}

// Restamp returns a mutation that has the effect of m on top of everything older than stamp. What m itself shadows is
// left out; then deletions of more than one cell get stamp-1, and cells get stamp.
func Restamp(m *row.Mutation, stamp int64) (row.Mutation, error) {
	out := row.Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key}
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return out, err
	}
	for _, entry := range m.Rows {
		left := entry.Fragment
		if deleted := header.Covering(entry.Clustering); deleted != row.NoDeletion {
			left = row.Shadow(nil, left, deleted)
		}
		if len(left) > 0 {
			out.Rows = append(out.Rows, row.Entry{Clustering: entry.Clustering, Fragment: restampRow(left, stamp)})
		}
	}
	if header.IsEmpty() {
		return out, nil
	}
	if header.Deletion != row.NoDeletion {
		header.Deletion = stamp - 1
	}
	for i := range header.Ranges {
		header.Ranges[i].Timestamp = stamp - 1
	}
	if len(header.Static) > 0 {
		header.Static = restampRow(header.Static, stamp)
	}
	out.Header = header.Append(nil)
	return out, nil
}

// RestampInPlace is Restamp for a mutation whose rows and their bytes nobody else uses.
func RestampInPlace(m *row.Mutation, stamp int64) (err error) {
	isEmpty := func(e row.Entry) bool { return len(e.Fragment) == 0 }
	if len(m.Header) > 0 || slices.ContainsFunc(m.Rows, isEmpty) || !fault.SoleTimestamp.Take() {
		*m, err = Restamp(m, stamp)
		return err
	}
	for i := range m.Rows {
		if v := row.View(m.Rows[i].Fragment); !v.SetTimestamp(stamp) {
			m.Rows[i].Fragment = restampRow(v, stamp)
		}
	}
	return nil
}

func restampRow(v row.View, stamp int64) []byte {
	if stamped := v.WithTimestamp(stamp); stamped != nil && fault.SoleTimestamp.Take() {
		return stamped
	}
	b := builders.Get().(*row.Builder)
	defer builders.Put(b)
	defer b.Reset()
	b.Reset()
	cells := v.Index()
	if cells.Deletion() != row.NoDeletion {
		b.Delete(stamp - 1)
	}
	for i := range cells.Len() {
		cell := cells.At(i)
		if cell.Timestamp = stamp; cell.Kind == row.ComplexTombstone {
			cell.Timestamp--
		}
		b.Add(cell)
	}
	return b.Append(nil)
}

package migrate

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Bounds of one request.
var (
	batchRows  = sizes.Vary("migrate.batchRows", 100, 2)
	batchBytes = sizes.Vary("migrate.batchBytes", 256<<10, 256)
	// bulkFactor multiplies batchRows and chunkRows, unless each partition is a Paxos round.
	bulkFactor = sizes.Vary("migrate.bulkFactor", 4, 1)
)

// inBulk scales a number of rows to what the target's table takes at a time.
func (t *source) inBulk(rows int) int {
	if t.inRounds {
		return rows
	}
	return bulkFactor * rows
}

// Rejection is a row that the cluster refused. The import goes on without it.
type Rejection struct {
	Table  string `json:"table"`
	Row    string `json:"row"`
	Reason string `json:"reason"`
}

// String is the line for people.
func (r Rejection) String() string {
	return fmt.Sprintf("%s: %s: not imported: %s", r.Table, r.Row, r.Reason)
}

// rowWrite is the change of one row, and what became of it.
type rowWrite struct {
	row      *cells.Row // names the row in a report
	change   cells.Change
	rejected bool
	once     bool // it appends to a list. If its outcome is unknown, it is left to the comparison after the copy
}

// size estimates the bytes that the statements take in memory, which is more than in a request.
func (w *rowWrite) size() (n int) {
	const perValue = 32
	for i := range w.change.Statements {
		s := &w.change.Statements[i]
		n += s.Size() + perValue*len(s.Values)
	}
	return n
}

// batches groups rows into requests. The rows of a request count their TTLs from the same second.
func batches(rows []*rowWrite, most int) (all [][]*rowWrite) {
	var batch []*rowWrite
	size := 0
	for _, w := range rows {
		if len(w.change.Statements) == 0 {
			continue
		}
		full := len(batch) == most || size+w.size() > batchBytes
		if len(batch) > 0 && (full || batch[0].change.Now != w.change.Now) {
			all, batch, size = append(all, batch), nil, 0
		}
		batch, size = append(batch, w), size+w.size()
	}
	if len(batch) > 0 {
		all = append(all, batch)
	}
	return all
}

// batchTasks returns tasks that write the rows. They may run in any order, and more than once.
func (m *migration) batchTasks(t *source, rows []*rowWrite) (tasks []func(context.Context) error) {
	for _, batch := range batches(rows, t.inBulk(batchRows)) {
		tasks = append(tasks, func(ctx context.Context) error { return m.writeBatch(ctx, t, batch) })
	}
	return tasks
}

// writeBatch writes rows, and reports those that the cluster refuses.
func (m *migration) writeBatch(ctx context.Context, t *source, batch []*rowWrite) error {
	rest, err := session.Batches[*rowWrite]{
		Write:   func(rows []*rowWrite) error { return writeRows(ctx, m.to, rows) },
		Refused: refused,
		Reject:  func(w *rowWrite, why error) { m.noteRejection(t, w, why) },
	}.Send(batch)
	if len(rest) == 1 {
		return m.reject(t, rest[0], err)
	}
	return err
}

// writeRows sends several rows in one request.
func writeRows(ctx context.Context, to *session.Session, batch []*rowWrite) error {
	if len(batch) == 1 {
		return writeRow(ctx, to, batch[0])
	}
	all := session.Write{Now: batch[0].change.Now, Statements: make([]session.Statement, 0, len(batch))}
	for _, w := range batch {
		all.Statements = append(all.Statements, w.change.Statements...)
		all.Once = all.Once || w.once
	}
	return send(ctx, to, &all)
}

// writeRow sends one row, in several requests if it is large.
func writeRow(ctx context.Context, to *session.Session, w *rowWrite) error {
	for rest := w.change.Statements; len(rest) > 0; {
		n, size := 1, rest[0].Size()
		for ; n < min(len(rest), batchRows) && size+rest[n].Size() <= batchBytes; n++ {
			size += rest[n].Size()
		}
		if err := send(ctx, to, &session.Write{Statements: rest[:n], Now: w.change.Now, Once: w.once}); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// send ignores an unknown outcome, which only a write with rowWrite.once can have.
func send(ctx context.Context, to *session.Session, w *session.Write) error {
	if err := to.Write(ctx, w); !errors.Is(err, session.ErrUnknown) {
		return err
	}
	return nil
}

// refused reports whether a write failed for what it holds, so that other writes may succeed.
func refused(err error) bool {
	var answer *wire.Error
	return errors.Is(err, wire.ErrTooLarge) || errors.As(err, &answer) && answer.Code == wire.CodeInvalid
}

// reject reports a row if err is the cluster's refusal of it. It returns any other error, with the row's key.
func (m *migration) reject(t *source, w *rowWrite, err error) error {
	if err == nil {
		return nil
	}
	if !refused(err) {
		return fmt.Errorf("%s: %w", t.RowName(w.row), err)
	}
	m.noteRejection(t, w, err)
	return nil
}

// noteRejection reports a row that the cluster has refused.
func (m *migration) noteRejection(t *source, w *rowWrite, err error) {
	w.rejected = true
	r := Rejection{Table: t.String(), Row: t.RowName(w.row), Reason: err.Error() + m.futureHint(err)}
	if len(w.row.ClusteringPrefix()) < len(w.row.Clustering) {
		r.Reason += ". The row omits clustering columns: the table requires COMPACT STORAGE, " +
			"and the import cannot delete such a row if it has no value or a counter"
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.summary.Rejected++; len(m.summary.Rejections) < mostExamples {
		m.summary.Rejections = append(m.summary.Rejections, r)
	}
	if m.o.Rejected != nil {
		m.o.Rejected(r)
	}
}

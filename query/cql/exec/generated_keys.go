package exec

import (
	"cmp"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/row"
)

// An INSERT into a plain table overwrites the row with its key. A client that lets a sequence choose the key means a new
// row, but another client may have written a row with that number. So such an INSERT reads its row first. The read is
// no part of a transaction, and does not see a concurrent write. On a transactional table, the INSERT is strict instead.

// maxKeyReads is how many of those reads of one request run at a time.
const maxKeyReads = 32

// noteGeneratedKey has the request check the row of a mutation before it sends it.
func (m *mutator) noteGeneratedKey(p plan.Partition, mutation *row.Mutation) {
	if t := m.w.Table; m.w.GeneratesKey && m.w.If == nil && len(mutation.Rows) > 0 && !t.Transactional() {
		m.r.generated = append(m.r.generated, m.r.readRows(t, p, mutation.Rows[0].Clustering))
	}
}

// checkGeneratedKeys fails if one of the rows that noteGeneratedKey has noted exists.
func (r *request) checkGeneratedKeys() error {
	reads, level := r.generated, r.commitLevel()
	if r.generated = nil; level == consistency.Any {
		level = consistency.One
	}
	_, err := txn.InParallel(len(reads), maxKeyReads, func(i int) error {
		t, w := reads[i].Table, r.x.newWaiter()
		r.x.node.Read(r.ctx, &coordinator.ReadRequest{Level: level, Table: t, Spec: reads[i].Spec}, w.onRead)
		page, err := w.wait()
		if err != nil {
			return err
		}
		contents, err := txn.ContentsOf(t, [][]byte{page})
		for _, v := range contents.Rows {
			if len(v) > 0 && v.LiveAt(reads[i].Spec.Now) {
				err = cmp.Or(err, sqlstate.WithHint(constraints.DuplicateKey(t), "A sequence has given a number that a "+
					"row has already. Run ALTER TABLE "+t.QuotedName()+" ADVANCE SEQUENCES, and insert again."))
			}
		}
		return err
	})
	return err
}

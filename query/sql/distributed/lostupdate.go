package distributed

import (
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
)

// maxNotedKeys is how many listed keys of one scan its transaction remembers one by one.
const maxNotedKeys = 1 << 15

// noteListedKeys comes before a scan that does not read by whole primary keys. If its conditions list such keys all the same,
// the transaction still must not overwrite another client's change of those rows. Locked rows need no such check.
func (q *query) noteListedKeys(x *eval.Run, node *sql.Scan) {
	t := node.Table
	if q.buffer == nil || !q.buffer.PreventsLostUpdates(t) || q.Locks && len(q.Scans) == 1 || node.Past != nil || !node.ListsKeys() {
		return
	}
	q.pinNextToo()
	var err error
	if keys, ok := node.ListedKeys(x, maxNotedKeys); ok {
		rows := make([]constraints.RowKey, 0, len(keys))
		for _, values := range keys {
			key, bad := t.AppendPartitionKey(nil, values[:len(t.PartitionKey)])
			clustering, tooLong := t.AppendClustering([]byte{}, values[len(t.PartitionKey):])
			if bad == nil && tooLong == nil && len(key) > 0 { // No row has any other key.
				rows = append(rows, constraints.RowKey{Key: key, Clustering: clustering})
			}
		}
		x.Pace.Wait(func() { err = q.buffer.NoteSelectedRows(x.Ctx, t, rows, q.terms.Level, q.snapshotOf(node)) })
	} else {
		q.whole.awaitPublished() // The transaction keeps the snapshot, but not the unpublished rows that complete it.
		err = q.buffer.NoteSelectedTable(x.Ctx, t, q.taken)
	}
	if err != nil {
		eval.Fail(exec.WireError(err))
	}
}

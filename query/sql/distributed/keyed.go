package distributed

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file has the tasks that read by key.

var (
	// fewKeys take less time on a sole node than their goroutines would.
	fewKeys = 2 * maxAhead
	// keyedPageBytes is the size at which a task with several keys leaves the rest to the next task.
	keyedPageBytes = sizes.Vary("distributed.keyedPageBytes", 64<<10, 32)
)

// keyTasks returns the first tasks of reads by key. On a sole node, the few rows that a join looks up share a task, and
// so pass through the operators as one batch.
func (q *query) keyTasks(node *sql.Scan, keys *sql.Keys) []task {
	values := keys.Values
	if keys.WholeKeys && node.Sought() && len(values) > 1 && len(values) <= fewKeys && node.Table.Series == nil &&
		q.alone() {
		return []task{{key: values[0], moreKeys: values[1:]}}
	}
	list := make([]task, len(values))
	for i, key := range values {
		list[i] = task{key: append([][]byte{}, key...), first: keys.First, few: keys.First}
	}
	return list
}

// pageOfKeys reads the rows of a task that has moreKeys.
func (s *scan) pageOfKeys(ctx context.Context, t *task) page {
	var rows []byte
	keys, count, params := slices.Concat([][][]byte{t.key}, t.moreKeys), 0, &exec.Params{Waits: true}
	for ; len(keys) > 0 && len(rows) < keyedPageBytes; keys = keys[1:] {
		params.Values = keys[0]
		res := s.execute(ctx, s.scans, s.cql, params)
		rows, count = append(rows, res.Rows...), count+res.RowCount
		res.Release()
	}
	p := s.pageOf(&eval.Batch{N: count, Cols: eval.Decode(rows, count, s.typesOf(s.cql))}, nil)
	p.unread = keys
	return p
}

package distributed

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
)

// This file has the tasks that read by key.

var (
	// fewKeys take less time on a sole node than their goroutines would, unless they wait for the disk.
	fewKeys = 2 * maxAhead
	// keyedPageBytes is the size at which a task with several keys leaves the rest to the next task.
	keyedPageBytes = sizes.Vary("distributed.keyedPageBytes", 64<<10, 32)
)

// keyTasks returns the first tasks of reads by key. On a sole node, the few rows that a join looks up share a task, and
// so pass through the operators as one batch.
func (q *query) keyTasks(x *eval.Run, node *sql.Scan, keys *sql.Keys) []task {
	values := keys.Values
	if keys.WholeKeys && node.Sought() && len(values) > 1 && len(values) <= fewKeys && node.Table.Series == nil &&
		q.alone() && fault.FewKeys.Take() {
		return []task{{key: values[0], moreKeys: values[1:]}}
	}
	list := make([]task, len(values))
	for i, key := range values {
		list[i] = task{key: append([][]byte{}, key...), first: keys.First, few: keys.First}
	}
	if len(list) == 1 && keys.First == 0 {
		list[0].few = node.FirstPage(x)
	}
	return list
}

// pageOfKeys reads the rows of a task that has moreKeys.
func (s *scan) pageOfKeys(ctx context.Context, t *task) page {
	var rows []byte
	keys, count, params := slices.Concat([][][]byte{t.key}, t.moreKeys), 0, &exec.Params{Waits: true}
	var overlap workers.Overlap
	var wave []*exec.Result
	for ; len(wave) > 0 || len(keys) > 0 && len(rows) < keyedPageBytes; keys = keys[1:] {
		if n := overlap.Next(len(keys)); n > 0 {
			wave = s.readWave(ctx, &overlap, keys[:n])
		}
		var res *exec.Result
		if len(wave) > 0 {
			res, wave = wave[0], wave[1:]
		} else {
			params.Values = keys[0]
			res = s.execute(ctx, s.scans, s.cql, params)
		}
		overlap.Count(len(res.Rows))
		rows, count = append(rows, res.Rows...), count+res.RowCount
		res.Release()
	}
	p := s.pageOf(&eval.Batch{N: count, Cols: eval.Decode(rows, count, s.typesOf(s.cql))}, nil)
	p.unread = keys
	return p
}

func (s *scan) readWave(ctx context.Context, overlap *workers.Overlap, keys [][][]byte) []*exec.Result {
	results := make([]*exec.Result, len(keys))
	overlap.Go(len(keys), func(k int) int {
		results[k] = s.execute(ctx, s.scans, s.cql, &exec.Params{Values: keys[k], Waits: true})
		return len(results[k].Rows)
	})
	return results
}

// taskWindow is how many tasks of a scan may be under way. It begins with what keeps the cores busy.
type taskWindow struct {
	workers.Overlap
	most int
}

// widen allows more tasks by key once they wait for their reads.
func (w *taskWindow) widen(todo []task) {
	if w.most < maxAhead && len(todo) > 0 && len(todo[0].key) > 0 {
		w.most = max(w.most, min(w.Next(len(todo)), maxAhead))
	}
}

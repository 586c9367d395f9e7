package distributed

import (
	"errors"

	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A ring of fewNodes has so few tasks that their cached blocks are worth them.
const fewNodes = 3

var (
	// rowsPerTask is how many rows cost as much to send as a task does.
	rowsPerTask = sizes.Vary("distributed.rowsPerTask", 16, 1)
	// maxGatheredBytes is the most that this node may store of a table that it tries to read as one page.
	maxGatheredBytes = sizes.Vary[int64]("distributed.maxGatheredBytes", 256<<10, 256)
)

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// gathered replaces the tasks of a table that may be small by one task for the whole ring. That task runs here, and
// the coordinator reads its page with a request for each node. If the table has a second page, the replaced tasks run.
func (q *query) gathered(node *sql.Scan, tasks []task) []task {
	id := node.Table.Storage
	if len(tasks) <= 1<<sliceBits || q.large[id%smallTables].Load() == uint32(id) || !fault.ScanRounds.Allowed() {
		return tasks
	}
	runs := q.rangesOf(node.Table)
	if runs <= 1<<sliceBits || len(q.Cluster.View().Ring.Nodes()) <= fewNodes { // a single node has about as many tasks
		return tasks
	}
	if store, ok := q.Runner.exec.Cluster().(systables.Estimator); ok {
		if partitions, mean, err := store.Estimate(id, wholeRing); err != nil || partitions*mean > maxGatheredBytes {
			return tasks
		}
	}
	return []task{{Range: wholeRing, few: runs * rowsPerTask, replaces: tasks}}
}

// givesWay reports whether a task that has ended counts for nothing, and those that it replaces have to run. They may
// meet a LIMIT before they reach a range that is unavailable.
func (s *scan) givesWay(t *task, o *outcome, err error) bool {
	if t.replaces == nil {
		return false
	}
	if id := s.node.Table.Storage; o.next != nil {
		s.large[id%smallTables].Store(uint32(id))
		return true
	}
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Code == wire.CodeUnavailable
}

package transaction

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A snapshot that is taken during publication has some of a large transaction's rows. This file loads all of them into
// memory, where they outlast their layers, and unpublished_read.go merges them into the snapshot's pages.

const (
	// unpublishedLinger is how long the rows stay in memory for the next statement.
	unpublishedLinger = 2 * time.Second
	// unpublishedBytes is the memory of a partition or a row, beside its keys and cells.
	unpublishedBytes = 72
	// maxUnpublishedBytes bounds the rows of one table. Loading more would take about as long as waiting for them.
	maxUnpublishedBytes = 128 << 20
)

var (
	errPublished   = errors.New("the rows have been published")
	errTooManyRows = errors.New("the unpublished rows do not fit into memory")
)

// Unpublished has the committed layers that a node's statements are reading. The zero value is ready for concurrent use.
type Unpublished struct {
	mu     sync.Mutex
	tables map[unpublishedKey]*unpublishedRows
}

type unpublishedKey struct {
	draft string
	table row.StorageID
}

// unpublishedRows is what one transaction has committed to one table, with its final timestamps.
type unpublishedRows struct {
	unpublishedKey
	x      *exec.Executor
	memory *budget.Account
	users  int // Unpublished.mu guards it

	indexes sync.Map // *unpublishedIndex by row.StorageID

	turn       *semaphore.Weighted // guards the rest, and is held during reads
	loaded     bool                // partitions no longer changes
	tooLarge   error
	partitions []row.Mutation // they ascend, and so do their rows
}

// Complete makes a snapshot with txn.SnapshotRequest.Incomplete whole for some tables. x is the node's executor. After an
// error the snapshot must not be read. The caller must call release in any case.
func (u *Unpublished) Complete(
	ctx context.Context, x *exec.Executor, s *coordinator.SnapshotRead, tables []*schema.Table,
) (release func(), err error) {
	var used []*unpublishedRows
	catalog := s.View.Catalog
	for _, t := range tables {
		draft := catalog.ReservationOf(t.Storage).Draft
		if err != nil || draft == "" || !catalog.Publishing(t.Storage) {
			continue
		}
		rows := u.use(x, unpublishedKey{draft, t.Storage})
		if used = append(used, rows); s.Unpublished == nil {
			s.Unpublished = map[row.StorageID]coordinator.MergedRead{}
		}
		s.Unpublished[t.Storage], err = rows.read, rows.load(ctx, catalog)
	}
	return func() {
		for _, rows := range used {
			time.AfterFunc(unpublishedLinger, func() { u.release(rows) })
		}
	}, err
}

func (u *Unpublished) use(x *exec.Executor, key unpublishedKey) *unpublishedRows {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.tables == nil {
		u.tables = map[unpublishedKey]*unpublishedRows{}
	}
	if u.tables[key] == nil {
		u.tables[key] = &unpublishedRows{unpublishedKey: key, x: x, memory: x.Memory().Open(), turn: semaphore.NewWeighted(1)}
	}
	u.tables[key].users++
	return u.tables[key]
}

func (u *Unpublished) release(rows *unpublishedRows) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if rows.users--; rows.users == 0 {
		delete(u.tables, rows.unpublishedKey)
		rows.memory.Close()
	}
}

// load reads the layers, unless another statement has.
func (u *unpublishedRows) load(ctx context.Context, catalog *schema.Catalog) (err error) {
	if err := u.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer u.turn.Release(1)
	if u.loaded || u.tooLarge != nil {
		return u.tooLarge
	}
	var all []row.Mutation
	for _, l := range catalog.Draft(u.draft).Unapplied {
		if l.To == u.table && err == nil {
			all, err = u.appendLayer(sched.AsControl(ctx), all, l) // Other statements wait for the turn.
		}
	}
	if err == nil && u.x.Cluster().Catalog().Draft(u.draft) == nil {
		err = errPublished
	}
	if err == nil {
		u.partitions, err = joinPartitions(all)
	}
	if u.loaded = err == nil; !u.loaded {
		u.memory.Release(u.memory.Held())
	}
	return err
}

// appendLayer appends the writes that publish a layer.
func (u *unpublishedRows) appendLayer(ctx context.Context, all []row.Mutation, l schema.Layer) ([]row.Mutation, error) {
	cluster := u.x.Cluster()
	from, exists := cluster.Catalog().TableByStorage(l.From)
	if !exists {
		return nil, errPublished
	}
	spec := storeapi.ReadSpec{Storage: l.From, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, Now: cluster.Seconds()}
	for more := true; more; more = spec.After != nil {
		page, err := coordinator.ReadAndWait(ctx, cluster.Read, &coordinator.ReadRequest{Level: consistency.Quorum, Table: from, Spec: spec})
		if err != nil {
			return nil, err
		}
		found, stop, err := row.PageMutations(l.To, page)
		size := 2 * len(page)
		for i := 0; i < len(found) && err == nil; i++ {
			size += unpublishedBytes * (1 + len(found[i].Rows))
			found[i], err = exec.Restamp(&found[i], l.Stamp)
		}
		if err != nil {
			return nil, err
		}
		if u.memory.Charge(int64(size)) != nil || u.memory.Held() > min(maxUnpublishedBytes, u.memory.Limit()/2) {
			u.tooLarge = errTooManyRows
			return nil, u.tooLarge
		}
		all, spec.After = append(all, found...), stop
	}
	return all, nil
}

func comparePartitions(m, n row.Mutation) int {
	return treeKey{m.Token, m.Key}.compare(treeKey{n.Token, n.Key})
}

// joinPartitions sorts mutations in place, and merges those of one partition.
func joinPartitions(all []row.Mutation) ([]row.Mutation, error) {
	slices.SortFunc(all, comparePartitions)
	joined := all[:0]
	var parts []*row.Mutation
	for i := range all {
		if parts = append(parts, &all[i]); i+1 < len(all) && comparePartitions(all[i], all[i+1]) == 0 {
			continue
		}
		m := parts[0]
		if len(parts) > 1 {
			var err error
			if m, err = row.MergeMutations(parts); err != nil {
				return nil, err
			}
			slices.SortFunc(m.Rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
		}
		joined, parts = append(joined, *m), parts[:0]
	}
	return joined, nil
}

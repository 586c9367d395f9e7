// Package recheck rebuilds what is derived from a table that has permanently lost writes, and names the rows that violate
// its constraints. It never changes a user's row. Start reading at Keeper; DESIGN.md has the reasons.
package recheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// minPause and maxPause bound the pause after a failure. The pause doubles.
	minPause, maxPause = 20 * time.Millisecond, 2 * time.Second
	// reviewSpacing is the least time between two looks at the violating rows, as a multiple of what one takes.
	reviewSpacing = 20
	// pageCost is the estimated CPU time of one page, without its reads.
	pageCost = 5 * time.Millisecond
)

// beforePage is hit before each page of a task. An error makes the task wait.
var beforePage = fault.New("recheck/page")

// A task is a system entry until it is done.
//
//	recheck-task/STORAGE | 1 u8 |
const (
	taskPrefix = "recheck-task/"
	taskName   = taskPrefix + "%d"
)

// Options of Open.
type Options struct {
	Store   *storage.Engine
	Cluster exec.Cluster
	Exec    exec.Options
	Entries *index.Coordinator
	Objects func() *objectstore.Store
	// SettleRounds waits for the transactions that are open on a table, and SettleRows for writes of any kind.
	SettleRounds, SettleRows func(context.Context, *schema.Table) error
	// Removing reports whether a lost member is being removed or replaced. A rebuild can't end before that has.
	Removing func() bool
	// LogKeys allows primary keys in the log.
	LogKeys bool
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// Keeper runs on the node that has lost the writes. It has a task for each affected table:
//
//	claims, references, entries   are suspended, and completed from the rows (rebuild.go)
//	positions of sequences        are suspended, and moved beyond the values of their columns
//	a table with constraints      is scanned, and its violating rows are watched until they are corrected (validate.go)
//
// Every task can be repeated. A restart or a further loss begins it anew.
type Keeper struct {
	Options
	ordinary, rebuilding *exec.Executor
	wake                 chan struct{}
	pause                time.Duration // only step uses it

	changing sync.Mutex // held while tasks are added or removed, which waits for the disk; taken before mu
	mu       struct {
		sync.Mutex
		tasks     map[row.StorageID]*task
		waits     string
		sequences []string // see doctor.Recheck
	}
}

// task is the work on one table.
type task struct {
	id        row.StorageID
	of        row.StorageID       // the table that it is derived from, or id
	suspended lostspan.Suspension // 0 for a validation

	// These belong to the goroutine that works.
	settled bool
	after   *row.Position
	entries *index.EntryScan
	found   findings // of the scan under way

	// That goroutine changes these under Keeper.mu.
	scanned  bool
	reported findings
}

// Open loads the tasks, and suspends their tables. REQUIRES: the store has the catalog's tables, and serves nobody yet.
func Open(o Options) (*Keeper, error) {
	k := &Keeper{Options: o, wake: make(chan struct{}, 1)}
	k.ordinary = exec.New(o.Cluster, o.Exec)
	k.rebuilding = exec.New(pastSuspension{o.Cluster}, o.Exec)
	k.mu.tasks = map[row.StorageID]*task{}
	k.measure()
	ids, err := storedTasks(o.Store)
	if err != nil {
		return nil, err
	}
	k.add(ids)
	return k, o.Store.Integrity.OnRecheck(k.plan)
}

func storedTasks(store *storage.Engine) (ids []row.StorageID, err error) {
	scan := store.ScanSystem(taskPrefix, func(name string, _ []byte) bool {
		var id row.StorageID
		_, err = fmt.Sscanf(name, taskName, &id)
		ids = append(ids, id)
		return err == nil
	})
	return ids, errors.Join(scan, err)
}

// affected returns the tables that need a task after some have lost writes.
func affected(c *schema.Catalog, lost []row.StorageID) (ids []row.StorageID) {
	for _, id := range lost {
		t, ok := c.TableByStorage(id)
		if !ok {
			continue
		}
		if base := c.DerivedFrom(id); base != nil {
			ids = append(ids, id)
			if slices.Contains(base.ConstraintStorages(), id) {
				ids = append(ids, base.Storage)
			}
			continue
		}
		if !c.Lists(t) {
			continue
		}
		ids = append(ids, t.DerivedStorages()...)
		if constraints.Exist(t) || sequence.IsHome(t) || t.Has(schema.TraitBucket) {
			ids = append(ids, id)
		}
		for _, l := range c.LinksTo(t) {
			ids = append(ids, l.Child.Storage)
		}
		if owner := c.Keyspaces[t.Keyspace].Owner(t); owner != nil && owner.Has(schema.TraitBucket) {
			ids = append(ids, owner.Storage)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// plan stores and begins the tasks for some tables that have lost writes.
func (k *Keeper) plan(lost []row.StorageID) error {
	ids := affected(k.Cluster.Catalog(), lost)
	if len(ids) == 0 {
		return nil
	}
	var pairs []storeapi.Pair
	for _, id := range ids {
		pairs = append(pairs, storeapi.Pair{Key: fmt.Sprintf(taskName, id), Value: []byte{1}})
	}
	k.changing.Lock()
	defer k.changing.Unlock()
	k.add(ids)
	return k.Store.PutSystem(pairs...)
}

// add begins some tasks anew. REQUIRES: k.changing.
func (k *Keeper) add(ids []row.StorageID) {
	c := k.Cluster.Catalog()
	k.mu.Lock()
	for _, id := range ids {
		w := &task{id: id, of: id}
		if base := c.DerivedFrom(id); base != nil {
			w.of, w.suspended = base.Storage, lostspan.AllReads
		} else if t, ok := c.TableByStorage(id); ok && sequence.IsHome(t) {
			w.suspended = lostspan.ReadsByKey // a damaged replica has to fetch the rows before it can join a quorum
		}
		k.mu.tasks[id] = w
	}
	k.mu.Unlock()
	k.suspend(nil)
	background.Signal(k.wake)
}

// suspend tells the store of all tasks but one. REQUIRES: k.changing.
func (k *Keeper) suspend(except *task) {
	tables, most := map[row.StorageID]lostspan.Suspension{}, lostspan.AllReads
	if k.Removing() {
		most = lostspan.QueryReads
	}
	k.mu.Lock()
	for id, w := range k.mu.tasks {
		if w.suspended != 0 && w != except {
			tables[id] = min(w.suspended, most)
		}
	}
	k.mu.Unlock()
	k.Store.Integrity.Suspend(tables)
}

// finish removes a task, unless a further loss has replaced it.
func (k *Keeper) finish(w *task) error {
	k.changing.Lock()
	defer k.changing.Unlock()
	if k.taskOf(w.id) != w {
		return nil
	}
	if err := k.Store.PutSystem(storeapi.Pair{Key: fmt.Sprintf(taskName, w.id)}); err != nil {
		return err
	}
	k.suspend(w)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mu.tasks, w.id)
	return nil
}

func (k *Keeper) taskOf(id row.StorageID) *task {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.tasks[id]
}

// tasks returns the rebuilds first, because clients wait for those.
func (k *Keeper) tasks() []*task {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.mu.tasks), func(a, b *task) int {
		return cmp.Or(cmp.Compare(b.suspended, a.suspended), cmp.Compare(a.id, b.id))
	})
}

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	background.Loop(ctx, background.Job{Name: "recheck", AtStart: true, Wake: k.wake, Step: k.step})
}

// Wake makes the Keeper look at its tasks and at the violating rows now.
func (k *Keeper) Wake() { background.Signal(k.wake) }

// step works on each task in turn. A task that keeps failing does not hold up the others.
func (k *Keeper) step(ctx context.Context, run *background.Run) (failed error) {
	tasks := k.tasks()
	if len(tasks) == 0 {
		run.Skip()
		run.Drained()
	}
	k.changing.Lock()
	k.suspend(nil) // a removal may have begun or ended
	k.changing.Unlock()
	var reviewing time.Duration
	for i, w := range tasks {
		if w.suspended == 0 && failed != nil && k.pause < maxPause { // most failures pass at once, and a scan may be long
			break
		}
		background.Progress(ctx, int64(i), int64(len(tasks)), "tables")
		begun, reviews := time.Now(), w.scanned
		yields := func() bool { return len(k.wake) > 0 || failed != nil && time.Since(begun) > 2*maxPause }
		failed = cmp.Or(failed, k.work(ctx, w, yields))
		if reviews {
			reviewing += time.Since(begun)
		}
	}
	waits := ""
	if failed != nil {
		k.pause = min(max(2*k.pause, minPause), maxPause)
		run.After(k.pause)
		if k.pause == maxPause && ctx.Err() == nil {
			waits = failed.Error()
		}
	} else if k.pause = 0; len(k.tasks()) > 0 {
		run.After(max(maxPause, reviewSpacing*reviewing))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if waits != "" && k.mu.waits == "" {
		k.Logger.Warn("the check of indexes and constraints after damage is waiting", "why", waits)
	}
	k.mu.waits = waits
	return failed
}

// work takes pages of a task until it is done, waits for users, fails or has to yield.
func (k *Keeper) work(ctx context.Context, w *task, yields func() bool) error {
	var used sched.Estimate
	for ctx.Err() == nil {
		c := k.Cluster.Catalog()
		t, ok := c.TableByStorage(w.of)
		if _, exists := c.TableByStorage(w.id); !ok || !exists {
			return k.finish(w)
		}
		reviews := w.scanned
		switch done, err := k.page(ctx, t, w); {
		case err != nil:
			return fmt.Errorf("%s: %w", nameOf(t), err)
		case done:
			return k.finish(w)
		case reviews || w.scanned || yields():
			return nil
		}
		used.Add(ctx, pageCost)
	}
	return ctx.Err()
}

func (k *Keeper) page(ctx context.Context, t *schema.Table, w *task) (done bool, err error) {
	defer budget.Recover(&err, "checking a table after damage")
	if err := beforePage.Hit(); err != nil {
		return false, err
	}
	isOwn := func(s lostspan.Span) bool { return s.Storage == w.id || s.Storage == w.of }
	if slices.ContainsFunc(k.Store.Integrity.Loss().Spans, isOwn) {
		return false, errors.New("its damaged ranges are not served yet")
	}
	if holder := k.Cluster.Catalog().LockOf(t.Storage); holder != "" && holder != t.Holder {
		return false, errors.New("a transaction has locked the table")
	}
	if k.Cluster.Catalog().ReservationOf(t.Storage).Draft != "" {
		return false, errors.New("a large transaction is committing to the table")
	}
	switch {
	case w.suspended != 0:
		return k.rebuild(ctx, t, w)
	case w.scanned:
		return false, k.review(ctx, t, w)
	}
	return k.validate(ctx, t, w)
}

func nameOf(t *schema.Table) string { return t.Keyspace + "." + t.Name }

// Package transactional does the background work of transactional tables: it finishes the switch to a
// transactional_mode, builds unique indexes, and sweeps their dead claims. It builds and sweeps global indexes too. The
// catalog records what is pending and how far it has come, so any node can take over from one that died. Its barriers
// also fence the writes before a statement that checks or rewrites rows (fence.go). Start reading at Keeper.
package transactional

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Log is the metadata log.
type Log interface {
	State() *metalog.State
	Propose(context.Context, *metalog.Entry) (*metalog.State, schema.Target, error)
}

// Node is what a Keeper needs of the rest of its node.
type Node interface {
	View() *view.View
	Alive(vnodes.HostID) bool
	Peer(*vnodes.Node) rpc.Peer
	// DrainSchema returns once an epoch is applied here, and the writes that began under older schemas have ended.
	DrainSchema(ctx context.Context, from rpc.Peer, epoch uint64) error
	// FinishRounds has the Paxos rounds decided and committed that are open on this replica now. With promised,
	// it also ends those that have only a promise here.
	FinishRounds(ctx context.Context, t *schema.Table, promised bool) error
	// Undelivered says what logged batches this node still holds, and what hints for some members; nil: none.
	Undelivered(ctx context.Context, t *schema.Table, to func(vnodes.HostID) bool) error
	// Seal is the replica's.
	Seal(table row.StorageID, epoch uint64)
	// Agree is antientropy's.
	Agree(ctx context.Context, table row.StorageID, spans []vnodes.Range, absent ...vnodes.HostID) ([]vnodes.Range, error)
}

// Store is what a Keeper needs of the storage engine.
type Store interface {
	storeapi.System
	Version(row.StorageID, vnodes.Range) (uint64, error)
}

// Options of New.
type Options struct {
	Self      vnodes.HostID
	Node      Node
	Log       Log
	Store     Store
	Transport rpc.Transport
	Clock     *clock.HLC
	Executor  *exec.Executor
	Entries   *index.Coordinator // of global indexes
	// SweepInterval is the least pause between two sweeps of this node's claims or entries.
	SweepInterval time.Duration
	// EntryMargin is how old a stale entry has to be for a sweep to remove it.
	EntryMargin time.Duration
	Logger      *slog.Logger
	Metrics     *metrics.Registry
}

// Keeper is one node's part. One node at a time drives a table's pending work (driverOf), through these steps:
//
//	migration     barrier: drain, deliver, repair; then Table.MigratingSince is cleared
//	change log    the same barrier; then ChangeLog.Starting is cleared
//	unique index  UniqueScanning; barrier: drain, finish rounds; claims for all rows; barrier; their check; UniqueReady
//	foreign key   fence; entries for all rows; then ForeignKey.Building is cleared
//	global index  barrier: drain, deliver; entries for all rows; then Index.Building is cleared
//
// A barrier (barrier.go) asks every member, because any of them may hold the only trace of an older write. absent.go and
// standby.go decide what goes on without some. Every step can be repeated, and two drivers at once do no harm.
type Keeper struct {
	Options
	asked    chan asked
	swept    func(float64)
	stopped  chan struct{}                // closed when Run is told to end
	floors   map[row.StorageID]*slowFloor // by table; only sweepGlobals uses it
	suspects index.Suspects               // only sweepSuspects uses it
	started  time.Time

	mu struct {
		sync.Mutex
		changed  chan struct{} // closed and replaced by Wake
		driving  map[row.StorageID]bool
		waiters  []*IndexWaiter
		repairs  map[row.StorageID]*repair
		heard    map[row.StorageID]passes // see succession.go
		barriers []time.Time              // when those began that this node is running
	}
}

// Bounds of the pause after a step that failed. The pause doubles.
const (
	minPause = 20 * time.Millisecond
	maxPause = time.Second
)

// New sets the verb's handler; Run starts the work.
func New(o Options) *Keeper {
	k := &Keeper{Options: o, started: time.Now(), asked: make(chan asked, maxAsked), stopped: make(chan struct{})}
	k.mu.changed, k.mu.driving = make(chan struct{}), map[row.StorageID]bool{}
	k.mu.repairs, k.mu.heard = map[row.StorageID]*repair{}, map[row.StorageID]passes{}
	swept := o.Metrics.Counter("nodedb_unique_claims_swept_total", "Claims of unique indexes that were removed because no row needs them.")
	k.swept = swept.Add
	o.Transport.Handle(rpc.VerbBarrier, k.handle)
	return k
}

// Wake says that the node has published a new view.
func (k *Keeper) Wake() {
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.mu.changed)
	k.mu.changed = make(chan struct{})
}

// watch returns the newest catalog, and a channel that is closed when there may be a newer one.
func (k *Keeper) watch() (*schema.Catalog, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.Node.View().Catalog, k.mu.changed
}

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	defer close(k.stopped)
	running.Go(func() { k.serve(ctx, &running) })
	if k.Entries.Clock.AwaitCheck(ctx) != nil {
		return
	}
	running.Go(func() { background.Loop(ctx, k.sweepJob("unique_index_sweep", k.sweep)) })
	running.Go(func() { background.Loop(ctx, k.sweepJob("global_index_sweep", k.sweepGlobals)) })
	running.Go(func() {
		background.Loop(ctx, background.Job{Name: "global_index_cleanup", AtStart: true, Step: k.sweepSuspects})
	})
	background.Loop(ctx, background.Job{Name: "table_transition", AtStart: true, Step: k.startDrivers})
}

// startDrivers begins the pending work of the tables that are this node's task.
func (k *Keeper) startDrivers(ctx context.Context, run *background.Run) error {
	run.Skip() // the work on each table is a run
	catalog, changed := k.watch()
	run.WakeOn(changed)
	k.forgetPasses()
	drained := true
	for _, t := range catalog.Having(schema.InTransition) {
		drained = false
		run.After(maxPause) // its driver may die
		if k.drives(t) && k.setDriving(t.Storage, true) {
			run.Go(func() error {
				k.drive(ctx, t.Storage)
				return nil
			})
		}
	}
	if drained {
		run.Drained()
	}
	return nil
}

// building returns the first unique index of a table that is not ready, or nil.
func building(t *schema.Table) *schema.Index {
	for _, x := range t.Indexes.Unique() {
		if x.Unique.Stage != schema.UniqueReady {
			return x
		}
	}
	return nil
}

func startingLog(t *schema.Table) bool { return t.Log != nil && t.Log.Starting }

func pending(t *schema.Table) bool {
	return t.MigratingSince != 0 || startingLog(t) || building(t) != nil || buildingGlobal(t) != nil ||
		t.Constraints.BuildingKey() != nil
}

// members are the nodes that may hold or coordinate writes.
func (k *Keeper) members() []metalog.Member {
	return slices.DeleteFunc(slices.Clone(k.Log.State().Members), func(m metalog.Member) bool { return m.State == vnodes.StateRemoving })
}

func (k *Keeper) alive(id vnodes.HostID) bool { return id == k.Self || k.Node.Alive(id) }

// awaited is Ring.Awaited. Hints for a former member are forwarded, so they are awaited too.
func (k *Keeper) awaited(id vnodes.HostID) bool {
	ring := k.Node.View().Ring
	n, ok := ring.Node(id)
	return !ok || ring.Awaited(n)
}

// drives reports whether a table has work that is this node's task. The driver is the node whose statement created the
// index, which has to hear of a duplicate, or else the leader of all members.
func (k *Keeper) drives(t *schema.Table) bool {
	view := k.Node.View()
	if !pending(t) && !confirmable(view, t) {
		return false
	}
	var candidates []*vnodes.Node
	x := building(t)
	for _, m := range k.members() {
		if x != nil && m.ID == x.Unique.Builder && k.alive(m.ID) {
			return m.ID == k.Self
		}
		candidates = append(candidates, &m.Node)
	}
	leader := view.Ring.Leader(candidates, k.alive)
	return leader != nil && leader.ID == k.Self
}

// setDriving reports whether it changed anything.
func (k *Keeper) setDriving(id row.StorageID, driving bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := k.mu.driving[id]
	if k.mu.driving[id] = true; !driving {
		delete(k.mu.driving, id)
	}
	return was != driving
}

// scan is how far this node has come with the rows of one index.
type scan struct {
	claims  row.StorageID // or the entries of a global index or a foreign key
	after   *row.Position
	entries *index.EntryScan
	unique  *constraints.ClaimBuild
	ended   bool // only the report is left
}

func (s *scan) restart(next scan) {
	s.unique.Close()
	*s = next
}

// drive does a table's pending work for as long as that is this node's task.
func (k *Keeper) drive(ctx context.Context, id row.StorageID) {
	defer k.Wake() // for work that came during the last step
	defer k.setDriving(id, false)
	var progress scan
	defer progress.restart(scan{})
	var repeated passes
	for pause, told := minPause, ""; ctx.Err() == nil; {
		t, ok := k.Node.View().Catalog.TableByStorage(id)
		if !ok || !pending(t) && !t.Provisional {
			return
		}
		if !k.drives(t) {
			k.adoptPasses(t, &repeated)
			k.sharePasses(t, &repeated) // the successor may have been down
			return
		}
		err := k.step(ctx, t, &progress, &repeated)
		if err == nil {
			pause = minPause
			continue
		}
		background.Count(ctx, fmt.Errorf("%s: %w", t.FullName(), err))
		if pause == maxPause && err.Error() != told && ctx.Err() == nil {
			told = err.Error()
			message := "a transactional table is waiting"
			if !pending(t) {
				message = "the check of indexes that were built without some nodes is waiting"
			} else if t.MigratingSince == 0 && startingLog(t) {
				message = "the start of a change log is waiting"
			} else if t.MigratingSince == 0 && building(t) == nil && buildingGlobal(t) != nil {
				message = "the build of a global index is waiting"
			}
			k.Logger.Info(message, "keyspace", t.Keyspace, "table", t.Name, "why", err)
		}
		if clock.Sleep(ctx, pause) != nil {
			return
		}
		pause = min(2*pause, maxPause)
	}
}

func (k *Keeper) step(ctx context.Context, t *schema.Table, progress *scan, repeated *passes) (err error) {
	defer budget.Recover(&err, "building an index")
	if !pending(t) {
		return k.confirm(ctx, t, repeated)
	}
	if mustMark(k.Node.View(), t) {
		return k.report(ctx, t, schema.TxnChange{Provisional: true})
	}
	if t.MigratingSince != 0 {
		if done, err := k.settleWrites(ctx, t, repeated); !done {
			return err
		}
		return k.report(ctx, t, schema.TxnChange{Migrated: t.MigratingSince})
	}
	if startingLog(t) {
		if done, err := k.settleWrites(ctx, t, repeated); !done {
			return err
		}
		return k.propose(ctx, t, schema.More{Log: &schema.LogChange{Started: t.Log.Storage}})
	}
	if x := building(t); x != nil {
		return k.buildUnique(ctx, t, x, progress)
	}
	if x := buildingGlobal(t); x != nil {
		return k.buildGlobal(ctx, t, x, progress)
	}
	return k.buildReferences(ctx, t, t.Constraints.BuildingKey(), progress)
}

// report records progress in the catalog, and returns when this node's view has it.
func (k *Keeper) report(ctx context.Context, t *schema.Table, progress schema.TxnChange) error {
	return k.propose(ctx, t, schema.More{Txn: &progress})
}

func (k *Keeper) propose(ctx context.Context, t *schema.Table, progress schema.More) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	change := schema.Change{Op: schema.AlterTable, IfExists: true, Keyspace: t.Keyspace, Name: t.Name, More: progress}
	st, _, err := k.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySchema, Change: change.Append(nil)})
	if err != nil {
		return err
	}
	return k.await(ctx, func(*schema.Catalog) bool { return k.Node.View().Epoch >= st.Epoch })
}

func (k *Keeper) await(ctx context.Context, done func(*schema.Catalog) bool) error {
	for {
		catalog, changed := k.watch()
		if done(catalog) {
			return nil
		}
		select {
		case <-changed:
		case <-k.stopped:
			return errors.New("the node is stopping")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// AwaitMigration returns once transactions may use a table that was switched on, or the switch was taken back.
// REQUIRES: this node's view has t, or a later version.
func (k *Keeper) AwaitMigration(ctx context.Context, t *schema.Table) error {
	return k.await(ctx, func(c *schema.Catalog) bool {
		now, ok := c.TableByStorage(t.Storage)
		return !ok || now.MigratingSince != t.MigratingSince
	})
}

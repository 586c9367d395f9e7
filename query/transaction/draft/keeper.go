package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// sweepInterval is the pause between two looks for abandoned drafts.
	sweepInterval = time.Second
	// recoverTimeout bounds how long the drafts of an earlier process delay a node's start.
	recoverTimeout = 5 * time.Second
	// ownerPatience is how long a node may be down before others roll its open drafts back, which frees their locks.
	ownerPatience = 2 * time.Second
	// batchPatience is how long a logged batch that commits a draft is given to be replayed. The draft then ends, but
	// leaves its staged tables and columns, so that a later replay loses nothing.
	batchPatience = 20 * time.Second
)

// Keeper makes the drafts of a node's transactions, and finishes those that a node has abandoned. It is safe for
// concurrent use.
type Keeper struct {
	// PrepareFiles may be set before the first draft. Without it, all layers are published by writes.
	PrepareFiles PrepareFiles

	cluster exec.Cluster
	x       *exec.Executor

	mu   sync.Mutex
	open map[string]bool // the drafts of this process's transactions, and the temporary keyspaces of its sessions

	overtaken map[row.StorageID]time.Time // see Draft.NoteOvertaken
}

// NewKeeper returns the keeper of an executor's node.
func NewKeeper(x *exec.Executor) *Keeper {
	return &Keeper{cluster: x.Cluster(), x: x.With(x.Cluster(), &guardrails.Settings{}), open: map[string]bool{}}
}

// Await waits for the other writers of a transactional table, before a draft locks it.
type Await func(ctx context.Context, t *schema.Table, purpose Purpose) error

// Purpose is why a draft locks a table.
type Purpose int

// The purposes.
const (
	ToAlter    Purpose = iota
	ToDrop             // or to truncate
	ToWrite            // in a large transaction
	ToValidate         // a foreign key, which lets others write
)

// New returns an empty draft.
func (k *Keeper) New(await Await) *Draft {
	id := k.x.NewID()
	d := &Draft{keeper: k, id: fmt.Sprintf("nodedb_draft_%x", id[:8]), savepoints: map[int64]pending{}, written: map[row.StorageID]int{}}
	d.await, d.fenced, d.layerKeyspaces = await, map[row.StorageID]bool{}, map[string]string{}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open[d.id] = true
	return d
}

func (k *Keeper) release(id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.open, id)
}

func (k *Keeper) isOpen(id string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.open[id]
}

// Recover finishes the drafts that an earlier process of this node has left, so that its first clients see all of a
// transaction or nothing. It gives up after a moment, and leaves the rest to Run.
func (k *Keeper) Recover(ctx context.Context, self vnodes.HostID) {
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	for _, d := range k.cluster.Catalog().Drafts() {
		if d.Owner == self {
			_ = k.finish(ctx, d.ID, false, false, nil) // Run tries again, and logs what fails
		}
	}
}

// Run finishes abandoned drafts until ctx ends. alive reports whether a node is up.
func (k *Keeper) Run(ctx context.Context, self vnodes.HostID, alive func(vnodes.HostID) bool, logger *slog.Logger) {
	abandoned, failures := map[string]time.Time{}, map[string]string{}
	step := func(ctx context.Context, _ *background.Run) (failed error) {
		catalog := k.cluster.Catalog()
		maps.DeleteFunc(abandoned, func(id string, _ time.Time) bool { return catalog.Draft(id) == nil })
		maps.DeleteFunc(failures, func(id, _ string) bool { return catalog.Draft(id) == nil })
		for _, d := range catalog.Drafts() {
			if k.isOpen(d.ID) || d.Owner != self && alive(d.Owner) {
				delete(abandoned, d.ID)
				continue
			}
			if abandoned[d.ID].IsZero() {
				abandoned[d.ID] = time.Now()
			}
			waited := time.Since(abandoned[d.ID])
			if d.Owner != self && d.Stage() == schema.DraftOpen && waited < ownerPatience {
				continue
			}
			err := k.finish(ctx, d.ID, false, waited > batchPatience, nil)
			switch failed = cmp.Or(err, failed); {
			case err == nil:
				logger.Info("finished the schema changes of an abandoned transaction", "draft", d.ID)
			case ctx.Err() == nil && failures[d.ID] != err.Error():
				failures[d.ID] = err.Error()
				logger.Warn("cannot finish the schema changes of an abandoned transaction yet", "draft", d.ID, "why", err)
			}
		}
		return cmp.Or(failed, k.dropTemporary(ctx, self))
	}
	background.Loop(ctx, background.Job{
		Name: "schema_change_recovery", Control: true, AtStart: true, Pause: sweepInterval, Step: step,
	})
}

var errBatchAwaited = errors.New("its logged batch may still be replayed")

// finish commits a draft if its rows have committed, and otherwise removes it. batchEnded says that no logged batch of
// its transaction can still be applied, and overdue that one is not awaited any longer. Any number of nodes may call it
// at once.
func (k *Keeper) finish(ctx context.Context, id string, batchEnded, overdue bool, unfiled Unfiled) error {
	for {
		catalog := k.cluster.Catalog()
		d := catalog.Draft(id)
		if d == nil {
			return nil
		}
		ch := stepOf(id, schema.EndDraft, id, "")
		ch.More.Draft.Stage = d.Stage()
		if outcome, ok := catalog.Table(id, outcomeTable); ok && d.Stage() == schema.DraftPrepared {
			switch committed, err := decide(ctx, k.x, outcome, false); {
			case err != nil:
				return err
			case committed:
				ch = stepOf(id, schema.CommitDraft, id, "")
			case outcome.Transactional() || batchEnded:
			case overdue:
				ch.More.Draft.Values = true
			default:
				return errBatchAwaited
			}
		}
		if err := k.publish(ctx, d, unfiled); err != nil {
			return err
		}
		if _, _, err := k.cluster.ChangeSchema(ctx, ch); err != nil {
			return err
		}
	}
}

package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Rebuilder knows which rows this replica has lost, by damage or with its memory (memory.go), and fetches them from the
// other replicas. It works independently of topology changes.
type Rebuilder struct {
	*Options
	*Parts
	ranges rangeFetcher

	pending   pendingTables
	answering sync.WaitGroup         // calls of VerbDoubts
	waitsFor  atomic.Pointer[string] // why Rebuild's last attempt failed; nil if it did not

	// These belong to the goroutine of Rebuild. A new loss voids the progress, because it may have cut fetched rows out.
	loss     *lostspan.Loss
	progress map[lostspan.Span]*regained
}

// suppliers are the replicas that have sent all their rows of a range.
type suppliers map[vnodes.HostID]bool

// regained is what the attempts at a lost span have fetched, so that its replicas need not be up at the same time.
type regained struct {
	layout uint64 // the View.LayoutOf for which the maps hold
	from   map[vnodes.Range]suppliers
	done   map[vnodes.Range]bool
}

// rangeFetcher is what a rebuild shares with streaming.
type rangeFetcher interface {
	presentReplicas(*vnodes.Replicas) []*vnodes.Node
	fetch(context.Context, streamJob) error
	readPaxosState(context.Context, streamJob, func([]storeapi.Pair) error) error
	renewShards(*schema.Table)
	CleanedUp(ring uint64) bool
}

// HasLost reports whether a read covers damaged rows that were cut out and are not rebuilt yet.
func (rb *Rebuilder) HasLost(spec *storeapi.ReadSpec) bool {
	return slices.ContainsFunc(rb.Store.Integrity.Loss().Spans, func(s lostspan.Span) bool { return s.Meets(spec) })
}

// Incomplete reports whether this node lacks rows of a table. Such a table is neither compared nor streamed.
func (rb *Rebuilder) Incomplete(id row.StorageID) bool {
	return rb.Unreadable(id) || rb.HasLost(&storeapi.ReadSpec{Storage: id})
}

// Unreadable reports whether none of this node's rows of a table may be read.
func (rb *Rebuilder) Unreadable(id row.StorageID) bool {
	return rb.pending.Contains(id) || rb.Outdated()
}

const rebuildJob = "rebuild"

// maxRebuildPause bounds the pause after a failed rebuild, which doubles from retryInterval on.
const maxRebuildPause = 5 * time.Second

var errNoSoundReplica = errors.New("no replica of the range is free of damage: restore a backup, or stop this node and " +
	"give the damaged rows up with nodedb scrub --data DIR --repair --accept-data-loss")

// Rebuild fetches the damaged rows that the store has cut out, until ctx ends. The node accepts writes meanwhile.
func (rb *Rebuilder) Rebuild(ctx context.Context) {
	var loggedAt time.Time
	pause := retryInterval
	step := func(ctx context.Context, run *background.Run) error {
		if len(rb.Store.Integrity.Loss().Spans) == 0 {
			run.Skip()
			run.Drained()
		}
		rb.Scheduler.SetUrgency(rebuildJob, sched.RecoveryUrgency)
		defer rb.Scheduler.SetUrgency(rebuildJob, 0)
		err := rb.rebuildAll(ctx)
		if err == nil {
			rb.waitsFor.Store(nil)
			pause = retryInterval
			return nil
		}
		rb.waitsFor.Store(new(err.Error()))
		if time.Since(loggedAt) > sayAgain && ctx.Err() == nil {
			loggedAt = time.Now()
			rb.Logger.Warn("corrupt rows have not been rebuilt yet; other replicas serve reads of them", "why", err)
		}
		run.After(pause)
		pause = min(2*pause, maxRebuildPause)
		return err
	}
	background.Loop(ctx, background.Job{Name: rebuildJob, AtStart: true, Wake: rb.Store.Integrity.LossChanged(), Step: step})
}

// WaitsFor says why damaged rows are not rebuilt, or returns "".
func (rb *Rebuilder) WaitsFor() string {
	if why := rb.waitsFor.Load(); why != nil {
		return *why
	}
	return ""
}

// rebuildAll is one attempt at all lost spans.
func (rb *Rebuilder) rebuildAll(ctx context.Context) error {
	loss, failed := rb.Store.Integrity.Salvage(ctx, salvager{rb})
	if failed != nil || len(loss.Spans) == 0 {
		return failed
	}
	missing, err := rb.Store.Integrity.Missing()
	if err != nil {
		return err
	}
	if rb.loss != loss {
		rb.loss, rb.progress = loss, map[lostspan.Span]*regained{}
	}
	for i, s := range loss.Spans {
		background.Progress(ctx, int64(i), int64(len(loss.Spans)), "ranges")
		if rb.progress[s] == nil {
			rb.progress[s] = &regained{}
		}
		err := rb.regain(ctx, s, missing, rb.progress[s])
		if err == nil {
			err = rb.serveAgain(loss, s)
		}
		failed = cmp.Or(failed, err)
	}
	if failed != nil {
		return failed
	}
	rb.Repairer.LostHints(rb.Self)
	rb.Rebuilt()
	return rb.rebuildAll(ctx) // which deletes the records of the cuts
}

// serveAgain ends the loss of a span whose rows are back. Whoever sees its log line can read them.
func (rb *Rebuilder) serveAgain(loss *lostspan.Loss, s lostspan.Span) error {
	if err := rb.Store.Integrity.Regained(loss, s); err != nil {
		return err
	}
	if t, _ := rb.ownParts(s); t != nil {
		rb.Logger.Warn("rebuilt corrupt rows from all replicas that have them",
			"table", t.FullName(), "from_token", s.First, "to_token", s.Last)
	}
	return nil
}

// ownParts returns the table of a span, and the parts of the span of which this node is a replica. The span of an index or
// of a dropped table has none.
func (rb *Rebuilder) ownParts(s lostspan.Span) (t *schema.Table, parts []vnodes.RangeReplicas) {
	view := rb.Cluster.View()
	t, ok := view.Catalog.TableByStorage(s.Storage)
	if !ok || t.Options.Memory {
		return nil, nil
	}
	placement, _, _ := view.PlacementOf(t)
	for _, rr := range placement.Ranges() {
		if rr.Replicas.Contains(rb.Self) {
			for _, part := range s.Within(rr.Range) {
				parts = append(parts, vnodes.RangeReplicas{Range: part, Replicas: rr.Replicas})
			}
		}
	}
	return t, parts
}

// salvager implements integrity.Salvager.
type salvager struct{ *Rebuilder }

// Wanted includes the ranges of earlier rings until the cleanup, which may have to hand their rows over.
func (s salvager) Wanted(lost lostspan.Span) (ranges []vnodes.Range) {
	t, parts := s.ownParts(lost)
	if t != nil && !s.ranges.CleanedUp(s.Cluster.View().Ring.Epoch()) {
		return []vnodes.Range{lost.Range()}
	}
	for _, part := range parts {
		ranges = append(ranges, part.Range)
	}
	return ranges
}

// MayBePurged includes the seal, because this node may have done its part of the agreement before the damage.
func (s salvager) MayBePurged(id row.StorageID, token vnodes.Token) int64 {
	h := s.Cluster.View().Horizons.At(id, token)
	return max(h.Sealed, h.Stale(0))
}

func (s salvager) Restore(ms []row.Mutation) error { return applyHealed(s.Store, ms) }

// Regain fetches a span from every other replica, because any of them may be the only other member of a write's quorum.
func (rb *Rebuilder) Regain(ctx context.Context, s lostspan.Span) error {
	return rb.regain(ctx, s, []lostspan.Span{s}, &regained{})
}

// regain continues Regain after earlier attempts. Ranges without missing tokens are whole after the salvage.
func (rb *Rebuilder) regain(ctx context.Context, s lostspan.Span, missing []lostspan.Span, so *regained) (failed error) {
	before := rb.Cluster.View()
	t, parts := rb.ownParts(s)
	if t == nil {
		return nil
	}
	name := t.Keyspace + "." + t.Name
	if layout := before.LayoutOf(t); so.done == nil || so.layout != layout {
		so.layout, so.from, so.done = layout, map[vnodes.Range]suppliers{}, map[vnodes.Range]bool{}
	}
	for _, part := range parts {
		isMissing := func(m lostspan.Span) bool { return m.Storage == s.Storage && len(m.Within(part.Range)) > 0 }
		if so.done[part.Range] || !slices.ContainsFunc(missing, isMissing) {
			continue
		}
		if so.from[part.Range] == nil {
			so.from[part.Range] = suppliers{}
		}
		if err := rb.regainPart(ctx, t, s, part, so.from[part.Range]); err != nil {
			failed = cmp.Or(failed, fmt.Errorf("%s: %w", name, err))
			continue
		}
		so.done[part.Range] = true
	}
	if failed != nil {
		return failed
	}
	if rb.Cluster.View().LayoutOf(t) != so.layout {
		return fmt.Errorf("%s: the ring changed during the rebuild", name)
	}
	rb.ranges.renewShards(t) // the newest sums of this node's shards may have been in the damage, and in a hint
	return nil
}

// regainPart fetches a range of a lost span, and decides on its withheld rows. whole is that of fetchFromAll.
func (rb *Rebuilder) regainPart(
	ctx context.Context, t *schema.Table, s lostspan.Span, part vnodes.RangeReplicas, whole suppliers,
) error {
	if len(whole) == 0 {
		if err := rb.redoCommits(ctx, t, part.Range, part.Replicas); err != nil {
			return err
		}
	}
	j, replicas := streamJob{table: t, span: part.Range, tries: 1, salvaged: true}, rb.ranges.presentReplicas(part.Replicas)
	err := rb.fetchFromAll(ctx, j, replicas, whole)
	if errors.Is(err, errNoSoundReplica) && rb.Cluster.View().Catalog.IsDerived(t.Storage) {
		err = rb.Store.Integrity.RequireRecheck(t.Storage) // which has it rebuilt from the rows of its table
	}
	if errors.Is(err, errNoSoundReplica) && rb.Store.Integrity.LossAccepted(s) {
		err = rb.acceptLoss(ctx, j, replicas, whole)
	}
	if err == nil {
		err = rb.restoreUnpurged(ctx, j, rb.damagedReplicas(replicas, whole))
	}
	if err != nil {
		return err
	}
	return rb.Store.Integrity.DropWithheld(t.Storage, part.Range)
}

// acceptLoss completes a range that is damaged on all replicas with what they withhold.
func (rb *Rebuilder) acceptLoss(ctx context.Context, j streamJob, replicas []*vnodes.Node, whole suppliers) error {
	if err := rb.restoreUndecidable(ctx, j, rb.damagedReplicas(replicas, whole)); err != nil {
		return err
	}
	// A replica that has accepted its loss meanwhile serves what it withheld.
	if err := rb.fetchFromAll(ctx, j, replicas, whole); err != nil && !errors.Is(err, errNoSoundReplica) {
		return err
	}
	rb.Logger.Error("corrupt rows are LOST where all their copies were in damaged blocks; all other rows are kept",
		"table", j.table.FullName(), "after_token", j.span.Start, "to_token", j.span.End)
	return rb.Store.Integrity.RequireRecheck(j.table.Storage)
}

// redoCommits restores lightweight transactions that only this replica had committed when it lost a range's rows. It
// must run before the rows are fetched, so that those include what other replicas commit in between.
func (rb *Rebuilder) redoCommits(
	ctx context.Context, t *schema.Table, span vnodes.Range, owners *vnodes.Replicas,
) error {
	replicas := owners.Datacenters().Counted(owners.Old)
	for _, part := range (lostspan.Span{First: vnodes.MinToken, Last: vnodes.MaxToken}).Within(span) {
		has, err := rb.Replica.Acceptor.HasRounds(t.Storage, part)
		if err != nil {
			return err
		}
		// A majority accepted each value, so one of the other replicas that answer has it if at most this many fail.
		tolerated := len(replicas)/2 - 1
		for _, from := range replicas {
			if !has || from.ID == rb.Self || from.State == vnodes.StateRemoving {
				continue
			}
			err := errReplicasDown
			var redoErr error
			if job := (streamJob{table: t, span: part, from: from, tries: 1}); rb.Cluster.Alive(from.ID) {
				err = rb.ranges.readPaxosState(ctx, job, func(paxosState []storeapi.Pair) error {
					redoErr = rb.Replica.Acceptor.Redo(paxosState)
					return redoErr
				})
			}
			if redoErr != nil {
				return fmt.Errorf("restoring the commits that %s has accepted: %w", from.Address, redoErr)
			}
			if err == nil {
				continue
			}
			if tolerated--; tolerated < 0 {
				return fmt.Errorf("reading the Paxos state of %s: %w", from.Address, err)
			}
		}
	}
	return nil
}

// isIncomplete reports whether a replica has refused a read because it knows that rows are missing.
func isIncomplete(err error) bool {
	remote, ok := errors.AsType[*rpc.RemoteError](err)
	return ok && remote.Code == rpc.CodeDamaged
}

// awaitedReplicas returns the other replicas that have yet to supply a whole range.
func (rb *Rebuilder) awaitedReplicas(replicas []*vnodes.Node, done suppliers) []*vnodes.Node {
	return slices.DeleteFunc(slices.Clone(replicas), func(n *vnodes.Node) bool {
		return n.ID == rb.Self || n.State == vnodes.StateRemoving || done[n.ID]
	})
}

// fetchFromAll fetches a range from the other replicas, without those that are being removed. A replica that has lost rows
// of the range sends what remains, because two such replicas would wait for each other. At least one must be whole.
// It skips the replicas in done, and adds to them even if others are down.
func (rb *Rebuilder) fetchFromAll(ctx context.Context, j streamJob, replicas []*vnodes.Node, done suppliers) error {
	var down error
	sources := slices.DeleteFunc(rb.awaitedReplicas(replicas, done), func(n *vnodes.Node) bool {
		alive := rb.Cluster.Alive(n.ID)
		if !alive && down == nil {
			down = fmt.Errorf("%s is down", n.Address)
		}
		return !alive
	})
	var damaged []string
	for _, j.from = range sources {
		j.remains = false
		err := rb.ranges.fetch(ctx, j)
		if err == nil {
			done[j.from.ID] = true
		} else if isIncomplete(err) {
			if down != nil { // it is asked again, and may be whole by then
				continue
			}
			j.remains, damaged = true, append(damaged, j.from.Address)
			err = rb.ranges.fetch(ctx, j)
		}
		if err != nil {
			return fmt.Errorf("from %s: %w", j.from.Address, err)
		}
	}
	if down != nil || len(done) == 0 {
		return cmp.Or(down, errNoSoundReplica)
	}
	if damaged != nil {
		rb.Logger.Warn("a range was damaged on several replicas; a write is lost if all its copies were in damaged blocks",
			"table", j.table.FullName(), "after_token", j.span.Start, "to_token", j.span.End, "also_on", damaged)
	}
	return nil
}

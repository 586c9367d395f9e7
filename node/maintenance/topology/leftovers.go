package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// regainedSnapshotTimeout bounds how long the snapshot of regained ranges holds up the metadata log.
const regainedSnapshotTimeout = time.Minute

// Leftovers runs the cleanup early for the ranges that this node is about to gain. A former replica may still have old
// rows of them. Streaming would not correct those rows if the range has lost its replicas since, because the later
// writes and tombstones are lost too.
type Leftovers struct {
	tm       *Manager
	attached chan struct{} // closed once the Manager has its Parts; the metadata log may apply entries before
}

// Drop is the metadata log's BeforeApply, because old rows can't be told from new ones once the node accepts writes. The
// log must not wait for a failing disk, so failures are only logged. The error is that of ctx.
func (l *Leftovers) Drop(ctx context.Context, now, next *metalog.State) error {
	tm := l.tm
	regained, lost := regainedRanges(now, next, tm.Self), lostWhileArriving(now, next, tm.Self)
	if len(regained)+len(lost) == 0 {
		return nil
	}
	select {
	case <-l.attached:
	case <-ctx.Done():
		return ctx.Err()
	}
	err := l.dropChanges(next, slices.Concat(regained, lost))
	if !tm.CleanedUp(now.RingEpoch) {
		err = errors.Join(err, l.dropRows(ctx, now, next, regained))
	}
	if err != nil && ctx.Err() == nil {
		tm.Logger.Error("cannot delete old rows of ranges that return to this node; if a range has lost all its replicas, "+
			"deleted rows may reappear in it", "why", err)
	}
	return ctx.Err()
}

func (l *Leftovers) dropRows(ctx context.Context, now, next *metalog.State, regained []unownedRanges) (failed error) {
	tm := l.tm
	limited, cancel := context.WithTimeout(ctx, regainedSnapshotTimeout)
	defer cancel()
	err := tm.snapshotUnowned(limited, now, fmt.Sprint(snapshot.MovedPrefix, next.RingEpoch, "-leftovers"), regained)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		tm.Logger.Error("automatic snapshot failed; old rows of ranges that return to this node are deleted without a "+
			"snapshot", "why", err)
	}
	for _, f := range regained {
		for _, r := range f.ranges {
			_, err := tm.dropRange(ctx, now, f.table, r) // the ring can't change meanwhile
			failed = cmp.Or(failed, err)
		}
	}
	return failed
}

func (l *Leftovers) dropChanges(next *metalog.State, regained []unownedRanges) (failed error) {
	for _, f := range regained {
		t, _ := next.Catalog.TableByStorage(f.table.Storage)
		if t.Log == nil {
			continue
		}
		losing := lostStreams(next, t, lostRanges)
		for _, r := range f.ranges {
			failed = cmp.Or(failed, l.tm.Changes.DropLeftovers(t.Log, r, losing))
		}
	}
	return failed
}

// lostWhileArriving returns the ranges of logged tables that move to a node, and whose old replicas are all being removed.
// The node has kept its outbox entries of them if the move began before the removal. It is pure.
func lostWhileArriving(now, next *metalog.State, self vnodes.HostID) (all []unownedRanges) {
	if now.RingEpoch == next.RingEpoch || !slices.ContainsFunc(next.Ring.Nodes(), isRemoving) {
		return nil
	}
	for _, t := range next.Catalog.Stored() {
		if t.Log == nil {
			continue
		}
		var ranges []vnodes.Range
		for _, rr := range next.Ring.Place(next.Catalog.ReplicationOf(t, next.Ring)).Ranges() {
			if vnodes.Includes(rr.Replicas.New, self) && !slices.ContainsFunc(rr.Replicas.Old, takesPart) {
				ranges = vnodes.AppendRange(ranges, rr.Range)
			}
		}
		if len(ranges) > 0 {
			all = append(all, unownedRanges{t, ranges})
		}
	}
	return all
}

// regainedRanges returns the ranges that a node gains between two states, with the tables of the first. There may have
// been other states between them. It is pure.
//
// Invariant: the node's rows of these ranges were streamed to other replicas, or come from a move that was cancelled. So
// it leaves out the ranges that an absent node, or one whose datacenter is not active, may have to hand over.
func regainedRanges(now, next *metalog.State, self vnodes.HostID) (all []unownedRanges) {
	me, member := next.Ring.Node(self)
	if now.RingEpoch == next.RingEpoch || !member || !next.Moving() && !next.Absences.Has(self) ||
		now.Ring.Status(me.DC) != vnodes.Active || next.Ring.Status(me.DC) != vnodes.Active {
		return nil
	}
	own := next.Absences.Of(self)
	for _, ks := range next.Catalog.Placed(next.Ring) {
		var gained []vnodes.RangeReplicas
		for _, rr := range next.Ring.Place(ks.Replication).Ranges() {
			if vnodes.Includes(rr.Replicas.New, self) && (own != nil || !vnodes.Includes(rr.Replicas.Old, self)) {
				gained = append(gained, rr)
			}
		}
		if len(gained) == 0 {
			continue
		}
		for _, t := range ks.Tables.Sorted() {
			was, existed := now.Catalog.TableByStorage(t.Storage)
			if !existed {
				continue
			}
			var ranges []vnodes.Range
			before := now.Ring.Place(now.Catalog.ReplicationOf(was, now.Ring))
			for _, rr := range gained {
				for at := rr.Range.Lower(); at != rr.Range.Upper(); {
					replicas, end := before.RunAfter(at)
					part := vnodes.RangeBetween(at, vnodes.Earlier(end, rr.Range.Upper()))
					owes := own.Meets(row.Owes, t.Storage, part) || now.Absences.Of(self).Meets(row.Owes, t.Storage, part)
					if at = part.Upper(); !owes && regains(self, replicas, rr.Replicas, own.Meets(row.Lacks, t.Storage, part)) {
						ranges = vnodes.AppendRange(ranges, part)
					}
				}
			}
			if len(ranges) > 0 {
				all = append(all, unownedRanges{was, ranges})
			}
		}
	}
	return all
}

// regains reports whether a new replica of a range was no replica of it in an earlier state. lacks says that a move has
// ended without the node, which has yet to fetch the range.
//
// A node that has skipped states while it was absent keeps the rows of which it was a replica before. It still serves
// them, and they may be the only copy of a write.
func regains(self vnodes.HostID, before, after *vnodes.Replicas, lacks bool) bool {
	return !before.Contains(self) && (lacks || !vnodes.Includes(after.Old, self))
}

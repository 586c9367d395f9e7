package transactional

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides what goes on without a datacenter on standby, and repeats it when that datacenter is back.
// DESIGN.md has the reasons.

// attendance says which members a barrier requires.
type attendance bool

const (
	allMembers     attendance = false
	awaitedMembers attendance = true
)

// attendanceFor returns which members the pending work of a table requires. A datacenter on standby can acknowledge
// plain writes under an old schema. An index can take those up later, but transactions and a change log cannot.
func attendanceFor(t *schema.Table) attendance {
	if t.MigratingSince != 0 || startingLog(t) && t.MayGetPlainWrites() {
		return allMembers
	}
	return awaitedMembers
}

// awaitedOf returns the replicas of a range that count: those that are awaited, or all if none is.
func awaitedOf(ring *vnodes.Ring, replicas []*vnodes.Node) []*vnodes.Node {
	if !slices.ContainsFunc(replicas, ring.Awaited) {
		return replicas
	}
	return slices.DeleteFunc(slices.Clone(replicas), func(n *vnodes.Node) bool { return !ring.Awaited(n) })
}

// leavesOut reports whether work on a table goes on without some members. It does not if only they store a range.
func leavesOut(v *view.View, t *schema.Table, who attendance) bool {
	if who == allMembers || v.Ring.RequireAwaited(vnodes.Replication{}) == nil {
		return false
	}
	place, _, ok := v.PlacementOf(t)
	return !ok || !slices.ContainsFunc(place.Ranges(), func(r vnodes.RangeReplicas) bool {
		return !slices.ContainsFunc(r.Replicas.Old, v.Ring.Awaited)
	})
}

// attending returns the members that take part in the work on a table.
func (k *Keeper) attending(v *view.View, t *schema.Table, who attendance) []metalog.Member {
	if !leavesOut(v, t, who) {
		return k.members()
	}
	return slices.DeleteFunc(k.members(), func(m metalog.Member) bool { return !v.Ring.Awaited(&m.Node) })
}

// Blocked returns why the pending work of a table cannot finish now, or nil: a member that it requires is down, or a
// *vnodes.StandbyError.
func (k *Keeper) Blocked(t *schema.Table) error {
	if attendanceFor(t) == allMembers {
		return k.missing(k.Node.View(), t, allMembers, nil)
	}
	return k.missing(k.Node.View(), t, awaitedMembers, k.down(t, awaitedMembers))
}

// missing returns an error that names a required member or datacenter which cannot take part, or nil. The absent members
// are required only if too few replicas remain without them.
func (k *Keeper) missing(v *view.View, t *schema.Table, who attendance, absent absentees) error {
	if err := v.Ring.RequireAwaited(vnodes.Replication{}); err != nil && who == allMembers {
		return err
	}
	for _, m := range k.attending(v, t, who) {
		if !absent.has(m.ID) && !k.alive(m.ID) {
			return downError(&m.Node)
		}
	}
	return absent.checkQuorums(v, t)
}

// mustMark reports whether the build of an index goes on without a datacenter, and the catalog does not say so yet.
func mustMark(v *view.View, t *schema.Table) bool {
	return !t.Provisional && (building(t) != nil || buildingGlobal(t) != nil) && leavesOut(v, t, attendanceFor(t))
}

// confirmable reports whether the indexes of a table are provisional, and all datacenters are back.
func confirmable(v *view.View, t *schema.Table) bool {
	return t.Provisional && v.Ring.RequireAwaited(vnodes.Replication{}) == nil
}

// confirm takes the next step of repeating the builds: a step of a pass, or the report. The indexes stay in use
// meanwhile, because they lack at most rows that have only just arrived.
func (k *Keeper) confirm(ctx context.Context, t *schema.Table, p *passes) error {
	if complete, err := k.advance(ctx, t, p, k.confirmPage); !complete {
		return err
	}
	return k.report(ctx, t, schema.TxnChange{Confirmed: t.Epoch})
}

// confirmPage is a pageFunc that adds what the indexes lack.
func (k *Keeper) confirmPage(ctx context.Context, t *schema.Table, c *pass) (last bool, err error) {
	for _, x := range t.Indexes.Global() {
		if !c.done[x.Storage] {
			return false, k.confirmGlobal(ctx, t, x, c)
		}
	}
	for _, x := range t.Indexes.Unique() {
		if !c.done[x.Unique.Claims] {
			return false, k.confirmUnique(ctx, t, x, c)
		}
	}
	return true, nil
}

func (k *Keeper) confirmGlobal(ctx context.Context, t *schema.Table, x *schema.Index, c *pass) error {
	if c.claims != x.Storage {
		c.scan = scan{claims: x.Storage, entries: k.Entries.ScanEntries(t, x, wholeRing)}
	}
	if err := c.entries.Build(ctx); err != nil {
		return fmt.Errorf("global index %s: %w", x.Name, err)
	}
	c.done[x.Storage] = c.entries.Done
	return nil
}

func (k *Keeper) confirmUnique(ctx context.Context, t *schema.Table, x *schema.Index, c *pass) error {
	if c.claims != x.Unique.Claims {
		c.scan = scan{claims: x.Unique.Claims}
	}
	next, err := k.Executor.Constraints(ctx, nil).ClaimRows(t, x, c.after)
	if errors.As(err, new(*constraints.DuplicateError)) { // its text has the value, which must not reach the log
		return fmt.Errorf("a write that was in progress during a failover has duplicated a value of unique index %s: "+
			"find the rows with GROUP BY, and delete or change one", x.Name)
	}
	if err == nil {
		c.after, c.done[x.Unique.Claims] = next, next == nil
	}
	return err
}

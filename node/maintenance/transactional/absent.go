package transactional

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file lets work go on without the members that are down. DESIGN.md has the reasons.

// repairPageRows is the size of the pages that a pass repairs.
var repairPageRows = sizes.Vary("transactional.repairPageRows", 512, 2)

// absentees are the members that a barrier or a scan leaves out. They may be running, and have clients.
type absentees []vnodes.HostID

func absentAmong(members []metalog.Member, present func(vnodes.HostID) bool) (absent absentees) {
	for i := range members {
		if id := members[i].ID; !present(id) {
			absent = append(absent, id)
		}
	}
	return absent
}

func (a absentees) has(id vnodes.HostID) bool { return slices.Contains(a, id) }

// removeFrom deletes the absentees from a list, in place.
func (a absentees) removeFrom(members []metalog.Member) []metalog.Member {
	return slices.DeleteFunc(members, func(m metalog.Member) bool { return a.has(m.ID) })
}

// down returns the members that would take part in the work on a table, but are down.
func (k *Keeper) down(t *schema.Table, who attendance) absentees {
	return absentAmong(k.attending(k.Node.View(), t, who), k.alive)
}

func downError(n *vnodes.Node) error {
	return fmt.Errorf("node %s is down: start, replace or remove it", n.Address)
}

// checkQuorums fails unless a majority of each range's replicas remains. Plain writes and the entries of global indexes
// require that in each datacenter, because of LOCAL_QUORUM.
func (a absentees) checkQuorums(v *view.View, t *schema.Table) error {
	if len(a) == 0 {
		return nil
	}
	tables := []*schema.Table{t}
	for _, x := range t.Indexes.Global() {
		tables = append(tables, x.EntriesTable(t))
	}
	for _, x := range t.Indexes.Unique() {
		tables = append(tables, x.ClaimsTable(t))
	}
	local := t.MayGetPlainWrites() || len(t.Indexes.Global()) > 0
	for _, stored := range tables {
		place, _, ok := v.PlacementOf(stored)
		if !ok {
			continue
		}
		for _, r := range place.Ranges() {
			for _, side := range [][]*vnodes.Node{r.Replicas.Old, r.Replicas.New} {
				if n := a.required(awaitedOf(v.Ring, side), local); n != nil {
					return downError(n)
				}
			}
		}
	}
	return nil
}

// required returns an absent replica without which there is no majority, or nil. With local, each datacenter requires one.
func (a absentees) required(replicas []*vnodes.Node, local bool) *vnodes.Node {
	for _, missing := range replicas {
		if !a.has(missing.ID) {
			continue
		}
		lead := 0
		for _, n := range replicas {
			switch {
			case local && n.DC != missing.DC:
			case a.has(n.ID) || n.State == vnodes.StateRemoving:
				lead--
			default:
				lead++
			}
		}
		if lead <= 0 {
			return missing
		}
	}
	return nil
}

// pass is a barrier, and then a scan of all replicas, among the members that are up.
type pass struct {
	layout uint64 // see View.LayoutOf; from before the barrier
	absent absentees
	done   map[row.StorageID]bool // by an index's claims or entries
	scan
}

// passes is this node's progress with work that requires every member, but not all at once. The work is complete when
// every two members have attended a pass together: one may have held a hint for the other.
type passes struct {
	work    []uint64 // see workOf
	ended   []*pass
	current *pass
}

// workOf identifies what the passes of a table are for. Passes that began before some work don't count for it.
func workOf(t *schema.Table) []uint64 {
	work := []uint64{t.MigratingSince, 0}
	if startingLog(t) {
		work[1] = uint64(t.Log.Storage)
	}
	for _, x := range t.Indexes.Global() {
		work = append(work, uint64(x.Storage))
	}
	for _, x := range t.Indexes.Unique() {
		work = append(work, uint64(x.Unique.Claims))
	}
	return work
}

// covers reports whether every two of some members have attended one of the ended passes together.
func (p *passes) covers(members []metalog.Member) bool {
	if len(p.ended) == 0 {
		return false
	}
	for i := range members {
		if !p.ended[0].absent.has(members[i].ID) {
			continue
		}
		for j := range members {
			together := func(e *pass) bool { return !e.absent.has(members[i].ID) && !e.absent.has(members[j].ID) }
			if !slices.ContainsFunc(p.ended, together) {
				return false
			}
		}
	}
	return true
}

// complete reports whether the work is done. A move may have taken rows from an absent member to one that had attended
// already, so partial passes count only under the same layout. The others are forgotten only here, or else each move would
// start a scan.
func (p *passes) complete(members []metalog.Member, layout uint64) bool {
	if p.covers(members) {
		p.ended = slices.DeleteFunc(p.ended, func(e *pass) bool { return len(e.absent) > 0 && e.layout != layout })
	}
	return p.covers(members)
}

// pageFunc does the next page of a pass's scan, and reports whether the scan has ended.
type pageFunc func(context.Context, *schema.Table, *pass) (last bool, err error)

// advance takes the next step of the passes: a barrier, or a page. It fails while a new pass would add nothing.
func (k *Keeper) advance(ctx context.Context, t *schema.Table, p *passes, page pageFunc) (complete bool, err error) {
	if work := workOf(t); !slices.Equal(work, p.work) {
		*p = passes{work: work}
	}
	v, c := k.Node.View(), p.current
	if c == nil {
		k.adoptPasses(t, p)
		if p.complete(k.members(), v.LayoutOf(t)) {
			return true, nil
		}
		return false, k.beginPass(ctx, v, t, p)
	}
	present := func(id vnodes.HostID) bool { return k.alive(id) && !c.absent.has(id) }
	if absent := absentAmong(k.members(), present); !slices.Equal(absent, c.absent) {
		if err := k.missing(v, t, allMembers, absent); err != nil || v.LayoutOf(t) != c.layout {
			p.current = nil
			return false, err
		}
		c.absent = absent
	}
	last, err := page(coordinator.WithoutReplicas(ctx, c.absent), t, c)
	if last && err == nil {
		p.ended, p.current = append(p.ended, c), nil
		k.sharePasses(t, p)
	} else if err != nil && len(c.absent) > 0 && v.LayoutOf(t) != c.layout { // the absentees may be a majority now
		p.current = nil
	}
	return false, err
}

func (k *Keeper) beginPass(ctx context.Context, v *view.View, t *schema.Table, p *passes) error {
	absent := k.down(t, allMembers)
	if p.covers(absent.removeFrom(k.members())) {
		return k.missing(v, t, allMembers, nil)
	}
	if err := k.barrier(ctx, t, allMembers, absent, stepDrain, stepDeliver); err != nil {
		return err
	}
	p.current = &pass{layout: v.LayoutOf(t), absent: absent, done: map[row.StorageID]bool{}}
	return nil
}

// settleWrites takes the next step towards having every write of an older schema on a quorum.
func (k *Keeper) settleWrites(ctx context.Context, t *schema.Table, p *passes) (done bool, err error) {
	who := attendanceFor(t)
	absent := k.down(t, who)
	if who == allMembers && len(absent) > 0 {
		return k.advance(ctx, t, p, k.repairPage)
	}
	err = k.barrier(ctx, t, who, absent, stepDrain, stepDeliver, stepRepair)
	return err == nil, err
}

// repairPage is a pageFunc. Its read repairs the replicas that are present.
func (k *Keeper) repairPage(ctx context.Context, t *schema.Table, c *pass) (last bool, err error) {
	cluster := k.Executor.Cluster()
	r := &coordinator.ReadRequest{Level: consistency.AllExisting, Table: t, Spec: storeapi.ReadSpec{
		Storage: t.Storage, Range: wholeRing, After: c.after, RowLimit: repairPageRows, Now: cluster.Seconds(),
	}}
	page, err := coordinator.ReadAndWait(ctx, cluster.Read, r)
	if err != nil {
		return false, err
	}
	_, stop, err := row.PageMutations(t.Storage, page)
	if err != nil {
		return false, err
	}
	c.after = stop
	return stop == nil, nil
}

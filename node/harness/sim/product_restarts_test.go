package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// oldCopyBound is how long a node may run on an old copy of its disk once all its peers are up.
const oldCopyBound = 2 * time.Minute

// prepareRestarts ends what would make the restart of any member lose data or change the ring.
func (r *productRun) prepareRestarts() {
	if r.fault.failover.datacenter != "" {
		r.heal()
	}
	if r.moves.wish != 0 || slices.ContainsFunc(r.members(), r.givenUp) {
		r.withdrawWish()
	}
}

// powerOff ends the processes of all members. It heals nothing first, so what a node has missed stays missing.
func (r *productRun) powerOff(how string) {
	for _, i := range r.members() {
		if how == "stop" {
			r.stop(i)
		} else {
			r.nodes.all[i].crash(disk.Cut{})
		}
	}
	r.endFaults()
}

// outage ends all members, and starts them one by one in a drawn order. After each start, clients try the part of the
// cluster that is up. With disk=old, the first node starts from an old copy of its disk, until it is refused.
func (r *productRun) outage(s productStep) stepOutcome {
	r.prepareRestarts()
	r.deliverHints()
	order := r.joined()
	r.w.rand("order "+s.text("order")).Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	old := s.text("disk") == "old" && len(order) > 1
	if old {
		if r.fault.diskOf == 0 {
			r.copyDisk(s.with("node", fmt.Sprint(order[0])))
		}
		r.sleep(time.Second) // its peers learn of the start after the copy, which may have been the last step
		first := slices.Index(order, r.fault.diskOf)
		order[0], order[first] = order[first], order[0]
	}
	if s.is("behind") && len(order) > 1 { // the second node to start has missed the latest writes
		writes := s.with("node", fmt.Sprint(order[1])).with("how", "crash").with("level", "quorum")
		claims := r.needApp() != nil && r.app.replication.Quorum() > 1
		if claims {
			r.needClaims()
		}
		if r.missWrites(writes); claims {
			r.claimKey(s.with("node", fmt.Sprint(order[0])).with("clients", "1"))
		}
		r.prepareRestarts()
	}
	if old && r.app != nil && r.app.replication.Quorum() < 2 {
		r.dropApp() // the old copy may be the only replica
	}
	tables := r.quorumTables()
	r.powerOff(s.text("how"))
	putBack := func() {}
	if old {
		putBack = r.startOldCopy(order[0])
	}
	for _, i := range order {
		if !old || i != order[0] {
			r.nodes.all[i].turnOn() // and does not wait, because a node may wait for its peers
		}
		r.sleep(time.Duration(s.number("seconds")) * time.Second)
		r.tryNode(s, i, tables)
	}
	putBack()
	r.start(r.members()...)
	r.awaitContact()
	r.checkNodesWrite()
	return stepRan
}

// startOldCopy starts a node from the copy of its disk. putBack waits until the node has given up, and gives the machine
// its own disk again.
func (r *productRun) startOldCopy(i int) (putBack func()) {
	n := r.nodes.all[i]
	own, accepts := n.disk.mu.mem, n.acceptsOutdated
	n.disk.mu.mem, n.acceptsOutdated, r.fault.diskOf = r.fault.disk, false, 0
	n.turnOn()
	l := n.alive()
	n.expect(l, disk.Cut{})
	return func() {
		for _, other := range r.members() {
			if other != i {
				r.nodes.all[other].turnOn()
			}
		}
		r.await("old copy", oldCopyBound, func() string {
			if n.alive() == l {
				return fmt.Sprintf("node %d still runs on an old copy of its disk", i)
			}
			return ""
		})
		n.disk.mu.mem, n.acceptsOutdated = own, accepts
	}
}

// quorumTables returns the tables whose reads need more than one node. A node that is alone cannot know what it missed.
func (r *productRun) quorumTables() []*model.Table {
	return slices.DeleteFunc(r.db.Tables(), func(t *model.Table) bool {
		return r.level(t) != consistency.Quorum || r.placed(t).Quorum() < 2
	})
}

// tryNode reads the tables and claims the latest keys again, through a node that need not work. If it answers, the
// answer has to be right.
func (r *productRun) tryNode(s productStep, via int, tables []*model.Table) {
	if r.wakeClients(); r.app != nil {
		keys := r.app.claimedKeys()
		for _, key := range keys[max(0, len(keys)-2):] {
			r.startClaim(s.with("node", fmt.Sprint(via)), 0, key)
		}
	}
	for _, t := range tables {
		begun := time.Now()
		r.nodes.started = begun
		if rows, err := r.send(via, history.Statement{CQL: r.selectAll(t), Level: consistency.Quorum}); err == nil {
			r.compareRows(fmt.Sprintf("%s through node %d, after its start", t.FullName(), via), t, rows, r.viewSince(t, begun))
		}
	}
	r.sleep(headStart)
}

// bootWithClock starts a node with a wrong clock, beside its peers or as the first after an outage. Clients try it. Then
// the clock is corrected, with a restart or without. A cluster of one node is left out: nothing can tell it the time.
func (r *productRun) bootWithClock(s productStep) stepOutcome {
	r.deliverHints()
	r.withdrawWish()
	r.settle()
	if len(r.joined()) < 2 || !s.is("alone") && len(r.joined()) < 3 {
		return stepSkipped
	}
	if r.app != nil && r.app.replication.Quorum() < 2 {
		r.dropApp() // the node could acknowledge writes by itself
	}
	i, tables := r.coordinator(s), r.quorumTables()
	n := r.nodes.all[i]
	if r.stop(i); s.is("alone") {
		r.powerOff("stop")
	}
	n.skew.Store(int64(time.Duration(s.number("hours")) * time.Hour))
	n.turnOn()
	r.sleep(noticed)
	r.tryNode(s, i, tables)
	for _, t := range tables { // no row has this key
		_, _ = r.send(i, history.Statement{CQL: "DELETE FROM " + t.FullName() + " WHERE p = -2", Level: consistency.Quorum})
	}
	if s.is("restart") {
		r.stop(i)
	}
	n.skew.Store(0)
	r.start(r.members()...)
	r.awaitContact()
	r.checkNodesWrite()
	return stepRan
}

// checkNodesWrite requires that every node accepts writes, and gives them the present time.
func (r *productRun) checkNodesWrite() {
	if r.needApp() == nil {
		return
	}
	r.needTable("stamps", "(id int PRIMARY KEY, n int)"+plainWrites)
	for _, i := range r.usable() {
		id := r.next()
		r.await("no writes", retryBound, func() string {
			text := fmt.Sprintf("INSERT INTO %s.stamps (id, n) VALUES (%d, 0) USING UPSERT", appSchema, id)
			if _, err := r.send(i, history.Statement{CQL: text, Level: consistency.Quorum}); err != nil {
				return fmt.Sprintf("node %d, with all nodes up and all clocks right: %v", i, err)
			}
			return ""
		})
		read := fmt.Sprintf("SELECT writetime(n) FROM %s.stamps WHERE id = %d", appSchema, id)
		got := numbersIn(fmt.Sprint(r.insist(i, nil, history.Statement{CQL: read, Level: consistency.Quorum})))
		if len(got) != 1 || !r.fault.leapt && time.Until(time.UnixMicro(int64(got[0]))) > clockLead {
			r.failf("wrong time", "a write through node %d at %d has the timestamp %v", i, time.Now().UnixMicro(), got)
		}
	}
}

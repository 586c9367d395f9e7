package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// productFault is what is wrong with the cluster. There are up to two faults at a time. They last until a step heals
// them, or until a request can't succeed without that.
type productFault struct {
	active   []activeFault
	failover productFailover
	// absent are the nodes of a large cluster that are down. No step heals that, and all must work without them.
	absent []int

	recovering time.Duration // spent in awaitHealth and awaitReturn, which a request that heals the faults does not count

	hinted bool // a write at ANY may exist only as a hint
	leapt  bool // all clocks were a year ahead, so the nodes' own timestamps are

	diskOf int // the node of which disk is a copy; 0: none
	disk   *disk.MemFS
	diskDB model.Database // what the database held when the copy was made
}

// activeFault is one fault. node is 0 if it affects all nodes.
type activeFault struct {
	how  string
	node int
}

func (r *productRun) healthy() bool { return len(r.fault.active) == 0 }

// hasFault reports whether a fault of one of these kinds is active.
func (r *productRun) hasFault(kinds ...string) bool {
	return slices.ContainsFunc(r.fault.active, func(f activeFault) bool { return slices.Contains(kinds, f.how) })
}

func (r *productRun) faulty(node int) bool {
	return slices.Contains(r.fault.absent, node) ||
		slices.ContainsFunc(r.fault.active, func(f activeFault) bool { return f.node == node })
}

// heal ends all faults. It repairs nothing.
func (r *productRun) heal() {
	if r.healthy() {
		return
	}
	hung := r.hasFault("hang")
	if off := r.endFaults(); len(off) > 0 {
		r.start(off...)
	}
	r.awaitContact()
	if hung {
		r.awaitHealth()
	}
	r.awaitReturn()
}

// endFaults heals the network and the clocks, and returns the nodes that faults have turned off.
func (r *productRun) endFaults() (off []int) {
	r.w.history.say("healing")
	r.w.net.HealAll()
	r.w.net.SetFaults(quietNetwork)
	for _, f := range r.fault.active {
		switch f.how {
		case "crash", "stop":
			off = append(off, f.node)
		case "clock":
			r.nodes.all[f.node].skew.Store(0)
		case "hang":
			r.nodes.all[f.node].disk.endHang()
		}
	}
	r.fault.active = nil
	return off
}

func (r *productRun) healStep(productStep) stepOutcome {
	if r.healthy() {
		return stepSkipped
	}
	r.heal()
	return stepRan
}

// needMetadata heals the fault unless a majority of the metadata voters is sure to answer.
func (r *productRun) needMetadata() {
	if r.healthy() || r.failedOver() {
		return
	}
	voters := len(r.metadata(r.usable()[0]).Voters)
	if voters < 3 || r.moves.running || r.fault.failover.datacenter != "" || len(r.fault.active) > 1 || r.hasFault("lossy", "clock") {
		r.heal()
	}
}

// deliverHints waits until writes at ANY have reached their replicas.
func (r *productRun) deliverHints() {
	if !r.fault.hinted {
		return
	}
	r.fault.hinted = false
	r.settle()
	r.awaitNoHints()
}

func (r *productRun) awaitNoHints() {
	r.await("hints", quietBound, func() string {
		for _, n := range r.nodes.all[r.usable()[0]].alive().running().Status().Nodes {
			if n.PendingHints > 0 || n.OpenBatches > 0 {
				return fmt.Sprintf("%s has %d hints waiting for it, and %d open batches", n.Address, n.PendingHints, n.OpenBatches)
			}
		}
		return ""
	})
}

// makeRoom heals the faults, unless the step adds a second one. A wrong clock stays alone, because only a majority of
// right clocks can overrule it.
func (r *productRun) makeRoom(s productStep) {
	if s.args["second"] != "yes" || len(r.fault.active) > 1 || len(r.usable()) < 2 || r.hasFault("clock") || s.args["how"] == "clock" {
		r.heal()
	}
}

func (r *productRun) down(s productStep) stepOutcome {
	r.makeRoom(s)
	if r.moves.wish != 0 {
		r.withdrawWish()
	}
	// A node that is down while others have it in join_without is lost by the operator's own word.
	i := chooseNode(s, "node", slices.DeleteFunc(r.usable(), r.givenUp))
	how := s.text("how")
	if i == 0 || len(r.joined()) < 2 || how == "clock" && (len(r.ring) < 3 || r.moves.running) {
		return stepSkipped
	}
	if how == "crash" {
		r.crashInShuffle(i)
	}
	r.fault.active = append(r.fault.active, activeFault{how, i})
	switch how {
	case "stop":
		r.stop(i)
	case "isolate", "isolate-unnoticed":
		for other := 1; other <= lastNode; other++ {
			if other != i {
				r.w.net.Partition([]string{ip(i)}, []string{ip(other)})
			}
		}
	case "hang":
		r.nodes.all[i].hangDisk()
		r.sleep(avoided)
	case "deaf":
		r.w.net.Deafen(ip(i), rpc.VerbWrite)
	case "clock":
		r.nodes.all[i].skew.Store(int64(time.Hour))
	}
	if slices.Contains(noticedFaults, how) {
		r.sleep(noticed)
	}
	return stepRan
}

// noticedFaults are those whose step waits until the other nodes see the faulty one as down.
var noticedFaults = []string{"crash", "stop", "isolate"}

// seenDown reports whether the only fault is a node that the others know to be down.
func (r *productRun) seenDown() bool { return len(r.fault.active) == 1 && r.hasFault(noticedFaults...) }

func (r *productRun) lossy(s productStep) stepOutcome {
	r.makeRoom(s)
	r.fault.active = append(r.fault.active, activeFault{how: "lossy"})
	r.w.net.SetFaults(simnet.Faults{Drop: 0.04, MinDelay: quietNetwork.MinDelay, MaxDelay: 20 * time.Millisecond})
	return stepRan
}

// missWrites has one node miss a write to every partition of a table.
func (r *productRun) missWrites(s productStep) stepOutcome {
	if r.down(s) == stepSkipped {
		return stepSkipped
	}
	return r.fill(s.with("time", "now"))
}

// powerLoss crashes all members at once. They keep only what they had synced.
func (r *productRun) powerLoss(productStep) stepOutcome {
	r.restartAll(func(i int) { r.nodes.all[i].crash(disk.Cut{}) })
	return stepRan
}

// restartAll ends the processes of all members, and starts them again.
func (r *productRun) restartAll(end func(node int)) {
	r.heal()
	r.withdrawWish()
	if slices.ContainsFunc(r.members(), r.givenUp) {
		r.settle()
	}
	for _, i := range r.members() {
		end(i)
	}
	r.start(r.members()...)
	r.awaitContact()
}

// purgeStep gives a table something to purge, and the time to do it.
func (r *productRun) purgeStep(s productStep) stepOutcome {
	t, ok := choose(s, "table", slices.DeleteFunc(r.db.Tables(), counterTable), (*model.Table).FullName)
	if !ok {
		return stepSkipped
	}
	r.settle()
	r.setGrace(t, 0, "")
	outcome := r.write(r.usable()[0], writeOptions{time: "now"}, deletion(t, model.Key{P: -1}, "partition"))
	r.sleep(12 * time.Second)
	return outcome
}

// clocksAhead sets all clocks a year ahead for a while. Meanwhile each table gets a tombstone with a node's timestamp.
func (r *productRun) clocksAhead(productStep) stepOutcome {
	r.deliverHints()
	r.settle()
	for _, skew := range []time.Duration{365 * 24 * time.Hour, 0} {
		for _, i := range r.members() {
			r.nodes.all[i].skew.Store(int64(skew))
		}
		r.fault.leapt = true
		r.leap()
		for _, t := range slices.DeleteFunc(r.db.Tables(), func(*model.Table) bool { return skew == 0 }) {
			r.sleep(time.Second)
			r.insist(r.usable()[0], t, history.Statement{CQL: "DELETE FROM " + t.FullName() + " WHERE p = -2", Level: r.level(t)})
		}
		r.sleep(12 * time.Second)
		r.checkHorizons()
	}
	return stepRan
}

// leap applies a jump of all clocks to the model. The nodes' timestamps stay ahead afterwards, so it lasts.
func (r *productRun) leap() {
	if !r.fault.leapt {
		return
	}
	for _, t := range r.db.Tables() {
		t.Rows.Leap(time.Now())
	}
}

// copyDisk keeps a copy of a stopped node's disk, as a snapshot of a virtual machine does.
func (r *productRun) copyDisk(s productStep) stepOutcome {
	r.repairAll()
	i := chooseNode(s, "node", r.joined())
	d := r.nodes.all[i].disk
	r.stop(i)
	r.fault.diskOf, r.fault.disk, r.fault.diskDB = i, d.mu.mem, r.db.Clone(time.Now())
	d.crash(disk.Cut{Keep: 100}) // the machine goes on with a clone
	r.start(i)
	r.awaitContact()
	return stepRan
}

// oldDisk puts that copy back as the manual says: start once with accept_outdated_data, repair, and start normally.
func (r *productRun) oldDisk(productStep) stepOutcome {
	i := r.fault.diskOf
	if i == 0 || len(r.joined()) < 2 {
		return stepSkipped
	}
	r.dropSeries()
	r.dropApp()
	r.repairAll()
	n := r.nodes.all[i]
	r.stop(i)
	n.disk.mu.mem, r.fault.diskOf = r.fault.disk, 0
	r.backups.snapshot = nil // the copy may be older than it
	r.loseOnlyCopies(i)
	for _, old := range r.fault.diskDB.Tables() { // rows that were deleted and purged since may return
		if t := r.db.Table(old.Keyspace, old.Name); t != nil && t.Storage == old.Storage {
			old.MayLose()
			t.Merge(time.Now(), old)
		}
	}
	n.acceptsOutdated = true
	r.start(i)
	r.awaitContact()
	r.repairAll()
	n.acceptsOutdated = false
	r.reboot(i)
	return stepRan
}

// loseOnlyCopies tells the model that a node's disk is lost. That may lose data only where there is no second replica.
func (r *productRun) loseOnlyCopies(i int) {
	r.loseAppDisk()
	if x := r.liveSeries(); x != nil && r.ring.Replicas(x.keyspace.Replication) == 1 {
		r.dropSeries()
	}
	for _, t := range r.db.Tables() {
		replication := r.placed(t)
		holds := r.ring[i].Tokens > 0 && replication[r.ring[i].DC]+replication[model.Anywhere] > 0
		if holds && r.ring.Replicas(replication) == 1 {
			t.MayLose()
			r.lostLogs[t] = loggedTable(t)
		}
	}
}

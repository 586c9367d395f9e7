package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// productFailover is a datacenter that a step has taken away. Each of its nodes has an entry in productFault.active.
type productFailover struct {
	datacenter   string // "": all datacenters are active
	nodes        int
	acceptedLoss bool
}

// failedOver reports whether the cluster works without a datacenter, and nothing else is wrong or moves.
func (r *productRun) failedOver() bool {
	f := r.fault.failover
	return f.datacenter != "" && len(r.fault.active) == f.nodes && !r.moves.running
}

// failover loses a datacenter, and lets the other go on until a later step heals the fault.
func (r *productRun) failover(s productStep) stepOutcome {
	r.withdrawWish()
	r.deliverHints()
	r.heal()
	dc := s.text("dc")
	lost := slices.DeleteFunc(r.members(), func(i int) bool { return r.ring[i].DC != dc })
	if r.ring.Owners(dc) == 0 || r.ring.Owners(opposite(dc)) == 0 || slices.ContainsFunc(lost, r.givenUp) {
		return stepSkipped
	}
	acceptLoss := s.text("loss") == "accept"
	if acceptLoss { // the survivors get all rows first, so the model stays exact
		r.dropSeries()
		r.dropApp()
		r.repairAll()
	} else if !s.is("rush") || len(r.moves.leaving) > 0 || r.moves.changesLevels {
		r.settle()
	}
	verdict := r.failoverVerdict(dc, acceptLoss)
	if !keepsVoters(r.metadata(r.usable()[0]), dc) { // the lost side may go on changing the metadata, and never return
		if acceptLoss = false; !r.moves.running {
			verdict = model.Refuse
		}
	}
	r.loseDatacenter(lost, s.text("how"))
	r.fault.failover = productFailover{dc, len(lost), acceptLoss}
	r.admin(r.coordinator(s), "GET /v1/failover")
	answer := r.request(r.coordinator(s), failoverRoute(dc, acceptLoss), nil, "")
	outcome := r.judge(verdict, "a failover from "+dc, answer.err())
	if answer.status != http.StatusOK {
		r.heal()
	}
	r.awaitContact()
	if acceptLoss {
		r.followGaps()
	}
	return outcome
}

// followGaps restarts the consumers of the logs that have a new gap, after --accept-data-loss or the return from it. They
// must not be able to read across the gap. From their new snapshots on, all checks apply again.
func (r *productRun) followGaps() {
	via := r.usable()[0]
	for _, t := range r.db.Tables() {
		log := r.logIn(via, t)
		if log == nil || log.LostUpTo() <= r.logOf(t).gap {
			continue
		}
		old := r.logOf(t)
		if old.start != "" && r.publishes(t) && r.tolerates(t) {
			r.await("wrong log", retryBound, func() string {
				if answer := r.feed(via, t, old.position); answer.status != http.StatusGone {
					return fmt.Sprintf("a read across the gap of %s gets %d %s", t.FullName(), answer.status, answer.body)
				}
				return ""
			})
		}
		delete(r.logs, t)
		c := r.logOf(t)
		c.gap, c.moments = log.LostUpTo(), old.moments
	}
}

// loseDatacenter crashes some nodes, or cuts them off together.
func (r *productRun) loseDatacenter(lost []int, how string) {
	r.w.net.Partition(addresses(lost), addresses(without([]int{1, 2, 3, 4, 5, 6, 7, 8, lastNode}, lost)))
	for _, i := range lost {
		r.fault.active = append(r.fault.active, activeFault{how, i})
		if how == "crash" {
			r.nodes.all[i].crash(disk.Cut{})
		}
	}
	r.sleep(noticed)
}

// failoverVerdict judges a failover from a datacenter. It must be refused if it can lose a write to a table of the
// model, and accepted if it can lose no write to any keyspace.
func (r *productRun) failoverVerdict(dc string, acceptLoss bool) (verdict model.Verdict) {
	if r.moves.running {
		return model.Either
	}
	if acceptLoss {
		return model.Accept
	}
	for _, replication := range r.replications(r.usable()[0]) {
		verdict = max(verdict, min(r.ring.Survives(replication, dc), model.Either))
	}
	for _, t := range r.db.Tables() {
		verdict = max(verdict, r.ring.Survives(r.placed(t), dc))
	}
	return verdict
}

// returnStep brings the datacenter back. In a rush, a table is written and read while the datacenter catches up.
func (r *productRun) returnStep(s productStep) stepOutcome {
	if r.fault.failover.datacenter == "" {
		return stepSkipped
	}
	if s.is("rush") {
		returning := r.fault.failover
		r.fault.failover = productFailover{}
		r.heal()
		r.fill(s.with("time", "now").with("level", "quorum"))
		for _, t := range r.db.Tables() {
			r.checkRows(r.coordinator(s), t)
		}
		r.fault.failover = returning
		r.awaitReturn()
	}
	r.heal()
	return stepRan
}

// awaitReturn waits until a datacenter that is reachable again has become active.
func (r *productRun) awaitReturn() {
	f := r.fault.failover
	if f.datacenter == "" {
		return
	}
	r.fault.failover = productFailover{}
	defer func(begun time.Time) { r.fault.recovering += time.Since(begun) }(time.Now())
	if f.acceptedLoss { // refused until the survivors have merged
		r.await("return", returnBound, func() string { return reasonOf(r.request(r.usable()[0], failbackRoute, nil, "").err()) })
	}
	r.await("return", returnBound, func() string {
		if reason := r.unblockReturn(f.datacenter); reason != "" {
			return reason
		}
		for _, i := range r.members() {
			if st := r.metadata(i); st == nil || len(st.Datacenters) > 0 {
				return fmt.Sprintf("node %d does not see %s as active", i, f.datacenter)
			}
		}
		return ""
	})
	r.moves.running = true // the datacenter gets its metadata voters back
	r.settle()
	if f.acceptedLoss {
		r.followGaps()
	}
}

// unblockReturn follows the database's advice for one keyspace that keeps a datacenter on standby, if the model agrees
// that the keyspace lacks nodes. It returns what the datacenter was waiting for, or "" if there is no such keyspace.
func (r *productRun) unblockReturn(dc string) string {
	via := r.usable()[0]
	lowered := r.loweredReplications(via, dc)
	if len(lowered) == 0 {
		return ""
	}
	var status api.Status
	if err := json.Unmarshal([]byte(r.admin(via, "GET /v1/ring")), &status); err != nil {
		r.failf("return", "GET /v1/ring: %v", err)
	}
	blocking := api.DatacenterOf(&status, dc).BlockingKeyspaces
	i := slices.IndexFunc(blocking, func(name string) bool { return len(lowered[name]) > 0 })
	if i < 0 {
		return ""
	}
	problem, _ := ringstatus.BlockedReturn(dc, blocking)
	for _, route := range []string{"GET /v1/doctor", failbackRoute} {
		if answer := r.request(via, route, nil, ""); !strings.Contains(answer.body, problem) {
			return fmt.Sprintf("%s does not say that %s %s: %s", route, dc, problem, answer.body)
		}
	}
	name := blocking[i]
	// A move that has just begun may refuse the statement. The next call then repeats it.
	outcome := r.ddl(model.Either, "ALTER KEYSPACE %q WITH replication = %s", name, lowered[name].CQL())
	if k := r.db[name]; k != nil && outcome == stepRan {
		k.Replication = lowered[name]
	}
	return dc + " " + problem
}

// loweredReplications returns a replication that fits the ring for each keyspace that has too few nodes for a
// datacenter's return, unless ranges are moving. The replicas stay the same. The keyspaces are taken from a node's
// catalog, because the running step may have created or altered one that the model does not know yet.
func (r *productRun) loweredReplications(via int, dc string) map[string]model.Replication {
	st := r.metadata(via)
	if st == nil || st.Moving() {
		return nil
	}
	lowered := map[string]model.Replication{}
	for name, k := range st.Catalog.Keyspaces {
		stated := model.Replication(k.Replication.Datacenters)
		if k.Replication.Factor > 0 {
			stated = model.Replication{model.Anywhere: k.Replication.Factor}
		}
		lacksNodes := r.ring.Replicas(stated) < stated.Quorum() || stated[dc] > 0 && r.ring.Owners(dc) == 0
		if hasAutomaticReplication(name) || len(stated) == 0 || !lacksNodes {
			continue
		}
		lowered[name] = model.Replication{}
		for where, factor := range stated {
			if owners := r.ring.Owners(where); owners > 0 {
				lowered[name][where] = min(factor, owners)
			}
		}
	}
	return lowered
}

// spanDatacenters pins the arguments that give a script two datacenters at a distance, with replicas in both.
func (g *scriptGenerator) spanDatacenters() {
	size := pick(g.random, [2]string{"1", "1"}, [2]string{"2", "2"}, [2]string{"2", "2"}, [2]string{"2", "1"}, [2]string{"3", "2"})
	values := map[string]string{"east": size[0], "west": size[1], "simple": "0", "distance": pick(g.random, "20", "80", "150")}
	for _, arg := range parseArgs(clusterAction.args + argReplication) {
		if value := values[arg.name]; value != "" {
			g.pinned[fmt.Sprint(arg)] = value
		}
	}
}

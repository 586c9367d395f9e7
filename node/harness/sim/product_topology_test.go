package sim

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// moveLimit is how long a topology change may take once nothing is wrong any more.
const moveLimit = 2 * time.Minute

// productMoves tracks topology changes. A step only begins a change, so later writes, schema changes and faults run
// while it streams. The model's ring shows the result at once.
type productMoves struct {
	running       bool  // a change may be unfinished
	changesLevels bool  // and it may change what level returns
	leaving       []int // nodes that are no longer in the model's ring
	destroyed     bool  // a disk was lost since the last full repair

	// wish is a node that was restarted with weight 0 where the database need not agree. It keeps asking, so it may get
	// its way after a later change.
	wish     int
	wishSeen bool // one later change has begun

	internal []model.Replication // of the product's own keyspaces
}

// begin is called before a topology change. Unless the step is in a rush, earlier changes finish first.
func (r *productRun) begin(s productStep) {
	if s.args["rush"] != "yes" || r.moves.wishSeen || s.action.name == "join" && s.is("cancel") {
		r.finishMoves()
	}
	if r.needMetadata(); r.hasFault("isolate-unnoticed") {
		r.heal()
	}
	r.noteLevels()
}

// begun is called once the model has a topology change.
func (r *productRun) begun() {
	r.moves.running, r.moves.wishSeen = true, r.moves.wish != 0
	r.fault.diskOf, r.backups.snapshot = 0, nil // both are of another ring now
	r.followRing()
	r.noteLevels()
}

func (r *productRun) noteLevels() {
	for _, k := range r.db {
		if r.ring.Replicas(k.Replication) < k.Replication.Quorum() || r.moves.wish != 0 {
			r.moves.changesLevels = true
		}
	}
}

func (r *productRun) finishMoves() {
	if r.moves.running {
		r.settle()
	}
}

func (r *productRun) stillLeaving() []int {
	return slices.DeleteFunc(slices.Clone(r.moves.leaving), func(i int) bool { return r.nodes.all[i].gone() })
}

// settle heals the fault and waits for all topology changes. They have to finish, and leave every range a replica.
func (r *productRun) settle() {
	if r.moves.running && r.seenDown() && r.next()%2 == 0 {
		r.sleep(10 * time.Second) // changes get as far as they can without the node
	}
	r.heal()
	if r.moves.changesLevels = false; !r.moves.running {
		return
	}
	if r.moves.wish != 0 {
		r.await("move", moveLimit, r.unsettled)
		r.sleep(3 * time.Second) // in which it asks again
	}
	r.await("move", moveLimit, r.unsettled)
	r.awaitContact()
	r.moves.running, r.moves.leaving = false, nil
	if i := r.moves.wish; i != 0 && len(memberOf(r.metadata(i), i).Tokens) == 0 {
		r.ring[i] = model.Node{DC: r.ring[i].DC}
		r.moves.wish, r.moves.wishSeen = 0, false
	}
	r.checkAutomatic()
	for _, t := range r.db.Tables() {
		if replication := r.placed(t); r.ring.Replicas(replication) == 0 {
			r.failf("last replica", "%s with %s has no replica left on %v", t.FullName(), replication.CQL(), r.ring)
		}
	}
	if r.moves.wishSeen {
		r.withdrawWish()
	}
}

// unsettled says how the cluster's ring differs from the model's.
func (r *productRun) unsettled() string {
	if left := r.stillLeaving(); len(left) > 0 {
		return fmt.Sprintf("nodes %v have not left", left)
	}
	for _, i := range r.members() {
		if slices.Contains(r.fault.absent, i) {
			continue
		}
		st := r.metadata(i)
		if st == nil || st.Moving() || len(st.Members) != len(r.ring) {
			return fmt.Sprintf("node %d sees ranges moving, or other members than %v", i, r.members())
		}
		if len(r.fault.absent) == 0 && len(st.Absences) > 0 {
			return fmt.Sprintf("node %d sees nodes that have not caught up", i)
		}
		spread := slices.ContainsFunc(r.members(), func(other int) bool { return r.ring[other].DC != r.ring[i].DC })
		_, change := metalog.NextVoter(st, nil)
		if len(r.fault.absent) == 0 && (change || !spread && len(st.Voters) != min(len(r.joined()), metalog.MaxVoters)) {
			return fmt.Sprintf("node %d sees %d voters", i, len(st.Voters))
		}
		m, want := memberOf(st, i), r.ring[i]
		switch {
		case m == nil || want.Waiting != (m.State == vnodes.StateWaiting):
			return fmt.Sprintf("node %d is %+v, want %+v", i, m, want)
		case !want.Waiting && i != r.moves.wish && (m.Weight != want.Tokens || m.Rack != r.nodes.all[i].rack):
			return fmt.Sprintf("node %d has %d tokens in rack %s, want %d in %s", i, m.Weight, m.Rack, want.Tokens, r.nodes.all[i].rack)
		}
	}
	return ""
}

// withdrawWish restarts the node that asks for weight 0 with the weight that it has.
func (r *productRun) withdrawWish() {
	r.finishMoves()
	if i := r.moves.wish; i != 0 {
		r.heal()
		r.moves.wish, r.moves.wishSeen = 0, false
		r.nodes.all[i].tokens = r.ring[i].Tokens
		r.reboot(i)
		r.moves.running = true
		r.settle()
	}
}

// verdictWithout judges that some nodes give up all their ranges.
func (r *productRun) verdictWithout(nodes ...int) model.Verdict {
	rest, verdict := r.ring.Without(nodes...), model.Accept
	if rest.Owners(model.Anywhere) == 0 || !r.healthy() || r.moves.running || r.moves.wish != 0 {
		verdict = model.Either
	}
	if r.app != nil {
		verdict = max(verdict, min(rest.Holds(rest.Automatic(r.app.replication)), model.Either))
	}
	for _, k := range r.db {
		if len(k.Tables) > 0 && rest.Owners(model.Anywhere) == 0 {
			return model.Refuse
		}
		if k.PlacesTables() {
			verdict = max(verdict, rest.Holds(k.Replication))
		} else {
			verdict = max(verdict, min(rest.Holds(k.Replication), model.Either))
		}
	}
	return verdict
}

// change sends a request that begins or cancels a topology change.
func (r *productRun) change(verdict model.Verdict, via int, route string) stepOutcome {
	return r.judgeChange(verdict, route, r.request(via, route, nil, ""))
}

func (r *productRun) judgeChange(verdict model.Verdict, route string, answer httpAnswer) stepOutcome {
	if answer.status != http.StatusOK && answer.status != http.StatusBadRequest && r.healthy() {
		r.failf("unavailable", "%s: %v", route, answer.err())
	}
	return r.judge(verdict, route, answer.err())
}

// addNode starts a new node, which joins unless it is told to wait.
func (r *productRun) addNode(n *productNode) {
	n.join = r.usable()
	r.start(n.i)
	r.ring[n.i] = model.Node{DC: n.dc, Tokens: n.tokens, Waiting: n.manual}
	r.begun()
}

func (r *productRun) join(s productStep) stepOutcome {
	if len(r.ring) >= mostMembers || r.unusedNumber() == 0 {
		return stepSkipped
	}
	r.begin(s)
	n := r.newNode(r.unusedNumber(), s.text("dc"), s.number("tokens"))
	n.manual = s.is("manual")
	alone := r.moves.wish == 0
	r.addNode(n)
	r.awaitContact()
	if s.is("cancel") && alone && r.healthy() { // it would cancel other changes, too
		r.change(model.Either, r.usable()[0], "POST /v1/ring-plan/cancel")
		if r.sleep(time.Second); !n.manual {
			r.applyPlan()
		}
	}
	return stepRan
}

func (r *productRun) applyPlan() {
	r.admin(r.usable()[0], "GET /v1/ring-plan")
	r.admin(r.usable()[0], "POST /v1/ring-plan/apply")
	r.raiseReplication()
	for i, n := range r.ring {
		n.Waiting, r.nodes.all[i].manual = false, false
		r.ring[i] = n
	}
	r.begun()
}

func (r *productRun) ringApply(s productStep) stepOutcome {
	if len(r.joined()) == len(r.ring) {
		return stepSkipped
	}
	r.heal()
	r.begin(s)
	r.applyPlan()
	return stepRan
}

func (r *productRun) decommission(s productStep) stepOutcome {
	r.begin(s)
	candidates := slices.DeleteFunc(r.usable(), func(i int) bool { return i == r.moves.wish })
	i := chooseNode(s, "node", candidates)
	if i == 0 || len(r.usable()) < 2 {
		return stepSkipped
	}
	nodes := []int{i}
	for _, other := range candidates {
		if s.is("two") && len(nodes) == 1 && len(r.usable()) > 2 && other != i && r.ring[other].DC == r.ring[i].DC {
			nodes = append(nodes, other)
		}
	}
	verdict := r.verdictWithout(nodes...)
	if len(nodes) > 1 || r.moves.running { // one of two may leave; settle finds a range without a replica
		verdict = min(verdict, model.Either)
	}
	cancel := s.is("cancel") && len(nodes) == 1 && !r.moves.running // it would also cancel the node's change of weight
	stay := slices.DeleteFunc(r.usable(), func(i int) bool { return slices.Contains(nodes, i) })
	route := func(i int) string { return "POST /v1/ring/" + ip(i) + "/decommission" }
	answers := make([]httpAnswer, len(nodes))
	var all sync.WaitGroup
	for j, i := range nodes {
		all.Go(func() { answers[j] = r.request(stay[j%len(stay)], route(i), nil, "") })
	}
	all.Wait()
	outcome := stepRefused
	for j, i := range nodes {
		if r.judgeChange(verdict, route(i), answers[j]) == stepRefused {
			continue
		}
		outcome = stepRan
		if !cancel || r.change(model.Either, stay[0], route(i)+"?cancel=true") == stepRefused {
			delete(r.ring, i)
			r.moves.leaving = append(r.moves.leaving, i)
		}
		r.begun()
	}
	return outcome
}

// destroy loses a node with its disk, and then removes or replaces it.
func (r *productRun) destroy(s productStep) stepOutcome {
	r.deliverHints()
	r.withdrawWish()
	r.settle()
	i, then := chooseNode(s, "node", r.joined()), s.text("then")
	old := r.nodes.all[i]
	lastOwner := r.verdictWithout(i) == model.Refuse || r.ring.Without(i).Owners(model.Anywhere) == 0
	if len(r.joined()) < 3 || r.unusedNumber() == 0 || r.unusedNumber() == lastNode || then == "remove" && lastOwner || old.tokens == 0 {
		return stepSkipped
	}
	if st := r.metadata(i); len(st.Voters) < 3 && slices.Contains(st.Voters, memberOf(st, i).ID) {
		return stepSkipped // only one datacenter has replicas, and so voters, and it is too small to lose one
	}
	if r.moves.destroyed { // or the two lost disks could be a write's whole quorum
		r.repairAll()
	}
	r.moves.destroyed = true
	r.noteLevels()
	r.loseOnlyCopies(i)
	old.close()
	old.crash(disk.Cut{})
	delete(r.ring, i)
	r.sleep(noticed)
	if s.is("join-without") && len(r.ring) < mostMembers-1 {
		n := r.newNode(r.unusedNumber(), old.dc, 2)
		n.without = []int{i}
		r.addNode(n)
		r.sleep(5 * time.Second)
	}
	if then == "remove" {
		r.change(model.Accept, r.usable()[0], "DELETE /v1/ring/"+ip(i)+"?accept_data_loss=true")
		r.begun()
		return stepRan
	}
	number := i
	if then == "replace" {
		number = r.unusedNumber()
	}
	n := r.newNode(number, old.dc, old.tokens)
	n.rack, n.replace = old.rack, i
	r.addNode(n)
	r.settle()
	return stepRan
}

func (r *productRun) weight(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	i, tokens := chooseNode(s, "node", r.joined()), s.number("tokens")
	if tokens == r.ring[i].Tokens || tokens == 0 && r.ring.Without(i).Owners(model.Anywhere) == 0 {
		return stepSkipped
	}
	r.noteLevels()
	r.nodes.all[i].tokens = tokens
	r.reboot(i)
	if tokens > 0 || r.verdictWithout(i) == model.Accept {
		if tokens == 0 { // the next step could make the change invalid before the node has proposed it
			r.await("move", moveLimit, func() string {
				if st := r.metadata(i); st == nil || memberOf(st, i).Weight != 0 {
					return fmt.Sprintf("node %d has not begun to give up its tokens", i)
				}
				return ""
			})
		}
		r.ring[i] = model.Node{DC: r.ring[i].DC, Tokens: tokens}
		r.begun()
		return stepRan
	}
	r.begun()
	r.moves.wish = i
	if r.settle(); r.moves.wish != 0 {
		return stepRefused
	}
	return stepRan
}

func (r *productRun) rack(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	i := chooseNode(s, "node", r.joined())
	r.nodes.all[i].rack = s.text("rack")
	r.reboot(i)
	r.begun()
	return stepRan
}

// replication changes a keyspace's replication. That is also how it gains and loses datacenters.
func (r *productRun) replication(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if k == nil {
		return stepSkipped
	}
	r.begin(s)
	replication := r.replicationOf(s, func(dc string) bool {
		return slices.ContainsFunc(r.members(), func(i int) bool { return r.ring[i].DC == dc })
	})
	verdict := r.ring.Holds(replication)
	if r.moves.running || r.moves.wish != 0 || verdict == model.Refuse && !k.PlacesTables() {
		verdict = model.Either
	}
	outcome := r.ddl(verdict, "ALTER KEYSPACE %s WITH replication = %s", k.Name, replication.CQL())
	if outcome == stepRan {
		k.Replication = replication
		r.begun()
	}
	return outcome
}

// joinWithout leaves the address of a live node in another's join_without, as after an earlier replacement.
func (r *productRun) joinWithout(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	i := chooseNode(s, "node", r.joined())
	other := chooseNode(s, "without", slices.DeleteFunc(r.joined(), func(other int) bool { return other == i }))
	if other == 0 {
		return stepSkipped
	}
	r.nodes.all[i].without = []int{other}
	r.reboot(i)
	return stepRan
}

// givenUp reports whether some member has a node's address in join_without.
func (r *productRun) givenUp(i int) bool {
	return slices.ContainsFunc(r.members(), func(other int) bool { return slices.Contains(r.nodes.all[other].without, i) })
}

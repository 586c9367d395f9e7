package sim

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Row 36 of the fault table: one of two datacenters is lost, the other takes over, and the first returns.

const (
	kindLoss         kind = "loss"          // of a datacenter; see loss
	kindFailover     kind = "failover"      // no fault: the survivors went on after the command
	kindAutoFailover kind = "auto-failover" // no fault: they went on by themselves
	kindInterrupted  kind = "interrupted"   // a crash came before the failover had finished
	kindRefusal      kind = "refusal"       // no fault: a failover that could lose writes was refused
	kindAcceptedLoss kind = "accepted-loss" // no fault: the operator insisted on such a failover
	kindReturn       kind = "return"        // no fault: a datacenter became active again, with its local writes
)

const (
	// resumeBound is how soon the survivors must accept writes, after the command or, with auto_failover, after the loss.
	resumeBound = 30 * time.Second
	// returnBound is how long a datacenter may take to become active once nothing is wrong.
	returnBound = 2 * time.Minute
	// unattended is how long a loss lasts that nobody reacts to. It is longer than auto_failover waits.
	unattended = 16 * time.Second
	// afterReturn is how long the sessions work after the last loss.
	afterReturn = 4 * time.Second
	// crashBound is how long a crash waits for its message. A failover in a single node sends none.
	crashBound = 8 * time.Second
)

// lossWay is how a datacenter is lost.
type lossWay string

const (
	lossCut      lossWay = "cut"
	lossPower    lossWay = "power"
	lossFlapping lossWay = "flapping"
	lossMute     lossWay = "mute" // nothing arrives from it
	lossDeaf     lossWay = "deaf" // nothing arrives at it
	lossLink     lossWay = "link" // east and west are cut off from each other, and both reach the tie-breaker
)

// loss describes a fault of kindLoss. The fault's last is how long the datacenter stays away after the failover.
type loss struct {
	datacenter string
	way        lossWay
	// lagging are survivors that are cut off just before the loss, and so miss acknowledged writes.
	lagging []int
	// via is the survivor that gets the command, after a wait. 0: no command is given.
	via  int
	wait time.Duration
	// crashed lose their power after so many messages of the failover. The command is given again once they are back.
	crashed    []int
	crashAfter int
	// rush lets the next loss begin while this datacenter may still be returning.
	rush bool
}

// failoverShape draws the datacenters. One seed in four has a tie-breaker with auto_failover. Small clusters may grow.
func failoverShape(r *rand.Rand, c *conf) {
	auto, s := r.IntN(4) == 0, pick(r, equalSizes...)
	if r.IntN(4) == 0 {
		s = pick(r, unequalSizes...)
	}
	// A tie-breaker keeps the larger side from changing the metadata, after which it could never return.
	acceptLoss := s.factors[0] != s.factors[1] && !auto && r.IntN(2) == 0
	c.spread(r, s, auto || r.IntN(8) == 0 || acceptLoss)
	c.layout.auto, c.busy = auto, 10*time.Second
	c.loads = []string{"transfers", "uniques", "conditions", "registers", "local"}
	if acceptLoss {
		c.layout.acceptLoss, c.loads = true, []string{"local"} // nothing else is promised
	}
	if c.nodes < 6 && r.IntN(3) == 0 {
		c.layout.datacenters = append(c.layout.datacenters, pick(r, east, west))
		c.nodes, c.joiners, c.tokens = c.nodes+1, 1, append(c.tokens, 1)
	}
}

func failoverFaults(r *rand.Rand, c *conf) (list []*fault) {
	for i := range pick(r, 1, 1, 2) {
		at := ms(r, 1000, 3000) + time.Duration(i)*c.busy/2
		list = append(list, &fault{kind: kindLoss, at: at, last: ms(r, 500, 5000), keep: pick(r, 0, 50), loss: drawLoss(r, c)})
	}
	list[len(list)-1].loss.rush = false
	if c.joiners > 0 {
		at := max(1, list[0].at+lagTime+ms(r, -2500, 500))
		list = append(list, &fault{kind: kindJoin, at: at, last: unattended, who: []int{c.nodes}})
	}
	if r.IntN(3) == 0 {
		lossy := slightLoss(r, c)
		lossy.last = unattended
		list = append(list, lossy)
	}
	return list
}

func drawLoss(r *rand.Rand, c *conf) *loss {
	l := &loss{
		datacenter: pick(r, east, west), rush: r.IntN(2) == 0, wait: pick(r, noticed, noticed, ms(r, 1, 4000)),
		way: pick(r, lossCut, lossCut, lossPower, lossPower, lossFlapping, lossMute, lossDeaf),
	}
	survivors := shuffled(r, without(c.layout.in(opposite(l.datacenter)), all(c)[c.founders():]))
	l.lagging = slices.Clone(survivors[:min(len(survivors), pick(r, 0, 1, 2, 2), (c.rf-1)/2)])
	if c.layout.auto && r.IntN(4) == 0 {
		l.way = lossLink
	}
	if c.layout.auto || r.IntN(8) == 0 {
		return l
	}
	l.via = pick(r, survivors...)
	if r.IntN(3) == 0 {
		l.crashed = pick(r, []int{l.via}, survivors[:1], survivors)
		l.crashAfter = 1 + r.IntN(4<<r.IntN(5))
	}
	return l
}

// lagTime is how long lagging survivors miss writes. The others do not notice that so soon.
const lagTime = 2 * time.Second

// datacenterLoss is a fault of kindLoss in progress.
type datacenterLoss struct {
	*world
	loss
	fault           *fault
	lost, survivors []int // machines that had joined when the loss began
	settled         bool  // all datacenters were active then
}

// loseDatacenter takes a datacenter away, fails over, and brings it back. One loss waits for the other.
func (w *world) loseDatacenter(f *fault) {
	w.turn <- struct{}{}
	defer func() { <-w.turn }()
	if w.failed() {
		return
	}
	founders := all(&w.conf)[:w.conf.founders()]
	joiners := without(all(&w.conf), founders)
	d := &datacenterLoss{
		world: w, loss: *f.loss, fault: f, lost: without(w.conf.layout.in(f.loss.datacenter), joiners),
		survivors: without(w.conf.layout.in(opposite(f.loss.datacenter)), joiners),
	}
	d.lag()
	d.settled = w.unsettled(founders) == ""
	bringBack := d.takeAway()
	w.met(kindLoss)
	var marks []int
	if d.takeOver() {
		marks = d.mark()
	}
	time.Sleep(f.last | 1)
	w.history.say("%s comes back", d.datacenter)
	bringBack()
	d.awaitReturn(founders, marks)
}

// lag has some survivors miss the last writes before the loss.
func (d *datacenterLoss) lag() {
	others := without(all(&d.conf), d.lagging)
	d.setLinks(d.lagging, others, false)
	time.Sleep(lagTime | 1)
	d.setLinks(d.lagging, others, true)
}

// takeAway begins the loss, and returns the function that ends it.
func (d *datacenterLoss) takeAway() (bringBack func()) {
	d.history.say("%s is lost: %s", d.datacenter, d.way)
	lost := d.conf.layout.in(d.datacenter)
	rest := without(all(&d.conf), lost)
	switch d.way {
	case lossPower:
		d.setLinks(lost, rest, false) // for a joiner that starts meanwhile
		off := d.cutPower(lost)
		return func() {
			d.setLinks(lost, rest, true)
			d.turnOn(off)
		}
	case lossFlapping:
		return d.flap(lost, rest)
	case lossMute:
		d.setLink(lost, rest, false)
	case lossDeaf:
		d.setLink(rest, lost, false)
	case lossLink:
		d.setLinks(lost, without(rest, d.conf.layout.in(third)), false)
	case lossCut:
		d.setLinks(lost, rest, false)
	}
	return func() { d.setLinks(lost, rest, true) }
}

// cutPower crashes machines, and returns those that were on.
func (d *datacenterLoss) cutPower(machines []int) (off []int) {
	for _, i := range machines {
		if d.machines[i-1].crash(disk.Cut{Keep: d.fault.keep, Seed: hash(d.seed, "cut", i, d.fault.at)}) {
			off = append(off, i)
		}
	}
	return off
}

func (w *world) turnOn(machines []int) {
	for _, i := range machines {
		time.Sleep(time.Millisecond + time.Duration(i))
		w.machines[i-1].turnOn()
	}
}

// flap cuts and heals a link again and again, until the function that it returns is called.
func (d *datacenterLoss) flap(some, others []int) (stop func()) {
	r := d.rand(fmt.Sprint("flap ", d.fault.at))
	stopped := make(chan struct{})
	var flapping sync.WaitGroup
	flapping.Go(func() {
		defer d.setLinks(some, others, true)
		for up := false; ; up = !up {
			d.setLinks(some, others, up)
			stay := ms(r, 300, 6000)
			if up {
				stay = ms(r, 50, 2500)
			}
			select {
			case <-stopped:
				return
			case <-time.After(stay):
			}
		}
	})
	return func() {
		close(stopped)
		flapping.Wait()
	}
}

// steady reports whether no request passes between the two sides for as long as the loss lasts.
func (d *datacenterLoss) steady() bool { return d.way != lossFlapping }

// takeOver lets the operator or auto_failover act. It reports whether the survivors now work without the datacenter.
func (d *datacenterLoss) takeOver() bool {
	if d.conf.layout.auto && d.settled && d.steady() {
		return d.awaitAutoFailover()
	}
	if d.via == 0 {
		time.Sleep(unattended | 1)
		return false
	}
	time.Sleep(d.wait | 1)
	required := d.settled && keepsVoters(d.metadata(d.survivors[0]), d.datacenter)
	answer := d.interrupt(func() httpAnswer { return d.operate(d.via, failoverRoute(d.datacenter, false)) })
	switch {
	case d.settled && !d.conf.layout.survives(d.datacenter):
		return d.refused(answer) && d.conf.layout.acceptLoss && required && d.steady() &&
			d.repeatCommand(answer, true) && d.awaitWrites(kindAcceptedLoss, resumeBound)
	case required && d.steady():
		return d.repeatCommand(answer, false) && d.awaitWrites(kindFailover, resumeBound)
	}
	return false // either answer is right
}

// keepsVoters reports whether at least half of the metadata voters are outside a datacenter.
func keepsVoters(st *metalog.State, datacenter string) bool {
	if st == nil {
		return false
	}
	lost := 0
	for _, id := range st.Voters {
		if m, _ := st.Member(id); m.DC == datacenter {
			lost++
		}
	}
	return 2*lost <= len(st.Voters)
}

// awaitAutoFailover requires that writes resume by themselves where that is safe, and that nothing happens elsewhere.
func (d *datacenterLoss) awaitAutoFailover() bool {
	begun, tieBreaker := time.Now(), d.conf.layout.in(third)[0]
	withdrawn := func(name string) bool { return d.record(tieBreaker, name).Status != vnodes.Active }
	if d.way == lossLink || d.conf.layout.survives(d.datacenter) {
		decided := d.await(resumeBound, "decided", func() string {
			if withdrawn(d.datacenter) || d.way == lossLink && withdrawn(opposite(d.datacenter)) { // then either may win
				return ""
			}
			return d.datacenter + " is still active"
		})
		if decided && !withdrawn(d.datacenter) {
			d.datacenter, d.lost, d.survivors = opposite(d.datacenter), d.survivors, d.lost
		}
		if decided && !d.conf.layout.survives(d.datacenter) {
			d.fail("auto_failover has withdrawn the larger datacenter, %s", d.datacenter)
		}
		return decided && d.awaitWrites(kindAutoFailover, resumeBound-time.Since(begun))
	}
	if time.Sleep(unattended | 1); withdrawn(d.datacenter) {
		d.fail("auto_failover has withdrawn %s, although that can lose writes", d.datacenter)
	}
	d.met(kindRefusal)
	return false
}

// refused checks the answer to a failover that could lose writes.
func (d *datacenterLoss) refused(answer httpAnswer) bool {
	if answer.status == http.StatusOK {
		d.fail("a failover from %s was made although it can lose writes: %s", d.datacenter, answer.body)
		return false
	}
	d.met(kindRefusal)
	return true
}

// interrupt gives a command. Some survivors may crash meanwhile, and are then started again.
func (d *datacenterLoss) interrupt(command func() httpAnswer) httpAnswer {
	if d.crashed == nil {
		return command()
	}
	answered, reached := make(chan httpAnswer, 1), d.afterMessages(d.crashAfter)
	go func() { answered <- command() }()
	select {
	case <-reached:
	case <-time.After(crashBound | 1):
	}
	if len(answered) == 0 || d.record(d.via, d.datacenter).Status == vnodes.Withdrawing {
		d.met(kindInterrupted)
	}
	off := d.cutPower(d.crashed)
	time.Sleep(time.Second | 1)
	d.turnOn(off)
	return <-answered
}

// afterMessages returns a channel that is closed once so many messages about the metadata have been delivered.
func (w *world) afterMessages(count int) <-chan struct{} {
	reached := make(chan struct{})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.follow = func(d simnet.Delivery) {
		if d.Fate != simnet.Delivered || d.Verb == rpc.VerbMetaPull || !slices.Contains(metadataVerbs, d.Verb) {
			return
		}
		if count--; count == 0 {
			close(reached)
		}
	}
	return reached
}

// repeatCommand does what an operator does after an error: it gives the command again.
func (d *datacenterLoss) repeatCommand(answer httpAnswer, acceptLoss bool) bool {
	return d.await(resumeBound, "failed over", func() string {
		if answer.status != http.StatusOK {
			answer = d.operate(d.via, failoverRoute(d.datacenter, acceptLoss))
		}
		return reasonOf(answer.err())
	})
}

// awaitWrites requires that the survivors change the schema, and that each commits an LWT.
func (d *datacenterLoss) awaitWrites(outcome kind, bound time.Duration) bool {
	resumed := d.await(bound, "writing without "+d.datacenter, func() string {
		err := d.changeSchema()
		for _, i := range d.survivors {
			if err == nil {
				err = d.runOn(i, consistency.Quorum, "DELETE FROM check.local WHERE id = -1 IF EXISTS").Err
			}
		}
		return reasonOf(err)
	})
	if resumed {
		d.met(outcome)
	}
	return resumed
}

func (d *datacenterLoss) changeSchema() error {
	return d.runOn(d.survivors[0], consistency.One, "ALTER TABLE check.local WITH comment = '%v'", d.history.now()).Err
}

// mark writes a row at LOCAL_QUORUM on each side that can take one, and returns the keys of those that were acknowledged.
// The sessions use no negative keys.
func (d *datacenterLoss) mark() (keys []int) {
	for _, i := range []int{d.survivors[0], d.lost[0]} {
		key := -int(d.fault.at/time.Millisecond)*10 - i
		if d.runOn(i, consistency.LocalQuorum, "INSERT INTO check.local (id) VALUES (%d)", key).Err == nil {
			keys = append(keys, key)
		}
	}
	return keys
}

// awaitReturn waits until both sides have one metadata log again, because a failover to a side that has not heard of
// the last one would split the cluster. Unless the loss is in a rush, the datacenter has to become active, and each
// side must then have the marks of the other.
func (d *datacenterLoss) awaitReturn(machines, marks []int) {
	// A command that has timed out may take effect until a later entry is decided.
	if !d.steady() && !d.await(returnBound, "decided", func() string { return reasonOf(d.changeSchema()) }) {
		return
	}
	newest := d.newest()
	reunited := d.await(returnBound, "reunited", func() string {
		if i := slices.IndexFunc(machines, func(i int) bool { return d.machines[i-1].epoch() < newest }); i >= 0 {
			return fmt.Sprintf("machine %d has not reached epoch %d", machines[i], newest)
		}
		// A datacenter that was unreachable has to return by itself, unless the operator has accepted a loss.
		if d.record(d.survivors[0], d.datacenter).AwaitsFailback() && (!d.steady() || d.conf.layout.acceptLoss) {
			return reasonOf(d.operate(d.survivors[0], failbackRoute).err())
		}
		return ""
	})
	if !reunited || d.rush || !d.await(returnBound, "active", func() string { return d.unsettled(machines) }) {
		return
	}
	for _, key := range marks {
		for _, i := range []int{d.survivors[0], d.lost[0]} {
			r := d.runOn(i, consistency.LocalQuorum, "SELECT id FROM check.local WHERE id = %d", key)
			if r.Err == nil && len(r.Rows) == 0 {
				d.fail("%s is active again, and machine %d misses the row %d at LOCAL_QUORUM", d.datacenter, i, key)
			}
		}
		d.met(kindReturn)
	}
}

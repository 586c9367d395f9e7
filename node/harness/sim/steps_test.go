package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Row 4 of the fault table by enumeration: a seed's number names a move, one of its steps, and who loses power there. Any 252 seeds in a row go through all.

const (
	kindStep   kind = "step"   // power is lost at a step of a move
	kindWeight kind = "weight" // a machine is started again with more tokens
)

// moveStep is a message that a move takes.
type moveStep struct {
	name     string
	verb     rpc.Verb
	response bool
}

// moveSteps come in this order, with others between them.
var moveSteps = []moveStep{
	{"its first entry is proposed", rpc.VerbMetaAccept, false},
	{"and accepted", rpc.VerbMetaAccept, true},
	{"and learnt", rpc.VerbMetaLearn, false},
	{"older requests have ended", rpc.VerbApplied, true},
	{"rounds are asked for", rpc.VerbRounds, false},
	{"rows are asked for", rpc.VerbStream, false},
	{"rows come", rpc.VerbStream, true},
	{"a taker says how far it is", rpc.VerbStatus, true},
	{"its last entry is prepared", rpc.VerbMetaPrepare, false},
	{"and proposed", rpc.VerbMetaAccept, false},
	{"and accepted", rpc.VerbMetaAccept, true},
	{"and learnt: former owners delete", rpc.VerbMetaLearn, false},
}

var (
	stepParties = []string{"sender", "receiver", "all"}
	stepMoves   = []fault{
		{kind: kindJoin, who: []int{5}}, {kind: kindLeave, who: []int{2}}, {kind: kindDestroy, who: []int{2}}, {kind: kindReplace, who: []int{2, 5}},
		{kind: kindWeight, who: []int{2}}, {kind: kindReplicate, after: 4}, {kind: kindReplicate, after: 2},
	}
)

func stepCase(seed uint64) (move fault, step int, party string) {
	n := int(seed % (1 << 31))
	return stepMoves[n%len(stepMoves)], n / len(stepMoves) % len(moveSteps), stepParties[n/len(stepMoves)/len(moveSteps)%len(stepParties)]
}

func stepsShape(_ *rand.Rand, c *conf) {
	c.nodes, c.tokens, c.busy = 4, []int{2, 2, 2, 2, 2}, 15*time.Second
	if move, _, _ := stepCase(c.seed); slices.Contains(move.who, 5) {
		c.nodes, c.joiners = 5, 1
	}
	onlyReads(c)
}

func stepsFaults(r *rand.Rand, c *conf) []*fault {
	c.rf, c.level, c.reads = 3, consistency.Quorum, consistency.Quorum
	move, _, _ := stepCase(c.seed)
	move.at, move.last = ms(r, 4000, 5000), c.busy
	return []*fault{{kind: kindStep, at: move.at - time.Millisecond, last: ms(r, 200, 3000), keep: pick(r, 0, 50, 100)}, &move}
}

// crashAtStep follows a move's messages up to the seed's step.
func (w *world) crashAtStep(f *fault) {
	_, step, party := stepCase(w.seed)
	ahead, reached := moveSteps[:step+1], make(chan simnet.Delivery, 1)
	w.mu.Lock()
	w.mu.follow = func(d simnet.Delivery) {
		if d.Verb == rpc.VerbTree { // who has the range already compares it
			d.Verb = rpc.VerbStream
			if len(ahead) > 0 && ahead[0].verb == rpc.VerbRounds { // a survey asks whether there are any
				d.Verb = rpc.VerbRounds
			}
		}
		if len(ahead) > 0 && d.Verb == ahead[0].verb && d.Response == ahead[0].response && d.Fate == simnet.Delivered {
			if ahead = ahead[1:]; len(ahead) == 0 {
				reached <- d
			}
		}
	}
	w.mu.Unlock()
	var d simnet.Delivery
	select {
	case d = <-reached:
	case <-time.After(moveBound):
		w.fail("the move never came to step %d, %s", step, moveSteps[step].name)
		return
	}
	time.Sleep(time.Nanosecond) // the message has done what it does at once
	w.history.say("step %d, %s: %s of %s to %s", step, moveSteps[step].name, party, d.From, d.To)
	var down []*machine
	for _, m := range w.machines {
		hit := party == "all" || party == "sender" && d.From == address(m.i) || party == "receiver" && d.To == address(m.i)
		if hit {
			m.crash(disk.Cut{Keep: f.keep, Seed: hash(w.seed, "cut", m.i)})
			down = append(down, m)
			w.met(f.kind)
		}
	}
	time.Sleep(f.last | 1)
	for _, m := range down {
		m.turnOn()
	}
}

// weigh gives a machine more tokens.
func (w *world) weigh(f *fault) {
	w.conf.tokens[f.who[0]-1] *= 2
	w.restart(&fault{kind: f.kind, who: f.who, last: time.Second})
}

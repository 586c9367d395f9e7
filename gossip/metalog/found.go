package metalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// Times of founding.
const (
	helloEvery   = 200 * time.Millisecond // how often a peer is asked who it is
	helloFresh   = 3 * time.Second        // how long its answer counts
	reportEvery  = 5 * time.Second        // how often progress is told
	foundTick    = 50 * time.Millisecond  // how often it is looked whether there is something to do
	foundStagger = 200 * time.Millisecond // how long the second, third, … present node leaves founding to those before it
	// latePatience is how long a majority waits for the rest before it founds without it: who is there from the start
	// needs no streaming.
	latePatience = 3 * time.Second
	// joinTimeout is how long a member may take to have us decided.
	joinTimeout = 15 * time.Second
)

// FoundOrJoin brings an empty node into a cluster (DESIGN.md, Founding): alone without a list; joins any cluster found
// among seeds (it is then a member in StateWaiting, or whatever state it had reached); else founds one with a majority
// of seeds and self. Options.Seeds renews the list. progress gets a line every 5 s: who is missing or has another list. It returns once State() is not
// nil and contains us. Errors at once: ErrOtherName, ErrRemoved. Anything else is waited for, until ctx ends.
func (l *Log) FoundOrJoin(ctx context.Context, seeds Seeds, progress func(string)) error {
	if st := l.state.Load(); st != nil {
		if _, ok := st.Member(l.o.Self); !ok {
			return ErrRemoved
		}
		return nil
	}
	if w := l.o.Node.Weight; w < 1 || w > maxTokens {
		return invalid("num_tokens is %d; expected 1 to %d", w, maxTokens)
	}
	f := &founder{log: l, progress: progress, answers: make(chan heardHello, 2*maxSet), views: map[string]*view{}}
	f.self, f.changed, f.sighted = l.o.Book.Own().Peer, time.Now(), map[string]time.Time{}
	f.offered, f.incomplete = map[string]time.Time{}, time.Now()
	f.noteSeeds(seeds)
	if err := f.settle(f.wanted(seeds)); err != nil {
		return err
	}
	l.founder.Store(f)
	defer l.founder.Store(nil)
	return f.run(ctx)
}

// addressOf returns where the sender of a hello says that it is. Older releases have this node's port.
func (l *Log) addressOf(h *hello) string {
	if h.Peer != "" {
		return h.Peer
	}
	return l.o.Book.Of(&vnodes.Node{Address: h.Address}).Peer
}

// founder is one call of FoundOrJoin.
//
// The founding round is Paxos among the addresses of the set, so that it needs no host ids, which change when a
// directory is wiped. Each address votes only for exactly the set it has itself. What a majority of the set decides is
// epoch 1.
type founder struct {
	log      *Log
	progress func(string)
	self     string   // address with port
	set      []string // addresses with ports, ascending, self among them
	listed   []string // what --join and self come to, where an earlier vote binds this node to another set; else nil
	answers  chan heardHello
	views    map[string]*view // of the others
	bound    bool             // this node has accepted a value for set

	resolved   time.Time            // when the join list was resolved last
	unresolved string               // Seeds.Problem
	changed    time.Time            // when set changed last
	sighted    map[string]time.Time // when any node's join list last resolved to an address; empty without Seeds.Expected
	offered    map[string]time.Time // when each address was last in the set of a waiting node that has this one too
	incomplete time.Time            // when a node of the join list was last missing
	ages       []byte               // hello.Ages
	sampled    time.Time            // when this node, as a follower, last greeted another node than its leader

	ready    time.Time // since when there are enough to found
	nextTry  time.Time // of a founding round, or to join
	losses   int
	highest  uint64 // ballot time
	trouble  string // why founding failed last
	rival    string // who could found another cluster, so that this node doesn't
	addition *Entry // AddMember, with one proposal id for all tries

	joinTrouble string // the whole report while a cluster is in sight, and the last try to join it has failed
}

// view is what is known of another node of the set.
type view struct {
	hello  *hello
	err    error
	heard  time.Time
	asked  time.Time
	asking bool
}

// heardHello is an answer to VerbHello, or a VerbHello that came in.
type heardHello struct {
	address string
	asked   bool
	hello   *hello
	err     error
}

func (f *founder) run(ctx context.Context) error {
	tick, report := time.NewTicker(foundTick), time.NewTicker(reportEvery)
	defer tick.Stop()
	defer report.Stop()
	for {
		if st := f.log.state.Load(); st != nil { // OnApply may still run, and the node must not serve without a ring
			return f.log.WaitFor(ctx, rpc.Peer{}, st.Epoch)
		}
		var err error
		if f, err = f.follow(ctx); err != nil {
			return err
		}
		if len(f.set) == 1 {
			return f.log.own(func() error { return f.log.apply(1, f.entry(f.present()).Append(nil)) })
		}
		f.ask()
		if err := f.act(ctx); err != nil {
			return err
		}
		_, changed := f.log.applied()
		if f.log.state.Load() != nil {
			continue
		}
		select {
		case h := <-f.answers:
			f.note(h)
		case <-tick.C:
		case <-changed:
		case <-report.C:
			f.tell()
		case <-ctx.Done():
			return fmt.Errorf("metadata log: no cluster yet: %s: %w", f.report(), ctx.Err())
		case <-f.log.ctx.Done():
			return ErrClosed
		}
	}
}

func (f *founder) tell() {
	if f.progress != nil {
		f.progress(f.report())
	}
}

// hand never blocks: there is room for an answer of each peer; hellos that come in are let go where that would be used
// up.
func (f *founder) hand(h heardHello) {
	if !h.asked && len(f.answers) >= maxSet {
		return
	}
	select {
	case f.answers <- h:
	default:
	}
}

func (f *founder) note(h heardHello) {
	if h.err == nil {
		f.discover(h.hello)
		f.noteSet(h.hello)
	}
	v := f.views[h.address]
	if v == nil {
		return
	}
	if h.asked {
		v.asking = false
	}
	v.err = h.err
	if h.err == nil {
		v.hello, v.heard = h.hello, time.Now()
		f.log.Addresses.learn(h.hello)
	}
}

// hello is what this node tells of itself.
func (l *Log) hello() *hello {
	n := &l.o.Node
	h := &hello{Host: l.o.Self, Address: n.Address, DC: n.DC, Rack: n.Rack, Weight: n.Weight, Name: l.o.Name, Version: l.o.Version}
	if st := l.state.Load(); st != nil {
		h.Cluster, h.Epoch, h.Name, h.Generation = st.ClusterID, st.Epoch, st.Name, st.Generation
		h.Hold = l.Gate.currentHold()
	} else if f := l.founder.Load(); f != nil {
		h.Set, h.Bound, h.Ages = f.set, f.bound, f.ages
	}
	h.Peer, h.Digest, h.Release = l.o.Book.Own().Peer, l.Addresses.digest(), l.o.Release
	if own, ok := l.o.Book.Record(l.o.Self); ok && l.Addresses.public.Load() {
		h.Records = append(h.Records, own)
	}
	return h
}

func (l *Log) handleHello(in *rpc.Inbound) {
	h := &hello{}
	if err := decode(in.Body, h); err != nil {
		in.Reply(nil, refuse(err))
		return
	}
	if f := l.founder.Load(); f != nil {
		f.hand(heardHello{address: l.addressOf(h), hello: h})
	}
	l.Addresses.learn(h)
	l.Gate.learnHold(h)
	l.Gate.versions.lower(h.Host, h.Version)
	l.noticeGeneration(h)
	answer := l.hello()
	if answer.clustered() && !h.clustered() {
		answer.Uptime = time.Since(l.opened)
		if l.o.Invitations != nil {
			answer.Invitations = l.o.Invitations()
		}
	}
	if h.Verify > 0 && l.o.Damage != nil {
		answer.Damage = l.o.Damage(h.Verify)
	}
	if h.Peer != "" && h.Digest != answer.Digest {
		answer.Records = append(answer.Records, l.Addresses.memberRecords()...)
	}
	in.Reply(encode(answer), nil)
}

// act does what the views call for: join, found, or nothing yet.
func (f *founder) act(ctx context.Context) error {
	for _, address := range f.set {
		v := f.views[address]
		if v == nil || v.hello == nil || time.Since(v.heard) > helloFresh {
			continue
		}
		if v.hello.Name != f.log.o.Name {
			return fmt.Errorf("%w: the node at %s has cluster_name %q, "+
				"but this node has %q", ErrOtherName, address, v.hello.Name, f.log.o.Name)
		}
		if v.hello.clustered() && time.Now().After(f.nextTry) {
			return f.join(ctx, address, v.hello)
		}
	}
	if f.leader() != "" {
		f.ready = time.Time{}
		return nil
	}
	present := f.present()
	if f.rival = f.findRival(present); !f.enough(len(present)) || f.rival != "" || time.Now().Before(f.nextTry) {
		return nil
	}
	rank := slices.IndexFunc(present, func(n vnodes.Node) bool { return n.ID == f.log.o.Self })
	if time.Since(f.ready) < time.Duration(rank)*foundStagger {
		return nil
	}
	f.found(ctx, present)
	return nil
}

// enough keeps the time since when a majority is there, and reports whether it is time to found with those that are.
// REQUIRES: no cluster is in sight.
func (f *founder) enough(present int) bool {
	if f.seesCluster() {
		return false
	}
	if present <= len(f.set)/2 {
		f.ready = time.Time{}
		return false
	}
	if f.ready.IsZero() {
		f.ready = time.Now()
	}
	// A set that is discovered may still grow, and meet another one.
	return present == len(f.set) && !f.discovers() || time.Since(f.ready) >= latePatience
}

// seesCluster reports whether a node of the set has lately answered as a member of a cluster.
func (f *founder) seesCluster() bool {
	for _, v := range f.views {
		if v.hello != nil && v.hello.clustered() && time.Since(v.heard) <= helloFresh {
			return true
		}
	}
	return false
}

// present gives the nodes, by address with port, that would found with this set now, itself included.
func (f *founder) present() []vnodes.Node {
	var list []vnodes.Node
	for _, address := range f.set {
		if address == f.self {
			list = append(list, f.log.o.Node)
		} else if f.agrees(address) {
			list = append(list, f.views[address].hello.node())
		} else {
			continue
		}
		list[len(list)-1].Address = address
	}
	return list
}

// findRival gives a node of the set that has another set, which a majority could found without any of those present:
// then there would be two clusters. Both sides see the other, wait, and say so.
func (f *founder) findRival(present []vnodes.Node) string {
	for _, address := range f.set {
		v := f.views[address]
		if v == nil || v.hello == nil || time.Since(v.heard) > helloFresh || v.hello.clustered() || slices.Equal(v.hello.Set, f.set) {
			continue
		}
		free := 0
		for _, other := range v.hello.Set {
			if !slices.ContainsFunc(present, func(n vnodes.Node) bool { return n.Address == other }) {
				free++
			}
		}
		if free > len(v.hello.Set)/2 {
			return address
		}
	}
	return ""
}

func (f *founder) agrees(address string) bool {
	v := f.views[address]
	if v == nil || v.hello == nil || f.log.addressOf(v.hello) != address {
		return false
	}
	return time.Since(v.heard) <= helloFresh && !v.hello.clustered() && slices.Equal(v.hello.Set, f.set) && v.hello.Host != f.log.o.Self
}

// report says who is missing and who has another list.
func (f *founder) report() string {
	if f.joinTrouble != "" && f.seesCluster() {
		return f.joinTrouble
	}
	if leader := f.leader(); leader != "" {
		return cmp.Or(f.trouble, fmt.Sprintf("waiting for %s to bootstrap the cluster of %d seed nodes; "+
			"its log names the nodes that are missing", leader, len(f.set)))
	}
	var missing, others []string
	for _, address := range f.set {
		v := f.views[address]
		switch {
		case isPlaceholder(address):
			missing = append(missing, address)
		case v == nil || f.agrees(address):
		case v.hello == nil || time.Since(v.heard) > helloFresh:
			missing = append(missing, fmt.Sprintf("%s (%s)", address, why(v.err)))
		case v.hello.Host == f.log.o.Self:
			others = append(others, fmt.Sprintf("%s is this node itself, which listens on %s", address, f.self))
		case v.hello.clustered():
			others = append(others, address+" belongs to a cluster, which this node is trying to join")
		case f.log.addressOf(v.hello) != address:
			others = append(others, fmt.Sprintf("the node at %s advertises %s; "+
				"use that address in the --join lists", address, f.log.addressOf(v.hello)))
		case len(v.hello.Set) == 0:
			others = append(others, address+" is starting")
		default:
			others = append(others, fmt.Sprintf("%s has a different --join list: including itself it has [%s], this node has [%s]",
				address, strings.Join(v.hello.Set, " "), strings.Join(f.set, " ")))
		}
	}
	text := fmt.Sprintf("waiting for the seed nodes in the --join list: "+
		"%d of %d are up, %d needed", len(f.present()), len(f.set), len(f.set)/2+1)
	if f.rival != "" {
		text = fmt.Sprintf("not bootstrapping yet, although %d of %d seed nodes in the --join list are up: "+
			"the list of %s could bootstrap a second cluster. "+
			"Make the --join lists the same", len(f.present()), len(f.set), f.rival)
	}
	if len(missing) > 0 {
		text += "; missing: " + strings.Join(missing, ", ")
	}
	if f.unresolved != "" {
		text += "; " + f.unresolved
	}
	if len(others) > 0 {
		text += "; " + strings.Join(others, "; ")
	}
	if f.listed != nil {
		text += fmt.Sprintf("; this node has voted to bootstrap a cluster with [%s] and must learn the outcome before it "+
			"can use its current list [%s] (or wipe its data directory)", strings.Join(f.set, " "), strings.Join(f.listed, " "))
	}
	if f.trouble != "" {
		text += "; " + f.trouble
	}
	return text
}

func why(err error) string {
	if err == nil {
		return "no answer yet"
	}
	return err.Error()
}

package peers

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// memberStates names what a node can observe of a member.
var memberStates = map[byte]evidence{
	'+': {up: true, ping: pingAnswered},
	's': {},                                          // silent on all ports
	'b': {up: true, broken: true},                    // calls are blocked
	'm': {up: true, broken: true, minority: true},    // the same, and it says that it is in a minority
	'r': {up: true, broken: true, ping: pingRefused}, // calls are rejected, or it was just killed
	'k': {ping: pingRefused},                         // killed
	'l': {left: true},                                // it has left, and its address is gone
	'g': {ping: pingAnswered},                        // gossip is blocked, or it is starting
}

// contactBench is the cluster, transport and gossip of the first member of states. A space ends its datacenter.
type contactBench struct {
	rpc.Transport
	contact Contact
	view    *view.View
	states  string
	now     time.Time
	said    gossip.Contact
	sent    int
}

func newContactBench(states string) *contactBench {
	var nodes []vnodes.Node
	dc := "east"
	for i, state := range states {
		if state == ' ' {
			dc = "west"
			continue
		}
		nodes = append(nodes, vnodes.Node{ID: vnodes.HostID{byte(i), 1}, DC: dc, Tokens: []vnodes.Token{vnodes.Token(i)}})
	}
	b := &contactBench{states: states, view: view.New(1, vnodes.NewRing(1, nodes), schema.Empty())}
	b.contact = Contact{Self: vnodes.HostID{0, 1}, DC: "east", Cluster: b, Transport: b}
	b.contact.Attach(b)
	return b
}

func (b *contactBench) of(id vnodes.HostID) evidence { return memberStates[b.states[id[0]]] }
func (b *contactBench) View() *view.View             { return b.view }
func (b *contactBench) Alive(id vnodes.HostID) bool  { return b.of(id).up }
func (b *contactBench) Broken(id vnodes.HostID) bool { return b.of(id).broken }
func (b *contactBench) Left(id vnodes.HostID) bool   { return b.of(id).left }
func (b *contactBench) Unhealthy(vnodes.HostID) bool { return false }
func (b *contactBench) Peer(n *vnodes.Node) rpc.Peer { return rpc.Peer{ID: n.ID} }
func (b *contactBench) SetContact(c gossip.Contact)  { b.said = c }

func (b *contactBench) Contact(id vnodes.HostID) gossip.Contact {
	return gossip.Contact{Minority: b.of(id).minority}
}

func (b *contactBench) Send(c *rpc.Call) {
	b.sent++
	c.Done(nil, map[pingResult]error{pingSilent: rpc.ErrTimeout, pingRefused: syscall.ECONNREFUSED}[b.of(c.To.ID).ping])
}

// run returns the number of the check that finds the node cut off, or 0.
func (b *contactBench) run(states string, checks int, pause time.Duration) int {
	b.states = states
	for i := range checks {
		b.now = b.now.Add(pause)
		if b.contact.check(b.now); b.contact.Err() != nil {
			return i + 1
		}
	}
	return 0
}

func TestContactIsJudged(t *testing.T) {
	for _, c := range []struct {
		name, states string
		failFast     bool
		cutOffAt     int
	}{
		{"alone", "+", false, 0},
		{"one of two", "+s", false, 0},
		{"one slow peer", "++b", false, 0},
		{"an even split", "++ss", false, 0},
		{"isolated", "+ss", true, cutOffChecks},
		{"the smaller side", "++sss", true, cutOffChecks},
		{"calls are dropped", "+bb", true, cutOffChecks},
		{"calls are rejected", "+rr", true, disputedChecks},
		{"gossip is blocked", "+gg", true, disputedChecks},
		{"all calls of all nodes are dropped", "+mm", true, 0},
		{"the peers were killed", "+kk", true, 0},
		{"the peers were stopped", "+ll", true, 0},
		{"one killed and one slow", "+kb", true, 0},
		{"the other datacenter is lost", "++s sssss", false, 0},
		{"only the other datacenter is reached", "+ss ++++", true, cutOffChecks},
		{"one of two, with the other datacenter", "+s ++", false, 0},
		{"one of two, isolated", "+s ss", true, cutOffChecks},
	} {
		b := newContactBench(c.states)
		at := b.run(c.states, 40, storeapi.DiskSamplePause)
		want := gossip.Contact{Minority: c.failFast, CutOff: c.cutOffAt > 0}
		if at != c.cutOffAt || b.contact.FailFast() != c.failFast || b.said != want {
			t.Errorf("%s: cut off at check %d, fails fast %v, announces %+v", c.name, at, b.contact.FailFast(), b.said)
		}
		if b.states = strings.Repeat("+", len(c.states)); b.contact.Err() != nil {
			t.Errorf("%s: still cut off after healing", c.name)
		}
	}
}

func TestSurvivorServesWhilePeersDieAndRestart(t *testing.T) {
	b := newContactBench("+++")
	for _, states := range []string{"+++", "+rr", "+kk", "+ss", "+gg", "+++", "+kk", "+++"} {
		if b.run(states, 10, storeapi.DiskSamplePause) != 0 || b.contact.Established(false) != nil {
			t.Fatalf("out of service at %s", states)
		}
	}
	if b.run("+ss", 10, storeapi.DiskSamplePause) == 0 {
		t.Error("the refusals of an earlier fault hide an isolation")
	}
}

func TestLateChecksChangeNoJudgement(t *testing.T) {
	b := newContactBench("+++")
	if b.run("+bb", 40, lateCheck) != 0 || b.contact.FailFast() {
		t.Error("a starved node blames the network")
	}
	if b.run("+bb", 10, storeapi.DiskSamplePause) == 0 || b.run("+bb", 1, time.Minute) == 0 {
		t.Error("a node that is cut off serves after a pause")
	}
}

func TestContactSendsFewPings(t *testing.T) {
	for broken, want := range []int{0, pingsPerBreak} {
		states := strings.Repeat("+", 200) + strings.Repeat("b", broken)
		b := newContactBench(states)
		if b.run(states, 40, storeapi.DiskSamplePause); b.sent != want {
			t.Errorf("%d pings with %d broken links, want %d", b.sent, broken, want)
		}
	}
}

func TestAStartRequiresHalfOfTheDatacenter(t *testing.T) {
	for _, c := range []struct {
		states          string
		stranded, ready bool
	}{
		{"+", true, true}, {"+k", false, true}, {"+k", true, false}, {"++k", true, true}, {"+kk", false, false},
		{"++ kkkkk", false, true}, {"+kk ++++", false, false},
	} {
		if err := newContactBench(c.states).contact.Established(c.stranded); (err == nil) != c.ready {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

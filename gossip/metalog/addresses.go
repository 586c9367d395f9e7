package metalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// This file keeps the address book (package address) up to date. Records travel in VerbHello, which requires no quorum
// and which every release answers. A request carries the sender's record and a digest of its book. The answer carries
// the whole book if the digests differ.
//
// A node greets each member once after it starts, after its endpoints change, and after that member was down. While
// some member is down or has not answered, it also searches: it greets such members, and the addresses of its join list
// at which it knows no live member, a few in each round. Whoever answers at an address is accepted as the node that it
// says it is, so swapped addresses require nothing more.
//
// Each round also greets one live member, even while all is well. A member stores its book only at the end of its own
// round, so a quick restart can lose a record that it has acknowledged, and nothing tells the sender.

const (
	// greetTimeout bounds a greeting, and the lookup of the join list before it.
	greetTimeout = time.Second
	// Bounds of the pause between rounds of greetings. The pause doubles.
	minGreetPause = 250 * time.Millisecond
	maxGreetPause = 4 * time.Second
	// greetNeighbors is how many live members take turns in being greeted. They stay the same, and so do the connections.
	greetNeighbors = 3
	// maxSearched bounds the addresses that a round searches, unless this node is stranded.
	maxSearched = 4
)

// storedBook is the value of keyAddresses, a msgpack map.
type storedBook struct {
	Version  byte // 1
	Records  []address.Record
	Stranded bool
	Releases []memberRelease `msgpack:",omitempty"` // from version 20 on
}

// Addresses exchanges the members' addresses and stores them. It reads the log's state, and proposes nothing.
type Addresses struct {
	o        *Options
	logger   *slog.Logger
	state    func() *State
	hello    func() *hello // returns this node's greeting
	onAnswer func(*hello)  // is called with each answer from this cluster
	sleep    func(context.Context, time.Duration) bool

	public   atomic.Bool // this node's record may be sent
	stranded atomic.Bool // see Stranded
	digested atomic.Pointer[bookDigest]
	heard    greetings

	// The rest belongs to Locate, Announce and Run, which run one after the other.
	told   map[vnodes.HostID]bool // members that have this node's present record
	stored string                 // the last value of keyAddresses
	round  int
}

// Seeds is a join list as it resolves now.
type Seeds struct {
	// Addresses are IP:PORT. This node appears under the address that it advertises.
	Addresses []string
	// Missing has one text for each seed node without an address yet. They count as absent in the bootstrap's majority.
	Missing []string
	// Problem says why some are missing.
	Problem string
	// Expected is the least number of seed nodes, if the list is one entry that stands for several; otherwise 0. Nodes
	// with such a list tell each other of the addresses that they know (seeds.go).
	Expected int
}

// load reads the stored book. A node without a cluster advertises itself at once; a member waits for Announce.
func (a *Addresses) load() error {
	book := a.o.Book
	a.told = map[vnodes.HostID]bool{}
	raw, err := a.o.Store.GetSystem(keyAddresses)
	stored := storedBook{Version: 1}
	if err == nil && raw != nil {
		err = decode(raw, &stored)
	}
	if err == nil && stored.Version != 1 {
		err = fmt.Errorf("%w: version %d", ErrUnknown, stored.Version)
	}
	if err != nil {
		return fmt.Errorf("metadata log: read the members' addresses: %w", err)
	}
	a.stored = string(raw)
	book.Merge(stored.Records)
	for _, r := range stored.Releases {
		a.heard.setRelease(r.Host, r.Release)
	}
	st := a.state()
	if st == nil {
		a.publishOwn()
		return nil
	}
	moved := false
	if r, ok := book.Record(a.o.Self); ok {
		moved = r.Endpoints.Peer != book.Own().Peer
	} else if m, ok := st.Member(a.o.Self); ok {
		moved = vnodes.ParseAddress(m.Address).Addr() != vnodes.ParseAddress(book.Own().Peer).Addr()
	}
	a.stranded.Store(moved || stored.Stranded)
	return nil
}

// Stranded reports whether this node's address has changed, and no majority of the voters has answered it since. The
// members that seem down may then be running at addresses that this node doesn't know.
func (a *Addresses) Stranded() bool { return a.stranded.Load() }

// Book returns the address book.
func (a *Addresses) Book() *address.Book { return a.o.Book }

// Locate asks where the members are, without advertising this node: a data directory that turns out to be an old copy
// must not divert the traffic of the real node. REQUIRES: this node is a member.
func (a *Addresses) Locate(ctx context.Context) {
	if a.Stranded() {
		a.greet(ctx, a.greetTargets(ctx, func(vnodes.HostID) bool { return false }))
	}
	// A node that has just joined may stop before Announce. Its next start has to reach the members for its checks, and
	// the log doesn't say which ports they have.
	port := vnodes.ParseAddress(a.o.Book.Own().Peer).Port()
	otherPort := func(r address.Record) bool { return vnodes.ParseAddress(r.Endpoints.Peer).Port() != port }
	if a.stored == "" && slices.ContainsFunc(a.memberRecords(), otherPort) {
		a.storeBook(a.encodeBook())
	}
}

func (a *Addresses) encodeBook() []byte {
	return encode(&storedBook{Version: 1, Records: a.memberRecords(), Stranded: a.Stranded(), Releases: a.memberReleases()})
}

// storeBook reports whether it has succeeded. If not, the next round of greetings tries again.
func (a *Addresses) storeBook(raw []byte) bool {
	err := a.o.Store.PutSystemMeta(map[string][]byte{keyAddresses: raw})
	if err != nil {
		a.logger.Warn("cannot store the members' addresses; retrying", "why", err)
	}
	return err == nil
}

// Announce tells the members where this node is, and waits for their answers if that is news to them.
// REQUIRES: this node is a member.
func (a *Addresses) Announce(ctx context.Context) {
	if a.publishOwn() || a.stored == "" {
		a.greetMembers(ctx, func(vnodes.HostID) bool { return true })
	}
}

// Run exchanges addresses and looks for the members that are not alive, until ctx ends.
// REQUIRES: Announce has returned.
func (a *Addresses) Run(ctx context.Context, alive func(vnodes.HostID) bool) {
	for pause := minGreetPause; ; pause = min(2*pause, maxGreetPause) {
		a.publishOwn()
		a.greetMembers(ctx, alive)
		if !a.sleep(ctx, pause+time.Duration(a.o.Self[15])*time.Microsecond) { // not all nodes at one instant
			return
		}
	}
}

// publishOwn makes this node's record public, and reports whether the record is new.
func (a *Addresses) publishOwn() bool {
	isNew := a.o.Book.Publish(uint64(a.o.Now().UnixMicro()))
	if isNew {
		clear(a.told)
	}
	a.public.Store(true)
	return isNew
}

// greetMembers plays one round of greetings, and stores what it has brought.
func (a *Addresses) greetMembers(ctx context.Context, alive func(vnodes.HostID) bool) {
	for _, id := range a.greet(ctx, a.greetTargets(ctx, alive)) {
		a.told[id] = true
	}
	st := a.state()
	reached := 0
	for _, id := range st.Voters {
		if a.told[id] || id == a.o.Self {
			reached++
		}
	}
	if reached > len(st.Voters)/2 {
		a.stranded.Store(false)
	}
	a.o.Book.Retain(func(id vnodes.HostID) bool { return !slices.Contains(st.Removed, id) })
	if raw := a.encodeBook(); string(raw) != a.stored && ctx.Err() == nil && a.storeBook(raw) {
		a.stored = string(raw)
	}
}

// greetTargets returns the addresses to greet in this round.
func (a *Addresses) greetTargets(ctx context.Context, alive func(vnodes.HostID) bool) []string {
	var targets, live, searched []string
	for _, n := range a.state().others(a.o.Self) {
		switch at := a.o.Book.Of(n).Peer; {
		case !alive(n.ID):
			delete(a.told, n.ID)
			searched = append(searched, at)
		case a.told[n.ID]:
			live = append(live, at)
		default:
			targets = append(targets, at)
		}
	}
	missing := len(targets)+len(searched) > 0
	if !missing && len(live) == 0 {
		return nil
	}
	a.round++
	own := a.o.Book.Own().Peer
	slices.Sort(live)
	// A slow name server must not delay an ordinary start.
	if missing && a.o.Seeds != nil && (a.round > 1 || a.Stranded()) {
		lookup, cancel := context.WithTimeout(ctx, greetTimeout)
		defer cancel()
		for _, at := range a.o.Seeds(lookup).Addresses {
			if _, known := slices.BinarySearch(live, at); !known {
				searched = append(searched, at)
			}
		}
	}
	if live = following(live, own); len(live) > 0 {
		targets = append(targets, live[a.round%min(len(live), greetNeighbors)])
	}
	if searched = following(searched, own); len(searched) > maxSearched && !a.Stranded() {
		searched = slices.Concat(searched, searched)[a.round*maxSearched%len(searched):][:maxSearched]
	}
	return following(append(targets, searched...), own)
}

// following returns the distinct addresses other than own, in cyclic order from own on. Nodes that each take the first
// few therefore spread their calls evenly.
func following(addresses []string, own string) []string {
	sorted := slices.Compact(slices.Sorted(slices.Values(addresses)))
	at, found := slices.BinarySearch(sorted, own)
	if found {
		return slices.Concat(sorted[at+1:], sorted[:at])
	}
	return slices.Concat(sorted[at:], sorted[:at])
}

// greet says hello at all addresses at once, and returns the nodes of this cluster that answered.
func (a *Addresses) greet(ctx context.Context, addresses []string) (answered []vnodes.HostID) {
	if len(addresses) == 0 {
		return nil
	}
	own := a.hello()
	body, answers := encode(own), make([]hello, len(addresses))
	var all sync.WaitGroup
	for i, at := range addresses {
		all.Add(1)
		a.o.Transport.Send(&rpc.Call{
			To: rpc.Peer{Addr: at}, Verb: rpc.VerbHello, Body: body, Timeout: greetTimeout,
			Done: func(raw []byte, err error) {
				defer all.Done()
				if err != nil || decode(raw, &answers[i]) != nil {
					answers[i] = hello{}
				}
			},
		})
	}
	all.Wait()
	for i := range answers {
		if h := &answers[i]; h.Cluster == own.Cluster && ctx.Err() == nil {
			a.learn(h)
			a.onAnswer(h)
			answered = append(answered, h.Host)
		} else {
			a.noteEmpty(h)
		}
	}
	return answered
}

// learn takes the records in a hello of this cluster. A node without a cluster goes by the cluster's name.
func (a *Addresses) learn(h *hello) {
	st := a.state()
	if h.Name != a.o.Name || st != nil && h.Cluster != st.ClusterID {
		return
	}
	a.heard.setRelease(h.Host, h.release())
	for _, id := range a.o.Book.Merge(h.Records) {
		if id != a.o.Self && a.o.OnAddress != nil {
			a.o.OnAddress(id)
		}
	}
}

// memberRecords returns the records of the members.
func (a *Addresses) memberRecords() []address.Record {
	st := a.state()
	return slices.DeleteFunc(a.o.Book.Records(), func(r address.Record) bool {
		if st == nil {
			return true
		}
		_, member := st.Member(r.Host)
		return !member
	})
}

// bookDigest is the digest of the members' records, and what it was computed from.
type bookDigest struct {
	state    *State
	revision any
	sum      uint64
}

// digest is equal on nodes that have the same records of the members.
func (a *Addresses) digest() uint64 {
	now := bookDigest{state: a.state(), revision: a.o.Book.Revision()}
	if last := a.digested.Load(); last != nil && last.state == now.state && last.revision == now.revision {
		return last.sum
	}
	now.sum, _ = vnodes.Hash128(encode(a.memberRecords()))
	a.digested.Store(&now)
	return now.sum
}

// others returns the members that are not permanently lost, except the given ones.
func (s *State) others(except ...vnodes.HostID) (nodes []*vnodes.Node) {
	for i := range s.Members {
		if m := &s.Members[i]; m.State != vnodes.StateRemoving && !slices.Contains(except, m.ID) {
			nodes = append(nodes, &m.Node)
		}
	}
	return nodes
}

// MemberNamed finds a member that is not being removed by its address or host id (address.Book.Find).
func (a *Addresses) MemberNamed(text string) (*vnodes.Node, bool) {
	return a.o.Book.Find(a.state().others(), text)
}

// keepAddress lists this node under its present address in the log. Only operators depend on that: requests go by the
// address book.
func (l *Log) keepAddress() {
	if !l.awaitSupported() {
		return
	}
	for {
		_, changed := l.applied()
		st := l.state.Load()
		m, ok := st.Member(l.o.Self)
		if !ok {
			return
		}
		name, final := l.o.Book.Name(m.Address, st.others(l.o.Self))
		if name == m.Address && final {
			return
		}
		if name != m.Address {
			if !l.proposeAddress(name) {
				return
			}
			continue
		}
		select {
		case <-changed:
		case <-l.ctx.Done():
			return
		}
	}
}

// proposeAddress makes one attempt, and pauses afterwards. It returns false when the log has stopped.
func (l *Log) proposeAddress(name string) bool {
	_, _, err := l.Propose(l.ctx, &Entry{Kind: EntryAddress, Host: l.o.Self, Node: vnodes.Node{Address: name}})
	if err != nil && !errors.Is(err, ErrClosed) {
		l.logger.Warn("the cluster doesn't know this node's new address yet", "address", name, "why", err)
	}
	return l.sleep(l.ctx, maxBackoff)
}

// joiningName chooses the address under which this node asks to be added.
func (a *Addresses) joiningName(st *State, replaces vnodes.HostID) string {
	own, others := a.o.Book.Own().Peer, st.others(replaces)
	for _, n := range others {
		if a.o.Book.Of(n).Peer == own {
			return n.Address // refused with ErrAddressUsed: this may be that member with an emptied directory
		}
	}
	name, _ := a.o.Book.Name("", others)
	return name
}

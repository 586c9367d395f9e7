package metalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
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
// A node greets each member once after it starts, and again after its endpoints change. While some member is down or
// has not answered, it also greets the addresses of its join list. Whoever answers at an address is accepted as the
// node that it says it is, so swapped addresses require nothing more.
//
// Each round also greets one live member, even while all is well. A member stores its book only at the end of its own
// round, so a quick restart can lose a record that it has acknowledged, and nothing tells the sender.

const (
	// endpointsVersion is the first protocol version in which members may have different ports.
	endpointsVersion = 11
	// greetTimeout bounds a greeting, and the lookup of the join list before it.
	greetTimeout = time.Second
	// Bounds of the pause between rounds of greetings. The pause doubles.
	minGreetPause = 250 * time.Millisecond
	maxGreetPause = 4 * time.Second
)

// storedBook is the value of keyAddresses, a msgpack map.
type storedBook struct {
	Version  byte // 1
	Records  []address.Record
	Stranded bool
}

// greeter is the state of the exchange of addresses.
type greeter struct {
	public   atomic.Bool // this node's record may be sent
	stranded atomic.Bool // see Log.Stranded

	// The rest belongs to Locate, Announce and KeepAddresses, which run one after the other.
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
	// OnlySelf is true if the whole list has resolved, and to this node alone.
	OnlySelf bool
}

// loadAddresses reads the stored book. A node without a cluster advertises itself at once; a member waits for Announce.
func (l *Log) loadAddresses() error {
	g, book := &l.greeter, l.o.Book
	g.told = map[vnodes.HostID]bool{}
	raw, err := l.o.Store.GetSystem(keyAddresses)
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
	g.stored = string(raw)
	book.Merge(stored.Records)
	st := l.state.Load()
	if st == nil {
		l.publishOwn()
		return nil
	}
	moved := false
	if r, ok := book.Record(l.o.Self); ok {
		moved = r.Endpoints.Peer != book.Own().Peer
	} else if m, ok := st.Member(l.o.Self); ok {
		moved = vnodes.ParseAddress(m.Address).Addr() != vnodes.ParseAddress(book.Own().Peer).Addr()
	}
	g.stranded.Store(moved || stored.Stranded)
	return nil
}

// Stranded reports whether this node's address has changed, and no majority of the voters has answered it since. The
// members that seem down may then be running at addresses that this node doesn't know.
func (l *Log) Stranded() bool { return l.greeter.stranded.Load() }

// Book returns the address book.
func (l *Log) Book() *address.Book { return l.o.Book }

// Locate asks where the members are, without advertising this node: a data directory that turns out to be an old copy
// must not divert the traffic of the real node. REQUIRES: this node is a member.
func (l *Log) Locate(ctx context.Context) {
	if l.Stranded() {
		l.greet(ctx, l.greetTargets(ctx, func(vnodes.HostID) bool { return false }))
	}
	// A node that has just joined may stop before Announce. Its next start has to reach the members for its checks, and
	// the log doesn't say which ports they have.
	port := vnodes.ParseAddress(l.o.Book.Own().Peer).Port()
	otherPort := func(r address.Record) bool { return vnodes.ParseAddress(r.Endpoints.Peer).Port() != port }
	if l.greeter.stored == "" && slices.ContainsFunc(l.memberRecords(), otherPort) {
		l.storeBook(l.encodeBook())
	}
}

func (l *Log) encodeBook() []byte {
	return encode(&storedBook{Version: 1, Records: l.memberRecords(), Stranded: l.Stranded()})
}

// storeBook reports whether it has succeeded. If not, the next round of greetings tries again.
func (l *Log) storeBook(raw []byte) bool {
	err := l.o.Store.PutSystemMeta(map[string][]byte{keyAddresses: raw})
	if err != nil {
		l.logger.Warn("cannot store the members' addresses; retrying", "why", err)
	}
	return err == nil
}

// Announce tells the members where this node is, and waits for their answers if that is news to them.
// REQUIRES: this node is a member.
func (l *Log) Announce(ctx context.Context) {
	if l.publishOwn() || l.greeter.stored == "" {
		l.greetMembers(ctx, func(vnodes.HostID) bool { return true })
	}
}

// KeepAddresses exchanges addresses and looks for the members that are not alive, until ctx ends.
// REQUIRES: Announce has returned.
func (l *Log) KeepAddresses(ctx context.Context, alive func(vnodes.HostID) bool) {
	for pause := minGreetPause; ; pause = min(2*pause, maxGreetPause) {
		l.publishOwn()
		l.greetMembers(ctx, alive)
		if !l.sleep(ctx, pause+time.Duration(l.o.Self[15])*time.Microsecond) { // not all nodes at one instant
			return
		}
	}
}

// publishOwn makes this node's record public, and reports whether the record is new.
func (l *Log) publishOwn() bool {
	isNew := l.o.Book.Publish(uint64(l.o.Now().UnixMicro()))
	if isNew {
		clear(l.greeter.told)
	}
	l.greeter.public.Store(true)
	return isNew
}

// greetMembers plays one round of greetings, and stores what it has brought.
func (l *Log) greetMembers(ctx context.Context, alive func(vnodes.HostID) bool) {
	g := &l.greeter
	for _, id := range l.greet(ctx, l.greetTargets(ctx, alive)) {
		g.told[id] = true
	}
	st := l.state.Load()
	reached := 0
	for _, id := range st.Voters {
		if g.told[id] || id == l.o.Self {
			reached++
		}
	}
	if reached > len(st.Voters)/2 {
		g.stranded.Store(false)
	}
	l.o.Book.Retain(func(id vnodes.HostID) bool { return !slices.Contains(st.Removed, id) })
	if raw := l.encodeBook(); string(raw) != g.stored && ctx.Err() == nil && l.storeBook(raw) {
		g.stored = string(raw)
	}
}

// greetTargets returns the addresses to greet in this round, sorted.
func (l *Log) greetTargets(ctx context.Context, alive func(vnodes.HostID) bool) []string {
	g, targets := &l.greeter, map[string]bool{}
	var live []string
	for _, n := range l.state.Load().others(l.o.Self) {
		if at := l.peer(n).Addr; g.told[n.ID] && alive(n.ID) {
			live = append(live, at)
		} else {
			targets[at] = true
		}
	}
	missing := len(targets) > 0
	if !missing && len(live) == 0 {
		return nil
	}
	if g.round++; len(live) > 0 {
		targets[live[g.round%len(live)]] = true
	}
	// A slow name server must not delay an ordinary start.
	if missing && l.o.Seeds != nil && (g.round > 1 || l.Stranded()) {
		lookup, cancel := context.WithTimeout(ctx, greetTimeout)
		defer cancel()
		for _, at := range l.o.Seeds(lookup).Addresses {
			targets[at] = true
		}
	}
	delete(targets, l.o.Book.Own().Peer)
	return slices.Sorted(maps.Keys(targets))
}

// greet says hello at all addresses at once, and returns the nodes of this cluster that answered.
func (l *Log) greet(ctx context.Context, addresses []string) (answered []vnodes.HostID) {
	if len(addresses) == 0 {
		return nil
	}
	own := l.hello()
	body, answers := encode(own), make([]hello, len(addresses))
	var all sync.WaitGroup
	for i, at := range addresses {
		all.Add(1)
		l.o.Transport.Send(&rpc.Call{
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
			l.learnAddresses(h)
			l.learnHold(h)
			answered = append(answered, h.Host)
		}
	}
	return answered
}

// learnAddresses takes the records in a hello of this cluster. A node without a cluster goes by the cluster's name.
func (l *Log) learnAddresses(h *hello) {
	st := l.state.Load()
	if h.Name != l.o.Name || st != nil && h.Cluster != st.ClusterID {
		return
	}
	for _, id := range l.o.Book.Merge(h.Records) {
		if id != l.o.Self && l.o.OnAddress != nil {
			l.o.OnAddress(id)
		}
	}
}

// memberRecords returns the records of the members.
func (l *Log) memberRecords() []address.Record {
	st := l.state.Load()
	return slices.DeleteFunc(l.o.Book.Records(), func(r address.Record) bool {
		if st == nil {
			return true
		}
		_, member := st.Member(r.Host)
		return !member
	})
}

// digest is equal for equal lists of records.
func digest(records []address.Record) uint64 {
	sum, _ := vnodes.Hash128(encode(records))
	return sum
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
func (l *Log) MemberNamed(text string) (*vnodes.Node, bool) {
	return l.o.Book.Find(l.state.Load().others(), text)
}

// keepAddress lists this node under its present address in the log. Only operators depend on that: requests go by the
// address book.
func (l *Log) keepAddress() {
	for {
		_, changed := l.applied()
		if st := l.state.Load(); st != nil {
			m, ok := st.Member(l.o.Self)
			if !ok {
				return
			}
			name, final := l.o.Book.Name(m.Address, st.others(l.o.Self))
			if name == m.Address && final {
				return
			}
			// Older releases add their port to the name and dial it, so it has to be an IP address.
			if name != m.Address && (st.Version >= endpointsVersion || isIP(name)) {
				if !l.proposeAddress(name) {
					return
				}
				continue
			}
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

func isIP(name string) bool {
	at := vnodes.ParseAddress(name)
	return at.Addr().IsValid() && at.Port() == 0
}

// joiningName chooses the address under which this node asks to be added. via is the member that it asks.
func (l *Log) joiningName(st *State, replaces vnodes.HostID, via rpc.Peer) (string, error) {
	own, others := l.o.Book.Own().Peer, st.others(replaces)
	for _, n := range others {
		if l.peer(n).Addr == own {
			return n.Address, nil // refused with ErrAddressUsed: this may be that member with an emptied directory
		}
	}
	name, _ := l.o.Book.Name("", others)
	samePort := vnodes.ParseAddress(own).Port() == vnodes.ParseAddress(via.Addr).Port()
	if st.Version < endpointsVersion && (!isIP(name) || !samePort) {
		return "", fmt.Errorf("this node is at %s, but until all members run a release of protocol version %d, "+
			"each node must have its own IP address and the same ports: finish the upgrade first", own, endpointsVersion)
	}
	return name, nil
}

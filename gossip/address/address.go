// Package address keeps track of where the nodes of a cluster can be reached. It has no clock, I/O or goroutine. It may
// import vnodes. Start reading at Book.
package address

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
)

// Endpoints are the addresses of one node, each as IP:PORT.
type Endpoints struct {
	Peer   string `json:"peer"`   // RPC between nodes
	Gossip string `json:"gossip"` // failure detection
	CQL    string `json:"cql"`    // for drivers
	HTTP   string `json:"http"`   // for commands
}

// Valid reports whether all four are an IP address with a port.
func (e Endpoints) Valid() bool {
	return !slices.ContainsFunc([]string{e.Peer, e.Gossip, e.CQL, e.HTTP}, func(text string) bool {
		_, err := netip.ParseAddrPort(text)
		return err != nil
	})
}

// Record is what a node advertises. It is stored and sent as a msgpack map: only add fields.
type Record struct {
	Host       [16]byte
	Generation uint64 // of two records of one node, the higher is the newer
	Endpoints  Endpoints
}

// Book holds the newest known Record of each node. It is safe for concurrent use, and reads take no lock.
//
//	B1  Only a node itself makes its records. Others pass them on unchanged.
//	B2  A record is replaced only by one of a higher generation, so books converge in any order of exchanges.
//	B3  A wrong record costs time but no data: every RPC names the host id that it is meant for.
//
// Rejected: endpoints in the metadata log. An entry requires a majority of the voters, and after all nodes have moved,
// none of them can be reached at the addresses that the log has.
type Book struct {
	self    vnodes.HostID
	own     atomic.Pointer[Endpoints]
	writing sync.Mutex
	records atomic.Pointer[map[vnodes.HostID]Record] // replaced, never changed
}

// NewBook returns the book of a node that advertises own. It has no records yet.
func NewBook(self vnodes.HostID, own Endpoints) *Book {
	b := &Book{self: self}
	b.own.Store(&own)
	b.records.Store(&map[vnodes.HostID]Record{})
	return b
}

// Own returns this node's endpoints.
func (b *Book) Own() Endpoints { return *b.own.Load() }

// SetOwn replaces this node's endpoints, as when a free port has been chosen. Publish makes a record of them.
func (b *Book) SetOwn(own Endpoints) { b.own.Store(&own) }

// Record returns the newest record of a node.
func (b *Book) Record(id vnodes.HostID) (Record, bool) {
	r, ok := (*b.records.Load())[id]
	return r, ok
}

// Of returns a member's endpoints. Releases before protocol version 11 advertise none: such a member is at its address
// in the metadata log, with the ports of this node.
func (b *Book) Of(n *vnodes.Node) Endpoints {
	if n.ID == b.self {
		return b.Own()
	}
	if r, ok := b.Record(n.ID); ok {
		return r.Endpoints
	}
	own, at := b.Own(), vnodes.ParseAddress(n.Address)
	withPortOf := func(endpoint string) string {
		return netip.AddrPortFrom(at.Addr(), vnodes.ParseAddress(endpoint).Port()).String()
	}
	e := Endpoints{withPortOf(own.Peer), withPortOf(own.Gossip), withPortOf(own.CQL), withPortOf(own.HTTP)}
	if at.Port() != 0 {
		e.Peer = at.String()
	}
	return e
}

// Publish makes this node's record agree with its endpoints, and reports whether that took a new record. The new
// generation is at least now, so that it is also above those that a restored data directory has forgotten.
func (b *Book) Publish(now uint64) bool {
	b.writing.Lock()
	defer b.writing.Unlock()
	old, _ := b.Record(b.self)
	if old.Endpoints == b.Own() {
		return false
	}
	next := maps.Clone(*b.records.Load())
	next[b.self] = Record{Host: b.self, Generation: max(old.Generation+1, now), Endpoints: b.Own()}
	b.records.Store(&next)
	return true
}

// Merge takes the valid records that are newer than those in the book, and returns the nodes whose endpoints are new.
// A newer record of this node itself is taken too: the next Publish supersedes it.
func (b *Book) Merge(records []Record) (changed []vnodes.HostID) {
	b.writing.Lock()
	defer b.writing.Unlock()
	all, copied := *b.records.Load(), false
	for _, r := range records {
		old := all[r.Host]
		if r.Generation <= old.Generation || !r.Endpoints.Valid() {
			continue
		}
		if !copied {
			all, copied = maps.Clone(all), true
		}
		all[r.Host] = r
		if r.Endpoints != old.Endpoints {
			changed = append(changed, r.Host)
		}
	}
	if copied {
		b.records.Store(&all)
	}
	return changed
}

// Retain drops the records of the nodes that keep refuses.
func (b *Book) Retain(keep func(vnodes.HostID) bool) {
	b.writing.Lock()
	defer b.writing.Unlock()
	next := maps.Clone(*b.records.Load())
	maps.DeleteFunc(next, func(id vnodes.HostID, _ Record) bool { return !keep(id) })
	if len(next) != len(*b.records.Load()) {
		b.records.Store(&next)
	}
}

// Records returns all records, sorted by host id.
func (b *Book) Records() []Record {
	byHost := func(x, y Record) int { return bytes.Compare(x.Host[:], y.Host[:]) }
	return slices.SortedFunc(maps.Values(*b.records.Load()), byHost)
}

// Revision returns a value that compares equal until a record is added, replaced or removed.
func (b *Book) Revision() any { return b.records.Load() }

// Find returns the member that an operator means by text: its address in the metadata log, its host id, or the
// IP:PORT that it advertises to peers. The address in the log comes first, because status shows that.
func (b *Book) Find(members []*vnodes.Node, text string) (*vnodes.Node, bool) {
	i := slices.IndexFunc(members, func(n *vnodes.Node) bool { return n.Address == text })
	if i < 0 {
		i = slices.IndexFunc(members, func(n *vnodes.Node) bool { return n.ID.String() == text || b.Of(n).Peer == text })
	}
	if i < 0 {
		return nil, false
	}
	return members[i], true
}

// Name chooses the address under which the metadata log lists this node, beside the other members. It is the IP address,
// or IP:PORT if another member runs on that IP. current is what the log has now, or "".
//
// No two members may have one name. While another member is still listed under the preferred name, Name returns a
// temporary one and final is false. That frees the current name, so nodes that have swapped addresses don't wait for
// each other.
func (b *Book) Name(current string, others []*vnodes.Node) (name string, final bool) {
	own := vnodes.ParseAddress(b.Own().Peer)
	names := []string{own.Addr().String(), own.String(), b.self.String()}
	sharesIP := func(n *vnodes.Node) bool {
		at := vnodes.ParseAddress(b.Of(n).Peer)
		return at.Addr() == own.Addr() && at != own
	}
	if current != names[0] && slices.ContainsFunc(others, sharesIP) {
		names = names[1:]
	}
	for i, name := range names {
		if name == current || !slices.ContainsFunc(others, func(n *vnodes.Node) bool { return n.Address == name }) {
			return name, i == 0
		}
	}
	return b.self.String(), false
}

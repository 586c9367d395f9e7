package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/nodedb/nodedb/vnodes"
)

// news is what a node tells of itself. It travels as a broadcast (one) and in exchanges of whole states (all),
// little-endian:
//
//	| version u8 = 1 | entry … |
//
//	entry   0            16        24          32         40          42
//	        | host id    | seq u64 | epoch u64 | unused 8 | n u16     | flags u8, if n > 0 | n-1 bytes for later versions |
//
// Flags: 1, the node is leaving; 2, its disk is stalled; 4, Contact.Minority; 8, Contact.CutOff.
// A node passes on the flags that it does not know.
//
// Of two entries of one node the larger seq is the newer. A node that hears of itself with a seq that it has not
// reached (its wall clock went back across a restart) goes on above it.
type news struct {
	id    vnodes.HostID
	seq   uint64
	epoch uint64
	extra []byte
}

const (
	newsVersion = 1
	entrySize   = 42
	// maxExtra bounds what a later version may add, so that news fits into a packet.
	maxExtra = 512

	flagLeaving  = 1
	flagStalled  = 2
	flagMinority = 4
	flagCutOff   = 8
)

// leaving reports whether the node says goodbye.
func (n *news) leaving() bool { return n.flags()&flagLeaving != 0 }

func (n *news) flags() byte {
	if len(n.extra) == 0 {
		return 0
	}
	return n.extra[0]
}

func (n *news) setFlag(flag byte, on bool) {
	flags := n.flags() &^ flag
	if on {
		flags |= flag
	}
	n.extra = []byte{flags}
}

var errNews = errors.New("gossip: malformed state message")

func appendEntry(dst []byte, n *news) []byte {
	dst = append(dst, n.id[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, n.seq)
	dst = binary.LittleEndian.AppendUint64(dst, n.epoch)
	dst = binary.LittleEndian.AppendUint64(dst, 0)
	dst = binary.LittleEndian.AppendUint16(dst, uint16(len(n.extra)))
	return append(dst, n.extra...)
}

// decodeNews calls f for each entry; f may keep it.
func decodeNews(b []byte, f func(news)) error {
	if len(b) == 0 || b[0] != newsVersion {
		return fmt.Errorf("%w: unknown version", errNews)
	}
	for b = b[1:]; len(b) > 0; {
		if len(b) < entrySize {
			return fmt.Errorf("%w: %d bytes of an entry of %d", errNews, len(b), entrySize)
		}
		n := news{id: vnodes.HostID(b[:16]), seq: binary.LittleEndian.Uint64(b[16:]), epoch: binary.LittleEndian.Uint64(b[24:])}
		size := int(binary.LittleEndian.Uint16(b[40:]))
		b = b[entrySize:]
		if size > maxExtra || size > len(b) {
			return fmt.Errorf("%w: %d bytes more than version 1 has, at most %d are allowed", errNews, size, maxExtra)
		}
		if size > 0 {
			n.extra = append([]byte(nil), b[:size]...)
		}
		b = b[size:]
		f(n)
	}
	return nil
}

// newsroom keeps the newest news of every known node and spreads it. It is memberlist's Delegate.
type newsroom struct {
	view  *view
	queue memberlist.TransmitLimitedQueue
	mu    struct {
		sync.Mutex
		self   news
		others map[vnodes.HostID]news
		newest uint64 // of the epochs that others told
		passed int    // how many words of it were passed on
	}
}

// retransmitMult × log10(nodes+1), rounded up, is how often a node passes on a piece of news, of its own or of memberlist.
// With memberlist's 4, each word reaches a given one of 8 nodes by none of 32 packets once in 140 times: a node that heard
// the suspicion and not the objection to it buried a healthy one. With 10 that is once in 200,000.
const retransmitMult = 10

// retransmits is retransmitMult for a cluster of so many members. The chance to miss a node falls with the repeats alone, and from a hundred on the logarithm triples them.
func retransmits(members int) int {
	if members >= 100 {
		return retransmitMult / 2
	}
	return retransmitMult
}

// witnesses is how many nodes' word of one epoch is passed on. All say it, and one is enough to fetch it from: to pass on each would cost a node as many broadcasts
// as there are members, at every change of schema or ring.
const witnesses = 8

func newNewsroom(self vnodes.HostID, generation uint64, v *view, size func() int) *newsroom {
	r := &newsroom{view: v}
	r.queue = memberlist.TransmitLimitedQueue{NumNodes: size, RetransmitMult: retransmitMult}
	r.mu.self = news{id: self, seq: generation}
	r.mu.others = map[vnodes.HostID]news{}
	return r
}

// update changes what we say of ourselves, and spreads it at once.
func (r *newsroom) update(f func(*news)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.mu.self)
	r.mu.self.seq++
	r.send(&r.mu.self)
}

// send queues a broadcast in place of older news of the same node. REQUIRES: mu.
func (r *newsroom) send(n *news) {
	r.queue.QueueBroadcast(&bulletin{n.id.String(), appendEntry([]byte{newsVersion}, n)})
}

// of gives the newest news of a node, which is zero if there is none.
func (r *newsroom) of(id vnodes.HostID) news {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id == r.mu.self.id {
		return r.mu.self
	}
	return r.mu.others[id]
}

// stalled returns the other nodes whose newest news has flagStalled.
func (r *newsroom) stalled() (ids []vnodes.HostID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, n := range r.mu.others {
		if n.flags()&flagStalled != 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// urgent reports whether news is passed on at once. The rest travels in exchanges of states. REQUIRES: mu.
func (r *newsroom) urgent(n, old *news) bool {
	if n.epoch > r.mu.newest {
		r.mu.newest, r.mu.passed = n.epoch, 0
	}
	if n.epoch == r.mu.newest && r.mu.passed < witnesses {
		r.mu.passed++
		return true
	}
	return !slices.Equal(n.extra, old.extra)
}

// hear takes an entry.
func (r *newsroom) hear(n news) {
	if n.id != r.mu.self.id && !r.view.known(n.id) {
		return
	}
	r.mu.Lock()
	old := r.mu.others[n.id]
	switch {
	case n.id == r.mu.self.id:
		if n.seq > r.mu.self.seq {
			r.mu.self.seq = n.seq + 1
			r.send(&r.mu.self)
		}
		r.mu.Unlock()
		return
	case n.seq <= old.seq:
		r.mu.Unlock()
		return
	}
	r.mu.others[n.id] = n
	if r.urgent(&n, &old) {
		r.send(&n)
	}
	r.mu.Unlock()
	r.view.change(n.id, func(x *fact) bool {
		changed := x.epoch != n.epoch
		x.epoch = n.epoch
		if x.leaving = n.leaving(); x.leaving && r.view.settle(n.id) { // it was said to be dead a moment ago: that was the goodbye
			x.up, changed = false, true
		}
		return changed
	})
}

// forget drops the news of nodes that view has forgotten.
func (r *newsroom) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.mu.others {
		if !r.view.known(id) {
			delete(r.mu.others, id)
		}
	}
}

// NodeMeta implements memberlist.Delegate: none, since it could change only with an incarnation.
func (r *newsroom) NodeMeta(int) []byte { return nil }

// NotifyMsg implements memberlist.Delegate.
func (r *newsroom) NotifyMsg(b []byte) { r.receive(b) }

// GetBroadcasts implements memberlist.Delegate.
func (r *newsroom) GetBroadcasts(overhead, limit int) [][]byte {
	return r.queue.GetBroadcasts(overhead, limit)
}

// LocalState implements memberlist.Delegate.
func (r *newsroom) LocalState(bool) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := make([]byte, 1, 1+entrySize*(1+len(r.mu.others)))
	b[0] = newsVersion
	b = appendEntry(b, &r.mu.self)
	for _, id := range slices.SortedFunc(maps.Keys(r.mu.others), compareIDs) {
		n := r.mu.others[id]
		b = appendEntry(b, &n)
	}
	return b
}

// MergeRemoteState implements memberlist.Delegate.
func (r *newsroom) MergeRemoteState(b []byte, _ bool) { r.receive(b) }

func (r *newsroom) receive(b []byte) {
	if err := decodeNews(b, r.hear); err != nil {
		r.view.logger.Debug("gossip: cannot decode a state message", "error", err)
	}
}

// bulletin is a queued broadcast.
type bulletin struct {
	name    string
	message []byte
}

// Name implements memberlist.NamedBroadcast: a bulletin takes the place of the same node's older one.
func (b *bulletin) Name() string { return b.name }

// Invalidates implements memberlist.Broadcast.
func (b *bulletin) Invalidates(other memberlist.Broadcast) bool {
	o, ok := other.(*bulletin)
	return ok && o.name == b.name
}

// Message implements memberlist.Broadcast.
func (b *bulletin) Message() []byte { return b.message }

// Finished implements memberlist.Broadcast.
func (b *bulletin) Finished() {}

package metalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// This file keeps apart the histories that recoveries create.
//
//	G1  A generation names one history: each recovery adds a random amount to it.
//	G2  A node takes a state of another generation only if that state includes every entry that the node has applied.
//	G3  A node with a lineage exchanges data only with nodes that it has found to be at its generation (Vouch). Of two
//	    nodes whose histories have diverged, at least one has a lineage.

// ErrDiverged says that two nodes have applied metadata changes that can't be merged.
var ErrDiverged = errors.New("metadata log: the histories of the cluster have diverged")

// compareTimeout bounds a comparison, in which a peer may have to catch up with a recovery.
const compareTimeout = 3 * time.Second

// Fork records where a recovery left a generation.
type Fork struct {
	Generation uint64     // the one that it left
	Decided    uint64     // the newest epoch that a survivor had applied
	TakenOver  [][16]byte // the proposals of the following epochs, which survivors had only accepted
}

// includes reports whether the recovery kept every entry of a state of its generation.
func (f *Fork) includes(s *State) bool {
	if s.Epoch <= f.Decided {
		return true
	}
	later := s.Epoch - f.Decided
	if later > uint64(min(len(f.TakenOver), len(s.recent))) {
		return false
	}
	return slices.EqualFunc(s.recent[uint64(len(s.recent))-later:], f.TakenOver[:later],
		func(p proposal, id [16]byte) bool { return p.id == id })
}

// descendsFrom reports whether recoveries led from the generation of older to that of s, and whether they kept all
// entries of older. Releases before 0.6.0 record no fork, so their recoveries are trusted.
func (s *State) descendsFrom(older *State) (descends, whole bool) {
	for i := range s.Lineage {
		if f := &s.Lineage[i]; f.Generation == older.Generation {
			return true, f.includes(older)
		}
	}
	firstRecorded := s.Generation
	if len(s.Lineage) > 0 {
		firstRecorded = s.Lineage[0].Generation
	}
	descends = len(older.Lineage) == 0 && older.Generation < firstRecorded
	return descends, descends
}

// diverged reports whether each of two states has something that the other will never have.
func diverged(a, b *State) bool {
	_, aHasAll := a.descendsFrom(b)
	_, bHasAll := b.descendsFrom(a)
	return a.Generation != b.Generation && !aHasAll && !bHasAll
}

// checkSuccessor refuses a state that may not replace this node's (G2). It stops the log if a recovery has removed the
// node. Run by the log's goroutine.
func (l *Log) checkSuccessor(st, next *State) error {
	if next.ClusterID == st.ClusterID && next.Generation == st.Generation {
		return nil
	}
	descends, whole := next.descendsFrom(st)
	m, member := next.Member(l.o.Self)
	removed := member && m.State == vnodes.StateRemoving || slices.Contains(next.Removed, l.o.Self) || whole && !member
	switch {
	case next.ClusterID != st.ClusterID || !whole && !diverged(st, next):
		return fmt.Errorf("%w: the snapshot belongs to another cluster, or predates a recovery", ErrCorrupt)
	case descends && removed:
		return l.halt(fmt.Errorf("%w: the cluster was recovered without this node", ErrRemoved))
	case !whole:
		return ErrDiverged
	}
	return nil
}

// histories is what a node knows of peers at other generations.
type histories struct {
	// diverged has the generation of each peer whose history has diverged. It is replaced under mu.
	diverged atomic.Pointer[map[vnodes.HostID]uint64]

	mu        sync.Mutex
	comparing map[vnodes.HostID]bool
}

func (h *histories) divergedAt(id vnodes.HostID) (generation uint64, ok bool) {
	if all := h.diverged.Load(); all != nil {
		generation, ok = (*all)[id]
	}
	return generation, ok
}

func (h *histories) update(change func(diverged map[vnodes.HostID]uint64)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := map[vnodes.HostID]uint64{}
	if all := h.diverged.Load(); all != nil {
		maps.Copy(next, *all)
	}
	change(next)
	h.diverged.Store(&next)
}

// begin reports whether no comparison with a peer was under way. If so, the caller must call end.
func (h *histories) begin(id vnodes.HostID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.comparing == nil {
		h.comparing = map[vnodes.HostID]bool{}
	}
	busy := h.comparing[id]
	h.comparing[id] = true
	return !busy
}

func (h *histories) end(id vnodes.HostID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.comparing, id)
}

// HasDiverged reports whether a node's history was found to have diverged from this node's. It takes no lock.
func (l *Log) HasDiverged(id vnodes.HostID) bool {
	_, ok := l.histories.divergedAt(id)
	return ok
}

// Diverged returns the members for which HasDiverged is true, except those that are being removed.
func (l *Log) Diverged() []*vnodes.Node {
	st := l.state.Load()
	if st == nil {
		return nil
	}
	return slices.DeleteFunc(st.others(), func(n *vnodes.Node) bool { return !l.HasDiverged(n.ID) })
}

// Vouch calls done with nil once data may be exchanged with a peer (G3). The answer holds until this node's generation
// changes. Vouch does not block.
func (l *Log) Vouch(peer rpc.Peer, done func(error)) {
	if st := l.state.Load(); st == nil || len(st.Lineage) == 0 {
		done(nil)
		return
	}
	l.spawn(func() { done(l.compare(l.ctx, peer)) }, func() { done(ErrClosed) })
}

// noticeGeneration starts a comparison with the sender of a hello that is at another generation.
func (l *Log) noticeGeneration(h *hello) {
	st := l.state.Load()
	if st == nil || h.Cluster != st.ClusterID {
		return
	}
	from := rpc.Peer{ID: h.Host, Addr: h.Peer}
	at, known := l.histories.divergedAt(from.ID)
	if known && at == h.Generation || !known && h.Generation == st.Generation || !l.histories.begin(from.ID) {
		return
	}
	end := func() { l.histories.end(from.ID) }
	l.spawn(func() {
		defer end()
		if err := l.compare(l.ctx, from); err != nil && !errors.Is(err, ErrDiverged) {
			l.logger.Debug("cannot compare the metadata with a node of another generation", "peer", from.Addr, "why", err)
		}
	}, end)
}

// compare returns nil once this node and a peer are at one generation. The node that has missed a recovery catches up:
// the peer does so because it is greeted.
func (l *Log) compare(ctx context.Context, peer rpc.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	for pause := minBackoff; ; pause *= 2 {
		own, theirs := l.hello(), &hello{}
		if err := call(ctx, l.o.Transport, peer, rpc.VerbHello, greetTimeout, encode(own), theirs); err != nil {
			return err
		}
		at, known := l.histories.divergedAt(peer.ID)
		switch {
		case theirs.Cluster != own.Cluster:
			return fmt.Errorf("%w: %s is not a member yet", rpc.ErrUnreachable, peer.Addr)
		case theirs.Generation == own.Generation:
			if known {
				l.histories.update(func(all map[vnodes.HostID]uint64) { delete(all, peer.ID) })
			}
			return nil
		case known && at == theirs.Generation:
			return fmt.Errorf("%w: %w", rpc.ErrUnreachable, ErrDiverged)
		}
		if err := l.follow(ctx, peer); err != nil {
			return fmt.Errorf("%w: %w", rpc.ErrUnreachable, err)
		}
		if l.state.Load().Generation == own.Generation && !l.sleep(ctx, pause) {
			return fmt.Errorf("%w: %s has not caught up with a recovery yet", rpc.ErrUnreachable, peer.Addr)
		}
	}
}

// follow fetches a peer's state, and installs it if it is of a later generation.
func (l *Log) follow(ctx context.Context, peer rpc.Peer) error {
	p := &page{}
	if err := call(ctx, l.o.Transport, peer, rpc.VerbMetaPull, callTimeout, encode(&pull{Whole: true}), p); err != nil {
		return err
	}
	theirs, err := DecodeState(p.Snapshot)
	if err != nil {
		return err
	}
	if st := l.state.Load(); theirs.Generation <= st.Generation && !diverged(st, theirs) {
		return nil
	}
	err = l.own(func() error { return l.install(p.Snapshot) })
	if errors.Is(err, ErrDiverged) {
		l.noteDivergence(peer, theirs.Generation)
	}
	return err
}

func (l *Log) noteDivergence(peer rpc.Peer, generation uint64) {
	known := l.HasDiverged(peer.ID)
	l.histories.update(func(all map[vnodes.HostID]uint64) { all[peer.ID] = generation })
	l.mu.Lock()
	if l.mu.ahead.ID == peer.ID { // its epochs are not ours
		l.mu.newest = 0
	}
	l.mu.Unlock()
	if !known {
		l.logger.Error("split brain: another node's metadata has diverged from this node's, because both sides of a "+
			"network partition went on; no data is exchanged with that node; run nodedb doctor", "peer", peer.Addr)
	}
}

// appendLineage writes the count of forks, and for each: generation, decided epoch, count of proposals, their ids (16).
func appendLineage(dst []byte, lineage []Fork) []byte {
	dst = appendNumber(dst, uint64(len(lineage)))
	for _, f := range lineage {
		dst = appendNumber(appendNumber(appendNumber(dst, f.Generation), f.Decided), uint64(len(f.TakenOver)))
		for _, id := range f.TakenOver {
			dst = append(dst, id[:]...)
		}
	}
	return dst
}

func (r *reader) lineage() (lineage []Fork) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		f := Fork{Generation: r.number(math.MaxUint64), Decided: r.number(math.MaxUint64)}
		for k := r.count(); k > 0 && r.Err == nil; k-- {
			f.TakenOver = append(f.TakenOver, r.id())
		}
		lineage = append(lineage, f)
	}
	return lineage
}

package query

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"
	"golang.org/x/sync/singleflight"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

const (
	preparedHomes = 3                 // the peers that are given a statement
	preparedAsked = 2 * preparedHomes // the peers that are asked for it, since others may have been down then

	shareWait       = 50 * time.Millisecond // how long PREPARE waits for the first home
	fetchTimeout    = 500 * time.Millisecond
	transferTimeout = 5 * time.Second // of the calls that no client waits for
	maxRestoreBytes = 4 << 20         // of the texts that one peer sends to a node that has started
)

// preparedRequest is the body of VerbPrepared, in MessagePack with field names. It has one of its members. The answer
// is a list of preparedText.
type preparedRequest struct {
	Store   *preparedText `msgpack:",omitempty"`
	Fetch   *statementKey `msgpack:",omitempty"`
	Restore bool          `msgpack:",omitempty"`
}

// preparedText is all that another node requires to prepare a write.
type preparedText struct {
	Text, Keyspace string
	PlainID        [16]byte
	PlainSignature signature // always noMarkers; release 0.9.0 checks PlainID against it
}

// noMarkers is the signature of a statement without bind parameters.
var noMarkers = shapeOf(nil, nil).signature()

func textOf(st *statement) preparedText {
	return preparedText{st.text, st.keyspace, st.plainID, noMarkers}
}

// PeerOptions connect an engine to the other nodes of its datacenter.
type PeerOptions struct {
	Self    vnodes.HostID
	Members func() []rpc.Peer // returns a new slice, which includes this node
	Alive   func(vnodes.HostID) bool
	Send    func(*rpc.Call)
	Go      func(func()) // runs a goroutine that the node waits for
}

// PreparedPeers lets a node execute the writes that were prepared on other nodes. See DESIGN.md for the reason.
type PreparedPeers struct {
	Adopted atomic.Int64 // counts the statements that were prepared from a peer's text

	o       PeerOptions
	engine  *Engine
	flights singleflight.Group
}

// SharingEngine is the engine of the CQL port, whose clients may take a statement's id to another node.
type SharingEngine struct {
	*Engine
	Peers *PreparedPeers
}

// NewSharingEngine connects an engine to its peers. REQUIRES: the engine is not in use yet.
func NewSharingEngine(o PeerOptions, e *Engine) SharingEngine {
	e.peers = &PreparedPeers{o: o, engine: e}
	return SharingEngine{e, e.peers}
}

// Prepare is Engine.Prepare, and gives a write to its homes.
func (e SharingEngine) Prepare(ctx context.Context, s *Session, cql, keyspace string) (*Prepared, error) {
	prepared, err := e.Engine.Prepare(ctx, s, cql, keyspace)
	if err != nil {
		return nil, err
	}
	if st, ok := e.prepared.get(keyOf(prepared.ID)); ok && st.write && !st.shared.Load() {
		ctx, cancel := context.WithTimeout(ctx, shareWait)
		defer cancel()
		for range e.Peers.share(ctx, st) {
			st.shared.Store(true)
			break
		}
	}
	return prepared, nil
}

// circle has the members of a datacenter in the order of their host ids.
type circle []rpc.Peer

func (p *PreparedPeers) circle() circle {
	members := p.o.Members()
	slices.SortFunc(members, func(a, b rpc.Peer) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return members
}

// after returns the first count members from a position on that are wanted.
func (c circle) after(position []byte, count int, wanted func(vnodes.HostID) bool) (found []rpc.Peer) {
	first, _ := slices.BinarySearchFunc(c, position, func(m rpc.Peer, at []byte) int { return bytes.Compare(m.ID[:], at) })
	for i := 0; i < len(c) && len(found) < count; i++ {
		if m := c[(first+i)%len(c)]; wanted(m.ID) {
			found = append(found, m)
		}
	}
	return found
}

func (p *PreparedPeers) isPeer(id vnodes.HostID) bool     { return id != p.o.Self }
func (p *PreparedPeers) isLivePeer(id vnodes.HostID) bool { return p.isPeer(id) && p.o.Alive(id) }

// answers yields the answers of peers as they arrive, and leaves out failed calls.
type answers func(yield func([]preparedText) bool)

// ask sends a request to all the peers at once. ctx only bounds the wait for their answers.
func (p *PreparedPeers) ask(ctx context.Context, peers []rpc.Peer, r preparedRequest, timeout time.Duration) answers {
	body, _ := msgpack.Marshal(&r) // it has nothing that can't be encoded
	replies := make(chan []byte, len(peers))
	for _, to := range peers {
		p.o.Send(&rpc.Call{To: to, Verb: rpc.VerbPrepared, Body: body, Timeout: timeout, Done: func(reply []byte, err error) {
			if err != nil {
				reply = nil
			}
			replies <- bytes.Clone(reply)
		}})
	}
	return func(yield func([]preparedText) bool) {
		for range peers {
			select {
			case reply := <-replies:
				var texts []preparedText
				if msgpack.Unmarshal(reply, &texts) == nil && !yield(texts) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// share gives a statement to its homes.
func (p *PreparedPeers) share(ctx context.Context, st *statement) answers {
	key, text := keyOf(st.plainID), textOf(st)
	return p.ask(ctx, p.circle().after(key[:], preparedHomes, p.isLivePeer), preparedRequest{Store: &text}, transferTimeout)
}

// fetch finds a statement's text, here or on a peer.
func (p *PreparedPeers) fetch(key statementKey) (preparedText, bool) {
	if st, ok := p.engine.prepared.get(key); ok && st.write {
		return textOf(st), true
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout) // for all the clients that wait
	defer cancel()
	peers := p.circle().after(key[:], preparedAsked, p.isLivePeer)
	for texts := range p.ask(ctx, peers, preparedRequest{Fetch: &key}, fetchTimeout) {
		if len(texts) == 1 {
			return texts[0], true
		}
	}
	return preparedText{}, false
}

// adopt prepares a statement that this node has no plan of, if its text can be found. It returns the planner's error,
// as a node that has the statement does.
func (p *PreparedPeers) adopt(key statementKey) error {
	_, err, _ := p.flights.Do(string(key[:]), func() (any, error) {
		e := p.engine
		if e.prepared.hasPlan(key) {
			return nil, nil
		}
		text, ok := p.fetch(key)
		if !ok {
			return nil, nil
		}
		planned, err := e.planAlone(context.Background(), nil, LanguageAuto, text.Text, text.Keyspace)
		if err != nil {
			return nil, err
		}
		if st := newStatement(text.Text, text.Keyspace, planned); st.bytes <= e.prepared.maxBytes {
			st.language, st.plainID = LanguageAuto, text.PlainID
			st.shared.Store(true)
			e.prepared.put(key, st)
			p.Adopted.Add(1)
			p.share(context.Background(), st)
		}
		return nil, nil
	})
	return err
}

// store keeps a peer's statement. It is planned only if a client executes it here.
func (p *PreparedPeers) store(t preparedText) {
	st := &statement{text: t.Text, keyspace: t.Keyspace, plainID: t.PlainID,
		write: true, textOnly: true, bytes: statementBytes + int64(len(t.Text)+len(t.Keyspace))}
	st.shared.Store(true)
	if st.bytes <= p.engine.prepared.maxBytes {
		p.engine.prepared.put(keyOf(t.PlainID), st)
	}
}

// Restore gets back from the neighbours what this node was a home of before it started. A rolling restart would
// otherwise lose the statements that no client executes meanwhile.
func (p *PreparedPeers) Restore(ctx context.Context) {
	members := p.circle()
	neighbours := members.after(p.o.Self[:], len(members), p.isPeer) // gossip may not know yet who is up
	if len(neighbours) > 2*preparedHomes {
		neighbours = slices.Delete(neighbours, preparedHomes, len(neighbours)-preparedHomes)
	}
	for texts := range p.ask(ctx, neighbours, preparedRequest{Restore: true}, transferTimeout) {
		for _, text := range slices.Backward(texts) {
			p.store(text)
		}
	}
}

// textsFor returns the shared statements that a peer may be asked for, the most recently used first.
func (p *PreparedPeers) textsFor(peer vnodes.HostID) (texts []preparedText) {
	members, left, all := p.circle(), maxRestoreBytes, p.engine.prepared.all()
	slices.SortFunc(all, func(a, b *statement) int { return cmp.Compare(b.used.Load(), a.used.Load()) })
	for _, st := range all {
		key, size := keyOf(st.plainID), len(st.text)+len(st.keyspace)
		if !st.shared.Load() || size > left {
			continue
		}
		asked := members.after(key[:], preparedAsked, func(vnodes.HostID) bool { return true })
		if slices.ContainsFunc(asked, func(m rpc.Peer) bool { return m.ID == peer }) {
			texts, left = append(texts, textOf(st)), left-size
		}
	}
	return texts
}

// Handle is the handler of VerbPrepared. p is nil until the node has an engine.
func (p *PreparedPeers) Handle(in *rpc.Inbound) {
	var r preparedRequest
	reply := func(texts ...preparedText) { in.Reply(msgpack.Marshal(texts)) }
	switch err := msgpack.Unmarshal(in.Body, &r); {
	case p == nil:
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node is starting"})
	case err != nil || r == preparedRequest{}:
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "malformed request for prepared statements"})
	case r.Restore:
		p.o.Go(func() { reply(p.textsFor(in.From.ID)...) })
	case r.Store != nil:
		p.store(*r.Store)
		reply()
	default:
		if st, ok := p.engine.prepared.get(*r.Fetch); ok && st.write {
			reply(textOf(st))
		} else {
			reply()
		}
	}
}

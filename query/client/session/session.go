// Package session asks a cluster, whichever of its nodes are there: connections to several of them, statements prepared where they are needed, and requests
// that are made again where that is harmless. It may import query/wire and vnodes/types. Start reading at Session.
package session

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Bounds and defaults.
const (
	MaxNodes       = 16 // that are connected to
	attempts       = 12 // of one request, with the backoff below some 20 s
	firstBackoff   = 25 * time.Millisecond
	lastBackoff    = 3 * time.Second
	defaultTimeout = 20 * time.Second // of one request
)

// pageRows is the page size of Rows. Much smaller pages make reading a large schema slow.
var pageRows = sizes.Vary[int32]("session.pageRows", 1000, 64)

// ErrUnknown says that nobody knows whether a write that must not be made twice was made.
var ErrUnknown = errors.New("the outcome of a write is unknown")

// Options of Open.
type Options struct {
	Hosts       []string // HOST or HOST:PORT, any of which answers for the cluster
	Single      bool     // don't ask for the others
	Consistency uint16   // of statements that have none
	Connect     wire.ClientOptions
}

// Session is one connection to each of several nodes. Safe for concurrent use.
type Session struct {
	o       Options
	version wire.Version
	nodes   []*node
	turn    atomic.Uint32

	firstPrepared sync.Map // *wire.Prepared, by its text
}

// node is a node, and what is prepared on its connection.
type node struct {
	addr string

	mu struct {
		sync.Mutex
		client   *wire.Client // nil: none yet
		prepared map[string]*wire.Prepared
		failed   time.Time // the last time that it couldn't be reached
	}
}

// Open connects to the first host that answers, by the newest version of the protocol that both speak, and learns of the others.
func Open(ctx context.Context, o Options) (*Session, error) {
	o.Connect.ReportEngine = true // Pager uses the column ids that come with the report
	if o.Connect.Timeout == 0 {
		o.Connect.Timeout = defaultTimeout
	}
	var last error
	for _, addr := range o.Hosts {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr = net.JoinHostPort(addr, wire.DefaultPort)
		}
		client, err := dialNewest(ctx, addr, o.Connect)
		if err != nil {
			last = err
			continue
		}
		s := &Session{o: o, version: client.Version()}
		s.add(addr).mu.client = client
		if !o.Single {
			for _, other := range Peers(ctx, client, addr) {
				s.add(other)
			}
		}
		return s, nil
	}
	return nil, last
}

// dialNewest tries the versions downwards. The last one's error is told: of a server that knows no newer one it is what really ails.
func dialNewest(ctx context.Context, addr string, o wire.ClientOptions) (client *wire.Client, err error) {
	for o.Version = wire.MaxVersion; o.Version >= wire.MinVersion; o.Version-- {
		if client, err = wire.Dial(ctx, addr, o); err == nil {
			return client, nil
		}
		if e := (net.Error)(nil); errors.As(err, &e) {
			return nil, err
		}
	}
	return nil, err
}

func (s *Session) add(addr string) *node {
	for _, n := range s.nodes {
		if n.addr == addr {
			return n
		}
	}
	n := &node{addr: addr}
	n.mu.prepared = map[string]*wire.Prepared{}
	if len(s.nodes) < MaxNodes {
		s.nodes = append(s.nodes, n)
	}
	return n
}

// Close ends the connections.
func (s *Session) Close() {
	for _, n := range s.nodes {
		n.mu.Lock()
		if n.mu.client != nil {
			_ = n.mu.client.Close()
		}
		n.mu.Unlock()
	}
}

// TellsNow reports whether requests can say what time it is, and so have exact times to live.
func (s *Session) TellsNow() bool { return s.version >= wire.V5 }

// asker is a connection that Peers asks.
type asker interface {
	Query(ctx context.Context, cql string, p *wire.Params) (*wire.Result, error)
}

// Peers asks a node where the others listen. A node that does not say has none.
func Peers(ctx context.Context, conn asker, addr string) []string {
	_, text, err := net.SplitHostPort(addr)
	if err != nil {
		return nil
	}
	port, _ := strconv.ParseInt(text, 10, 32)
	if all, err := peersOf(ctx, conn, "SELECT native_address, native_port FROM system.peers_v2", int32(port)); err == nil {
		return all
	}
	// Older servers say the address only: the port is then the one they share.
	all, err := peersOf(ctx, conn, "SELECT rpc_address FROM system.peers", int32(port))
	if err != nil {
		return nil
	}
	return all
}

func peersOf(ctx context.Context, conn asker, cql string, port int32) (all []string, err error) {
	res, err := conn.Query(ctx, cql, &wire.Params{Consistency: 1})
	if err != nil {
		return nil, err
	}
	for res.Next() && len(all) < MaxNodes {
		row := res.Row()
		if len(row) > 1 && len(row[1]) == 4 {
			port = types.Int32(row[1])
		}
		if ip, ok := netip.AddrFromSlice(row[0]); ok && !ip.IsUnspecified() {
			all = append(all, net.JoinHostPort(ip.Unmap().String(), strconv.Itoa(int(port))))
		}
	}
	return all, res.Err()
}

// connection gives the node's, made anew if it has ended. One that couldn't be made isn't tried again at once.
func (n *node) connection(ctx context.Context, o wire.ClientOptions) (*wire.Client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.client != nil {
		if n.mu.client.Err() == nil {
			return n.mu.client, nil
		}
		_ = n.mu.client.Close()
		n.mu.client = nil
		clear(n.mu.prepared)
	}
	if time.Since(n.mu.failed) < lastBackoff {
		return nil, errAway
	}
	client, err := wire.Dial(ctx, n.addr, o)
	if err != nil {
		n.mu.failed = time.Now()
		return nil, err
	}
	n.mu.client, n.mu.failed = client, time.Time{}
	return client, nil
}

// prepare gives a statement as the node knows it.
func (n *node) prepare(ctx context.Context, client *wire.Client, cql string) (*wire.Prepared, error) {
	n.mu.Lock()
	p := n.mu.prepared[cql]
	n.mu.Unlock()
	if p != nil {
		return p, nil
	}
	p, err := client.Prepare(ctx, cql)
	if err == nil {
		n.mu.Lock()
		n.mu.prepared[cql] = p
		n.mu.Unlock()
	}
	return p, err
}

func (n *node) forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.mu.prepared)
}

var errAway = errors.New("no node can be reached")

// do makes a request of one node after the other until it has an answer. Where once is set, it is not made again if it may have been done.
func (s *Session) do(ctx context.Context, once bool, request func(*node, *wire.Client) (*wire.Result, error)) (*wire.Result, error) {
	o := s.o.Connect
	o.Version = s.version
	var last error
	for attempt := 0; attempt < attempts; attempt++ {
		var n *node
		var client *wire.Client
		err := errAway
		for range s.nodes {
			n = s.nodes[int(s.turn.Add(1))%len(s.nodes)]
			if client, err = n.connection(ctx, o); err == nil {
				break
			}
			if last == nil || !errors.Is(err, errAway) {
				last = err
			}
		}
		if err == nil {
			res, err := request(n, client)
			if err == nil {
				return res, nil
			}
			if last = err; isCode(err, wire.CodeUnprepared) {
				n.forget()
			}
			if !Passing(err) || tooManyTombstones(err) {
				return nil, err
			}
			if once && !untouched(err) {
				return nil, fmt.Errorf("%w: %w", ErrUnknown, err)
			}
		}
		backoff := min(firstBackoff<<attempt, lastBackoff)
		if clock.Sleep(ctx, backoff/2+rand.N(backoff/2+1)) != nil {
			return nil, context.Cause(ctx)
		}
	}
	return nil, fmt.Errorf("after %d attempts: %w", attempts, last)
}

// Passing says whether a request that failed so may pass later.
func Passing(err error) bool {
	var e *wire.Error
	if !errors.As(err, &e) {
		return !errors.Is(err, wire.ErrTooLarge)
	}
	switch e.Code {
	case wire.CodeServer, wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeBootstrapping, wire.CodeWriteTimeout, wire.CodeReadTimeout,
		wire.CodeWriteFailure, wire.CodeReadFailure, wire.CodeUnprepared:
		return true
	}
	return false
}

// untouched says whether a write that failed so has certainly written nothing.
func untouched(err error) bool {
	return isCode(err, wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeBootstrapping, wire.CodeUnprepared) || errors.Is(err, wire.ErrBusy)
}

func isCode(err error, codes ...wire.ErrorCode) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains(codes, e.Code)
}

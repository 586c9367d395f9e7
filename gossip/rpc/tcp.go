package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Options of Listen. Zero fields take the defaults.
type Options struct {
	// Identity is what our hellos say until SetIdentity.
	Identity Identity
	// Advertise is the host:port that others call us back at (Inbound.From). Default: the address listened on.
	// Port 0 stands for the port listened on.
	Advertise string
	// Datacenter and Compression are told to peers.
	Datacenter  string
	Compression Compression
	// OnOtherCluster, if set, gets the address of each node of another cluster that dials this one.
	OnOtherCluster func(address string)
	// DialTimeout bounds connecting, hello included. Default 2 s. It and Silence grow with the distance to the peer.
	DialTimeout time.Duration
	// HelloTimeout is how long an inbound connection may take to say who it is. Default 5 s.
	HelloTimeout time.Duration
	// Ping is the interval of keepalives on connections we dialled. Default 1 s.
	Ping time.Duration
	// Silence ends a connection on which nothing was heard for so long; its calls fail with ErrUnreachable. Less than
	// two pings and the retransmission of a lost packet (0.2 to 1 s) would cut healthy connections. Default 4 s.
	Silence time.Duration
	// Idle closes a connection we dialled that had no call for so long; the next call dials again. Default 30 s. A
	// watched connection (MaxWatched) stays watchedFactor times as long.
	Idle time.Duration
	// Backoff is the pause after a failed dial, doubling up to MaxBackoff; calls in a pause fail at once. Defaults
	// 50 ms and 1 s.
	Backoff, MaxBackoff time.Duration
	// Timeout is that of calls that name none. Default 10 s.
	Timeout time.Duration
	// MaxMessage bounds a request's frame: body plus 48 bytes. Larger ones are refused here, and end the connection there.
	// Default limits.Frame.
	MaxMessage int
	// MaxAnswer bounds a response's frame. Peers are told, and answer with an error instead of a larger one. Default limits.Answer.
	MaxAnswer int
	// InFlight bounds the calls outstanding on one connection (a peer has one for each lane), and the requests
	// running for one inbound connection. Beyond it ErrOverloaded and CodeOverloaded. Default 8192.
	InFlight int
	// QueueBytes bounds the bytes waiting to be written on one connection. Default 64 MiB.
	QueueBytes int
	// HeldBytes bounds the read buffers that unanswered requests of one inbound connection keep; beyond it
	// CodeOverloaded. Default 128 MiB.
	HeldBytes int
	// DataConns is how many connections carry calls with a Token, to all peers together. Each peer has at least one.
	DataConns int
	// MaxConns bounds the inbound connections; MaxHellos those that have not said who they are. Defaults 8192 and 256.
	MaxConns, MaxHellos int
	// Guard wraps the listener, to refuse connections; nil: all are taken, within MaxConns.
	Guard func(net.Listener) net.Listener
	// Dial connects to another node; nil: by TCP alone.
	Dial func(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error)
	// Cork holds wake-ups back while a burst of calls or answers is under way; nil: nothing does.
	Cork *wake.Cork
	// Logger: slog.Default() by default.
	Logger *slog.Logger
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (o *Options) setDefaults() {
	setDefault(&o.DialTimeout, 2*time.Second)
	setDefault(&o.HelloTimeout, 5*time.Second)
	setDefault(&o.Ping, time.Second)
	setDefault(&o.Silence, 4*time.Second)
	setDefault(&o.Idle, 30*time.Second)
	setDefault(&o.Backoff, 50*time.Millisecond)
	setDefault(&o.MaxBackoff, time.Second)
	setDefault(&o.Timeout, 10*time.Second)
	setDefault(&o.MaxMessage, limits.Frame)
	setDefault(&o.MaxAnswer, limits.Answer)
	setDefault(&o.InFlight, 8192)
	setDefault(&o.QueueBytes, 64<<20)
	setDefault(&o.HeldBytes, 128<<20)
	setDefault(&o.MaxConns, 8192)
	setDefault(&o.MaxHellos, 256)
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
}

// TCP is the Transport of real nodes.
//
// Requests travel on connections that the caller dialled, responses come back on them, so neither side ever waits for
// the other to read. A peer has a connection for each lane, dialled when first needed, so that
// pages of a stream don't delay writes. A connection has a reader, a writer and a keeper (deadlines, pings) where we
// dialled it, a reader and a writer where we accepted it. Handlers and Done run on readers.
type TCP struct {
	opts     Options
	ln       net.Listener
	start    time.Time
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc
	ident    atomic.Pointer[helloFrame]
	handlers [256]atomic.Pointer[Handler]
	hellos   chan struct{} // a token for each inbound connection that has not said hello
	watched  chan struct{} // a token for each watched connection
	failures failures
	stats    Stats

	mainLinks    sync.Map     // vnodes.HostID to *link: see mainLink
	choosingMain sync.Mutex   // held to change mainLinks
	mainConns    atomic.Int32 // main links that are connected now

	links struct {
		sync.RWMutex
		m map[linkKey]*link
	}
	mu struct {
		sync.Mutex
		closed  bool
		serving bool
		conns   map[conn]struct{}
		inbound int
	}
	wg sync.WaitGroup
}

// conn is an established connection, either way.
type conn interface {
	abort(cause error) // ends it; does not wait
	refresh()          // tells the peer our identity where it changed
}

var _ Transport = (*TCP)(nil)

// Listen binds the port; addr is host:port. Calls can be sent at once; requests of others wait in the kernel's backlog
// until Serve.
func Listen(addr string, o Options) (*TCP, error) {
	o.setDefaults()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("rpc: listen for nodes on %s: %w", addr, err)
	}
	if o.Guard != nil {
		ln = o.Guard(ln)
	}
	setDefault(&o.Advertise, ln.Addr().String())
	if host, ok := strings.CutSuffix(o.Advertise, ":0"); ok {
		o.Advertise = fmt.Sprintf("%s:%d", host, vnodes.ParseAddress(ln.Addr().String()).Port())
	}
	hello, err := newHello(o.Identity, &o)
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	t := &TCP{opts: o, ln: ln, start: time.Now(), hellos: make(chan struct{}, o.MaxHellos)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.ident.Store(hello)
	t.watched = make(chan struct{}, MaxWatched)
	t.links.m = map[linkKey]*link{}
	t.mu.conns = map[conn]struct{}{}
	t.failures.init()
	t.wg.Go(t.failures.run)
	return t, nil
}

func newHello(id Identity, o *Options) (*helloFrame, error) {
	addr := o.Advertise
	if len(id.ClusterName) > 255 || len(addr) > 255 {
		return nil, fmt.Errorf("rpc: cluster_name and address may have at most 255 bytes "+
			"each, got %d and %d", len(id.ClusterName), len(addr))
	}
	h := &helloFrame{Identity: id, addr: addr, answers: uint32(o.MaxAnswer), compression: o.Compression, datacenter: o.Datacenter}
	h.extended = h.fitsExtended()
	return h, nil
}

// Addr is where it listens.
func (t *TCP) Addr() net.Addr { return t.ln.Addr() }

// Handle sets the handler of a verb. A verb without one is answered CodeNoHandler, so set all before Serve.
func (t *TCP) Handle(v Verb, h Handler) { t.handlers[v].Store(&h) }

// Serve begins to accept connections, in the background, until Close. Further calls do nothing.
func (t *TCP) Serve() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mu.closed && !t.mu.serving {
		t.mu.serving = true
		t.wg.Go(t.accept)
	}
}

// SetIdentity changes what we say of ourselves, on open connections too: requests sent afterwards arrive as from the
// new identity.
func (t *TCP) SetIdentity(id Identity) error {
	hello, err := newHello(id, &t.opts)
	if err != nil {
		return err
	}
	t.ident.Store(hello)
	for _, c := range t.open() {
		c.refresh()
	}
	return nil
}

// Send starts a call. Done is never called from within Send, except after Close.
func (t *TCP) Send(c *Call) {
	if n := c.frameSize(); n > t.opts.MaxMessage {
		t.fail(c, unsent{fmt.Errorf("%w: %s of %d bytes to %s, at most %d are allowed", ErrTooLarge, c.Verb, n, c.To.Addr, t.opts.MaxMessage)})
		return
	}
	if err := t.linkFor(c).send(c); err != nil {
		t.fail(c, unsent{err})
	}
}

// fail reports an error without calling back into the sender, who may hold locks.
func (t *TCP) fail(c *Call, err error) {
	if errors.Is(err, ErrOverloaded) {
		t.stats.Overloaded.Add(1)
	} else {
		t.stats.Lost.Add(1)
	}
	if !t.failures.add(c, err) {
		c.Done(nil, err)
	}
}

// Close ends all connections, fails outstanding calls with ErrClosed and waits for the goroutines. Replies that come
// later are dropped.
func (t *TCP) Close() error {
	t.mu.Lock()
	was := t.mu.closed
	t.mu.closed = true
	t.mu.Unlock()
	if was {
		return nil
	}
	t.cancel()
	err := t.ln.Close()
	for _, c := range t.open() {
		c.abort(ErrClosed)
	}
	t.failures.close()
	t.wg.Wait()
	return err
}

func (t *TCP) open() []conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.mu.conns))
}

// spawn runs f for a new connection, as a goroutine that Close waits for; false after Close.
func (t *TCP) spawn(c conn, f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.closed {
		return false
	}
	t.mu.conns[c] = struct{}{}
	t.wg.Go(f)
	return true
}

func (t *TCP) forget(c conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mu.conns, c)
}

// now is the transport's own clock, in nanoseconds.
func (t *TCP) now() int64 { return int64(time.Since(t.start)) }

// failures calls Done for calls that failed before they were sent. It holds no more than callers have Calls.
type failures struct {
	mu struct {
		sync.Mutex
		queue  []failure
		closed bool
	}
	wake sync.Cond
}

type failure struct {
	call *Call
	err  error
}

func (f *failures) init() { f.wake.L = &f.mu }

func (f *failures) add(c *Call, err error) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.closed {
		return false
	}
	f.mu.queue = append(f.mu.queue, failure{c, err})
	f.wake.Signal()
	return true
}

func (f *failures) run() {
	for {
		f.mu.Lock()
		for len(f.mu.queue) == 0 && !f.mu.closed {
			f.wake.Wait()
		}
		batch := f.mu.queue
		f.mu.queue = nil
		f.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		for _, x := range batch {
			x.call.Done(nil, x.err)
		}
	}
}

func (f *failures) close() {
	f.mu.Lock()
	f.mu.closed = true
	f.mu.Unlock()
	f.wake.Broadcast()
}

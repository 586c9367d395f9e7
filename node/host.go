package node

import (
	"math/rand/v2"
	"net"
	"time"
	"uuid"

	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
)

// Host is what a node has of the machine it runs on, beside its disk. Zero fields are the real machine's; a simulation (package node/harness/sim) gives its own, so
// that what it runs is this code and no other.
type Host struct {
	// Machine is the memory and the cores by which the node sizes its parts. Default: all that the process may use.
	Machine hardware.Machine
	// FileBytes bounds the rows of a sorted file that this node asks for; 0: stream.FileBytes. A simulation has few rows, and wants many files.
	FileBytes int
	// MinStoredRows is the fewest rows of a block that the columnar cache keeps on disk; 0: its default. A simulation has few rows.
	MinStoredRows int
	// HeadBytes bounds the unpacked rows of series tables; 0: the default. A simulation has few rows, and wants many chunks.
	HeadBytes int64
	// EagerBlobBytes keeps all rows of that size in blob files; 0: the store decides. A simulation has small rows and tables.
	EagerBlobBytes int
	// ObjectChunkBytes is the size of the chunks of S3 objects; 0: the default. A simulation has few bytes, and wants many chunks.
	ObjectChunkBytes int
	// Transport opens the way to the other nodes at host:port. Default: rpc.Listen.
	Transport func(addr string, o rpc.Options) (Transport, error)
	// Membership starts failure detection. Default: gossip.Start.
	Membership func(o gossip.Options) (Membership, error)
	// Listen opens a client's door at host:port. Default: TCP.
	Listen func(addr string) (net.Listener, error)
	// Lookup resolves a name. Default: the hosts file and DNS.
	Lookup network.Lookup
	// NewID gives an id that is never given again: of hosts, clusters, proposals, tables. Default: a random UUID.
	NewID func() [16]byte
	// Random gives a number below n, for choices that only have to vary. Default: math/rand.
	Random func(n int) int
	// Wall is the wall clock. Default: time.Now.
	Wall func() time.Time
	// Process returns the CPU time and the resident memory of the process. Default: as the operating system reports them.
	Process func() (cpuSeconds, residentBytes float64)
	// Yield lets requests run between two slices of long work. Default: resources.Yield.
	Yield func(toThreads bool)
}

// Transport is what a node needs of its way to the others; rpc.TCP is one.
type Transport interface {
	rpc.Transport
	// SetIdentity changes what others are told of this node.
	SetIdentity(id rpc.Identity) error
	// Retry ends the pause that follows failed attempts to reach a peer: it is heard to be up.
	Retry(to rpc.Peer)
	// Serve begins to take requests.
	Serve()
	// Close ends all calls with rpc.ErrClosed and waits.
	Close() error
}

// Membership is what a node needs of failure detection; gossip.Members is one.
type Membership interface {
	// Alive reports whether a node is believed up.
	Alive(id vnodes.HostID) bool
	// SetEpoch spreads the newest metadata epoch applied here.
	SetEpoch(epoch uint64)
	// Leave says goodbye and stops.
	Leave() error
}

func (h Host) withDefaults() Host {
	h.Machine = h.Machine.OrLocal()
	if h.Transport == nil {
		h.Transport = func(addr string, o rpc.Options) (Transport, error) { return rpc.Listen(addr, o) }
	}
	if h.Membership == nil {
		h.Membership = func(o gossip.Options) (Membership, error) { return gossip.Start(o) }
	}
	if h.Listen == nil {
		h.Listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	}
	if h.Lookup == nil {
		h.Lookup = network.SystemLookup
	}
	if h.NewID == nil {
		h.NewID = func() [16]byte { return uuid.New() }
	}
	if h.Random == nil {
		h.Random = rand.IntN
	}
	if h.Wall == nil {
		h.Wall = time.Now
	}
	if h.Yield == nil {
		h.Yield = resources.Yield
	}
	return h
}

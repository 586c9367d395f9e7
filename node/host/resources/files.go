package resources

import (
	"log/slog"
	"math"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// What a process may have open is shared by connections and the store's files, and a store that can't make its next log has to stop. So connections are refused while
// there are files left: first those of clients, then those of other nodes.
//
// Nobody counts files for that. A new file has the lowest number that is free: a connection with a number beyond a bound was accepted while all numbers below it were
// taken, and what lies beyond is never taken by such connections.
const (
	// reservedFiles is what clients leave, where the limit is more than twice that: usualOpenTables, the store's logs
	// and compactions, hints, and other nodes.
	reservedFiles = 2048
	// The store keeps an eighth of the limit open as SSTables, but usualOpenTables if a quarter allows that. A read of
	// any other SSTable first opens it and reads its footer. maxOpenTables is enough for several terabytes.
	usualOpenTables = 1000
	maxOpenTables   = 1 << 16
	// refusalsToldEvery is how often the log tells of refused connections.
	refusalsToldEvery = 10 * time.Second
)

// fileGuard refuses connections while too many files are open. Safe for concurrent use.
type fileGuard struct {
	below, limit int
	crowded      int // a connection with this number or a higher one calls makeRoom, if that is not nil
	makeRoom     func()
	whose        string
	logger       *slog.Logger
	refused      metrics.Counter
	mu           struct {
		sync.Mutex
		since int // refused, and not told of yet
		told  time.Time
	}
}

// admits reports whether a connection may stay, and closes one that may not.
func (g *fileGuard) admits(c net.Conn) bool {
	number := fileNumber(c)
	if g.makeRoom != nil && number >= g.crowded {
		g.makeRoom()
	}
	if number < g.below {
		return true
	}
	from := c.RemoteAddr()
	_ = c.Close() // refused: nothing to lose
	g.refused.Inc()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.since++; time.Since(g.mu.told) >= refusalsToldEvery {
		g.logger.Warn("refused connections: too many open files; the remaining file descriptors are reserved for "+
			"storage. Raise the limit (ulimit -n, LimitNOFILE), or close connections",
			"of", g.whose, "refused", g.mu.since, "last_from", from.String(), "limit", g.limit)
		g.mu.since, g.mu.told = 0, time.Now()
	}
	return false
}

type guardedListener struct {
	net.Listener
	guard *fileGuard
}

// Accept implements net.Listener.
func (l *guardedListener) Accept() (net.Conn, error) {
	for {
		if c, err := l.Listener.Accept(); err != nil || l.guard.admits(c) {
			return c, err
		}
	}
}

// fileNumber is a connection's; 0: it has none.
func fileNumber(c net.Conn) (number int) {
	s, ok := c.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := s.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { number = int(fd) })
	}
	if err != nil {
		return 0 // it is closed already
	}
	return number
}

// Files divides the files that the process may open between clients, other nodes and the store.
type Files struct {
	limit          int
	clients, nodes int // connections' numbers lie below
	logger         *slog.Logger
	refused        metrics.Counter

	// Tables is how many SSTables the store may keep open.
	Tables int
}

// ShareFiles divides the process's limit of open files. The Go runtime has already raised the soft limit to the hard
// one.
func ShareFiles(logger *slog.Logger, registry *metrics.Registry) *Files {
	f := share(int(min(OpenFileLimit(), math.MaxInt32)))
	f.logger = logger
	f.refused = registry.Counter("nodedb_connections_refused_files_total",
		"Client and internode connections refused because too many files were open.")
	return f
}

func share(limit int) *Files {
	reserve := min(limit/2, reservedFiles)
	moreTables := max(0, min(limit/8, maxOpenTables)-usualOpenTables)
	return &Files{
		limit:   limit,
		clients: limit - moreTables - reserve,
		nodes:   limit - moreTables - reserve*3/4,
		Tables:  min(limit/4, usualOpenTables) + moreTables,
	}
}

func (f *Files) guard(below int, whose string) *fileGuard {
	return &fileGuard{below: below, limit: f.limit, whose: whose, logger: f.logger, refused: f.refused}
}

// GuardClients wraps a listener for clients, so that it refuses connections beyond their share.
func (f *Files) GuardClients(l net.Listener) net.Listener {
	return &guardedListener{l, f.guard(f.clients, "clients")}
}

// GuardHTTP is GuardClients for the HTTP port, which has a few files more, so that health checks get through. It calls
// makeRoom for each connection that needs one of them.
func (f *Files) GuardHTTP(l net.Listener, makeRoom func()) net.Listener {
	g := f.guard((f.clients+f.nodes)/2, "clients")
	g.crowded, g.makeRoom = f.clients, makeRoom
	return &guardedListener{l, g}
}

// maxHTTPConnections bounds the connections of the HTTP port, of S3's and of DynamoDB's together.
const maxHTTPConnections = 8192

// HTTPConnections returns how many connections those ports keep open. They leave files to the other ports.
func (f *Files) HTTPConnections() int { return min(f.clients/2, maxHTTPConnections) }

// GuardNodes wraps the listener for other nodes in the same way.
func (f *Files) GuardNodes(l net.Listener) net.Listener {
	return &guardedListener{l, f.guard(f.nodes, "nodes")}
}

// GuardGossip returns a function that reports whether a gossip connection may stay, and closes one that may not.
func (f *Files) GuardGossip() func(net.Conn) bool { return f.guard(f.nodes, "gossip").admits }

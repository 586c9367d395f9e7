package node

import (
	"log/slog"
	"math"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/vnodes/metrics"
)

// What a process may have open is shared by connections and the store's files, and a store that can't make its next log has to stop. So connections are refused while
// there are files left: first those of clients, then those of other nodes.
//
// Nobody counts files for that. A new file has the lowest number that is free: a connection with a number beyond a bound was accepted while all numbers below it were
// taken, and what lies beyond is never taken by such connections.
const (
	// reservedFiles is what clients leave, where the limit is more than twice that: the store's tables, logs and compactions, hints, and other nodes.
	reservedFiles = 2048
	// maxOpenTables is how many sstables the store keeps open.
	maxOpenTables = 1000
	// refusalsToldEvery is how often the log tells of refused connections.
	refusalsToldEvery = 10 * time.Second
)

// fileShares says who may have how many open files.
type fileShares struct {
	limit          int
	clients, nodes int // connections' numbers lie below
	tables         int
}

// shareFiles divides what a process may open. Go has raised the soft limit to the hard one.
func shareFiles(limit uint64) fileShares {
	n := int(min(limit, math.MaxInt32))
	reserve := min(n/2, reservedFiles)
	return fileShares{limit: n, clients: n - reserve, nodes: n - reserve*3/4, tables: min(n/4, maxOpenTables)}
}

// fileGuard refuses connections while too many files are open. Safe for concurrent use.
type fileGuard struct {
	below, limit int
	whose        string
	logger       *slog.Logger
	refused      metrics.Counter
	mu           struct {
		sync.Mutex
		since int // refused, and not told of yet
		told  time.Time
	}
}

func (n *Node) fileGuard(below int, whose string) *fileGuard {
	return &fileGuard{below: below, limit: n.files.limit, whose: whose, logger: n.logger,
		refused: n.metrics.Counter("nodedb_connections_refused_files_total", "Connections refused, of clients and nodes, because too many files were open.")}
}

// guardClients and guardNodes wrap the listeners of doors.
func (n *Node) guardClients(l net.Listener) net.Listener {
	return &guardedListener{l, n.fileGuard(n.files.clients, "clients")}
}

func (n *Node) guardNodes(l net.Listener) net.Listener {
	return &guardedListener{l, n.fileGuard(n.files.nodes, "nodes")}
}

// admits reports whether a connection may stay, and closes one that may not.
func (g *fileGuard) admits(c net.Conn) bool {
	if fileNumber(c) < g.below {
		return true
	}
	from := c.RemoteAddr()
	_ = c.Close() // refused: nothing to lose
	g.refused.Inc()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.since++; time.Since(g.mu.told) >= refusalsToldEvery {
		g.logger.Warn("refused connections: too many files are open, and what is left is kept for the data. Raise the limit (ulimit -n, LimitNOFILE), or close connections",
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

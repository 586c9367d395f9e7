package cli

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

const (
	// ordinaryStart is how long the HTTP port of a new process stays closed. Scripts take an open port for a node that is up.
	ordinaryStart = 10 * time.Second
	// probeRetry is the pause between two attempts to take the HTTP port.
	probeRetry = time.Second
	// maxProbeConnections bounds the connections of a probeServer.
	maxProbeConnections = 64
)

// probeServer answers on the HTTP port while the node does not. A scrub before the start, or the wait for a safe
// replacement, can take hours, and a supervisor would kill a process whose liveness probe fails for so long.
type probeServer struct {
	settings *config.Config
	logger   *slog.Logger

	mu       sync.Mutex
	nodeHas  bool   // the node listens on the port
	shutDown func() // nil: this server does not
}

// start answers probes after ordinaryStart, whenever the node does not, until stop is called.
func (p *probeServer) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for pause := ordinaryStart; clock.Sleep(ctx, pause) == nil; pause = probeRetry {
			p.open(ctx)
		}
	})
	return func() {
		cancel()
		running.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.close()
	}
}

// open takes the port if it is free. It ignores errors, because the node's start meets and reports the same ones.
func (p *probeServer) open(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nodeHas || p.shutDown != nil || p.settings.HTTPPort == 0 {
		return
	}
	ip, err := network.Bind(ctx, p.settings, network.SystemLookup)
	if err != nil {
		return
	}
	l, err := net.Listen("tcp", net.JoinHostPort(ip.String(), strconv.Itoa(p.settings.HTTPPort)))
	if err != nil {
		return
	}
	if files := security.NodeFiles(ctx, p.settings); files.Cert+files.CAKey != "" {
		if keeper, err := certs.Open(files, slog.New(slog.DiscardHandler)); err == nil {
			l = &certs.Listener{Listener: l, Plain: true, Config: keeper.ForClients(false)}
		}
	}
	server := &http.Server{
		Handler: httpapi.Starting(p.settings.Origins()), ReadTimeout: healthTimeout, WriteTimeout: healthTimeout,
		ConnState: connlimit.New(maxProbeConnections).Track, ErrorLog: slog.NewLogLogger(p.logger.Handler(), slog.LevelDebug),
	}
	server.SetKeepAlivesEnabled(false)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) }) // until Close
	p.shutDown = func() {
		_ = server.Close() // a probe that is cut off is repeated
		serving.Wait()
	}
}

// close gives the port up. REQUIRES: mu is held.
func (p *probeServer) close() {
	if p.shutDown != nil {
		p.shutDown()
		p.shutDown = nil
	}
}

// listenForNode is node.Host.Listen. It hands the HTTP port over until the node closes it.
func (p *probeServer) listenForNode(address string) (net.Listener, error) {
	if port := p.settings.HTTPPort; port == 0 || !strings.HasSuffix(address, ":"+strconv.Itoa(port)) {
		return net.Listen("tcp", address)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.close()
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	p.nodeHas = true
	return &lentListener{l, sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.nodeHas = false
	})}, nil
}

// lentListener reports when it is closed.
type lentListener struct {
	net.Listener
	closed func()
}

func (l *lentListener) Close() error {
	defer l.closed()
	return l.Listener.Close()
}

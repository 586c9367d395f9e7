package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/server/dynamodb"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/server/s3"
)

// listeners are the servers that clients connect to.
type listeners struct {
	engine   *query.Engine
	native   *native.Server
	http     *httpapi.Server
	postgres *pgwire.Server   // nil: it has no port
	dynamodb *dynamodb.Server // likewise
	s3       *s3.Server       // likewise
	objects  *objectstore.Store
	// connections are those of the ports that speak HTTP.
	connections *connlimit.Limit
	// early holds the listeners on ports that were chosen at startup, until they are served. Other ports are bound only
	// then, so that a starting node refuses connections; but see bindEarly.
	early map[int]net.Listener
}

// reservePorts makes sure, before anything is started, that the clients' ports can be had.
func (n *instance) reservePorts() error {
	n.doors.early = map[int]net.Listener{}
	for setting, port := range map[string]*int{
		"native_transport_port": &n.Config.NativeTransportPort, "http_port": &n.Config.HTTPPort, "gossip_port": &n.Config.GossipPort,
	} {
		l, err := n.listen(*port)
		if err != nil {
			return busy(setting, err)
		}
		if *port == 0 && setting != "gossip_port" { // gossip chooses one that is free for UDP too
			*port = portOf(l.Addr())
			n.doors.early[*port] = l
			continue
		}
		if err := l.Close(); err != nil {
			return err
		}
	}
	return nil
}

// bindEarly makes a port's connections wait until it is served. Once gossip runs, the other nodes tell drivers that this
// node is up, and gocql tries again only a minute after a refused connection. serveClients meets and reports any error.
func (n *instance) bindEarly(port int) {
	if l, err := n.listen(port); err == nil {
		n.doors.early[port] = l
	}
}

func (n *instance) listen(port int) (net.Listener, error) {
	if l, ok := n.doors.early[port]; ok {
		delete(n.doors.early, port)
		return l, nil
	}
	return n.Host.Listen(net.JoinHostPort(n.Config.Listen, strconv.Itoa(port)))
}

// serveClients starts the listeners. ctx bounds the start, and life the work in the background.
func (n *instance) serveClients(ctx, life context.Context) error {
	n.measure()
	n.metrics.GaugeFunc("nodedb_draining", "1 while the node sends its clients away before a planned stop.", func() float64 {
		if n.departure.active() {
			return 1
		}
		return 0
	})
	o := query.Options{
		Exec: exec.Options{Now: n.Host.Wall, UUID: n.Host.NewID, Guardrails: &n.Config.Guardrails,
			Authorizes: n.Config.Authorizer == "CassandraAuthorizer", Passwords: n.security.Passwords,
			CertificateRoles: n.Config.CertificateRoles},
		Activity: &n.activity, Traces: n.cluster.traces, ReadOnly: n.ReadOnly, Scheduler: n.jobs.Scheduler(),
		Release: n.Release, PrepareFiles: n.layerFiles.Prepare, PagingSecrets: pagingSecrets(n.security.Passwords, n.log),
	}
	if n.security.Audit != nil { // not a nil *Log in an interface
		o.Audit = n.security.Audit
	}
	var err error
	if o.SQL, err = n.sqlOptions(); err != nil {
		return err
	}
	spool, err := openSpool(n.FS, n.Config.Data, n.engine.Room)
	if err != nil {
		return err
	}
	limitMemory(&o, n.memory, n.shares.PreparedCache, n.metrics)
	engine := query.NewEngine(n.cluster, o)
	sharing := n.sharePrepared(life, engine)
	measureConstraints(n.metrics, engine.ConstraintCounts())
	if engine.SQL() != nil {
		engine.Memory().Reclaim = engine.SQL().Reclaim
	}
	n.doors.engine, n.doors.objects = engine, newObjectStore(n, engine)
	n.settings.tuneStatements(engine)
	n.cluster.sql.Store(engine.SQL())
	engine.Drafts().Recover(ctx, n.cluster.self)
	if err := n.initScripts().Run(ctx, engine); err != nil {
		return err
	}
	cql, err := n.listen(n.Config.NativeTransportPort)
	if err != nil {
		return busy("native_transport_port", err)
	}
	web, err := n.listen(n.Config.HTTPPort)
	if err != nil {
		return errors.Join(busy("http_port", err), cql.Close())
	}
	n.security.Passwords.Stale = n.staleRoles
	ask, askWeb := n.security.Authenticators()
	n.doors.native = native.New(native.Options{Authenticate: ask, Certified: n.security.CertifiedLogin, Engine: sharing, Log: n.logger, Stats: n.metrics, MaxConnections: n.Config.MaxConnections,
		MaxRequestBytes: int(n.Config.MaxFrameSize), MaxQueuedBytes: int(n.shares.ClientQueue), MaxWorkers: n.shares.Statements, QueueTimeout: time.Duration(n.Config.QueueTimeout),
		Traces: n.cluster.traces, Cork: &n.cork, Memory: engine.Memory(), OpenSQLSession: n.sqlSessions(),
		Scheduler: engine.Scheduler(), CannotServe: n.cannotServe})
	n.cluster.door.Store(n.doors.native)
	n.doors.connections = connlimit.New(n.files.HTTPConnections())
	n.doors.http = n.newWeb(engine, askWeb, spool)
	n.jobs.Go(func() {
		n.ended("CQL", native.ErrServerClosed, n.doors.native.Serve(n.security.ClientListener(n.files.GuardClients(cql), security.PlainCQL)))
	})
	n.jobs.Go(func() {
		n.ended("HTTP", http.ErrServerClosed, n.doors.http.Serve(n.security.WebListener(n.files.GuardHTTP(web, n.doors.connections.MakeRoom))))
	})
	return errors.Join(n.serveTLSPort(), n.servePostgres(ask), n.serveS3(), n.serveDynamoDB(life))
}

// staleRoles returns why the cluster may have changed a role without this node's knowledge, or nil.
func (n *instance) staleRoles() error {
	if n.log.Behind() {
		return errors.New("the node is fetching the latest metadata")
	}
	return cmp.Or(n.cluster.health.Contact.Established(false), n.cluster.health.Contact.Err())
}

// serveTLSPort opens the CQL port that takes nothing but TLS, if one is set.
func (n *instance) serveTLSPort() error {
	if n.Config.NativeTransportPortSSL == 0 {
		return nil
	}
	l, err := n.listen(n.Config.NativeTransportPortSSL)
	if err != nil {
		return busy("native_transport_port_ssl", err)
	}
	n.jobs.Go(func() {
		n.ended("CQL", native.ErrServerClosed, n.doors.native.Serve(n.security.TLSOnlyListener(n.files.GuardClients(l), security.PlainCQL)))
	})
	return nil
}

// ended takes note of a listener that closed by itself.
func (n *instance) ended(protocol string, expected, err error) {
	if err != nil && !errors.Is(err, expected) {
		n.fatal(fmt.Errorf("the %s listener closed unexpectedly: %w", protocol, err))
	}
}

// shutdown stops taking requests and finishes those in flight.
func (d *listeners) shutdown(ctx context.Context) error {
	var errs []error
	for port, l := range d.early {
		delete(d.early, port)
		errs = append(errs, l.Close())
	}
	if d.s3 != nil {
		errs = append(errs, d.s3.Shutdown(ctx))
	}
	if d.native != nil {
		errs = append(errs, d.native.Shutdown(ctx))
	}
	if d.http != nil {
		errs = append(errs, d.http.Shutdown(ctx))
	}
	errs = append(errs, d.stopDynamoDB(ctx))
	if d.postgres != nil {
		d.postgres.Close()
	}
	if d.engine != nil && d.engine.SQL() != nil {
		d.engine.SQL().Close()
	}
	return errors.Join(errs...)
}

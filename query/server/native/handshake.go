package native

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// authenticator is the class that drivers know how to answer: user and password as SASL PLAIN.
const authenticator = "org.apache.cassandra.auth.PasswordAuthenticator"

// ownDriver begins the DRIVER_NAME of nodedb's shell and commands.
const ownDriver = "nodedb"

// supported is what OPTIONS is answered by.
var supported = map[string][]string{
	"CQL_VERSION":       {systables.CQLVersion},
	"COMPRESSION":       {string(wire.LZ4), string(wire.Snappy)},
	"PROTOCOL_VERSIONS": {"3/v3", "4/v4", "5/v5"},
}

// isGocql2 reports whether STARTUP names a release of gocql that decodes rows by the metadata of their result.
func isGocql2(options map[string]string) bool {
	return options["DRIVER_NAME"] == "github.com/apache/cassandra-gocql-driver" &&
		strings.HasPrefix(options["DRIVER_VERSION"], "v2.")
}

// passesEmptyPage reports whether the client is known to read on after an empty page for a paging state. Cassandra sends
// none, so the iterators of Java and Node stop at one. Python's one() and gocql's Query.Scan look only at the first page.
func (c *conn) passesEmptyPage(state []byte) bool {
	return c.own || (c.python || c.gocql) && len(state) > 0
}

// setSession replaces the connection's session, and adds what STARTUP has said of the client.
func (c *conn) setSession(s query.Session) {
	s.FixedColumns = c.fixed
	c.session.Store(&s)
}

// control answers the messages that are about the connection.
func (c *conn) control(h wire.Header, body []byte) error {
	switch h.Op {
	case wire.OpOptions:
		c.probed = true
		c.answer(h, wire.OpSupported, func(dst []byte) []byte { return wire.AppendSupported(dst, supported) })
		return nil
	case wire.OpStartup:
		return c.startup(h, body)
	case wire.OpAuthResponse:
		return c.authResponse(h, body)
	default:
		return c.register(h, body)
	}
}

func (c *conn) answer(h wire.Header, op wire.Opcode, message func(dst []byte) []byte) {
	h = wire.Header{Version: h.Version, Response: true, Stream: h.Stream, Op: op}
	_ = c.writer.End(message(c.writer.Begin(h)))
}

func nothing(dst []byte) []byte { return dst }

func (c *conn) startup(h wire.Header, body []byte) error {
	if c.started {
		c.protocolError(h, "Unexpected message STARTUP: this connection has been started already")
		return errHangUp
	}
	var m wire.Startup
	compression, err := checkStartup(&m, h, body)
	if err != nil {
		c.protocolError(h, "%v", err)
		return errHangUp
	}
	c.version, c.started = h.Version, true
	c.future = m.Options[wire.OptionFutureTimestamps] == "true"
	c.python = strings.HasSuffix(m.Options["DRIVER_NAME"], pythonDriver)
	driver, named := m.Options["DRIVER_NAME"] // gocql sends an empty name from a binary without a list of its modules
	c.gocql = named && driver == "" || strings.Contains(strings.ToLower(driver), goDriver)
	// Older releases of gocql send no name. They send OPTIONS first, but unlike Python's, ignore the version in the answer.
	oldGocql := !named && c.probed && m.Options["CQL_VERSION"] != systables.CQLVersion
	c.fixed = h.Version < wire.V5 && (c.gocql && !isGocql2(m.Options) || oldGocql)
	c.own = strings.HasPrefix(driver, ownDriver)
	if e := c.refusal(); e != nil {
		c.refuse(h, e)
		return errHangUp
	}
	c.reports = m.Options[wire.OptionReportEngine] == "true" && h.Version >= wire.V4
	c.direct = m.Options[wire.OptionDirect] == "true" && h.Version >= wire.V4
	if open := c.server.o.OpenSQLSession; open != nil && m.Options[wire.OptionSQLSession] == "true" && h.Version >= wire.V4 {
		c.sql = open(m.Options[wire.OptionDatabase], c.stopReading)
	}
	c.movesOn = c.sql == nil && named && !c.gocql
	c.show(&m)
	c.setSession(*c.session.Load())
	if c.server.o.Certified != nil {
		c.setSession(*query.NewSession(c.nc.RemoteAddr().String(), c.server.o.Certified(c.nc)))
	}
	if c.server.o.Authenticate == nil || c.session.Load().Identity != "" {
		c.admit()
		c.answer(h, wire.OpReady, nothing)
	} else {
		c.answer(h, wire.OpAuthenticate, func(dst []byte) []byte { return wire.AppendString(dst, authenticator) })
	}
	c.reader.Compress(compression)
	c.writer.Compress(compression)
	if h.Version >= wire.V5 {
		c.reader.Segmented()
		c.writer.Segmented()
	}
	return nil
}

// maxLoginBytes bounds a frame of a client that has yet to log in.
const maxLoginBytes = 64 << 10

// admit ends the handshake, and lifts its limits.
func (c *conn) admit() {
	c.ready = true
	session := c.session.Load()
	c.ctx = c.server.o.Scheduler.ForClient(c.ctx, session.Identity, session.Client)
	c.lane.tag = sched.Tag{Owner: session.Identity, Client: sched.ClientAt(session.Client)}
	c.deadline(0)
	c.reader.SetLimit(c.server.o.MaxRequestBytes)
}

// show notes what system_views.clients shows of the connection. The options are a client's: they are bounded.
func (c *conn) show(m *wire.Startup) {
	options := make(map[string]string)
	for name, value := range m.Options {
		if len(options) < maxShownOptions && len(name)+len(value) <= maxShownOption {
			options[strings.Clone(name)] = strings.Clone(value)
		}
	}
	shown := &systables.Client{Protocol: int(c.version), Options: options}
	if e, ok := c.nc.(interface{ Encrypted() bool }); ok {
		shown.TLS = e.Encrypted()
	}
	if a, err := netip.ParseAddrPort(c.nc.RemoteAddr().String()); err == nil {
		shown.Address, shown.Port = a.Addr().Unmap().WithZone("").String(), int(a.Port())
	}
	c.shown.Store(shown)
}

// Bounds of the options of a client that are kept to be shown: their number, and bytes of each.
const (
	maxShownOptions = 32
	maxShownOption  = 1 << 10
)

// Clients gives the connections that have been started, for system_views.clients.
func (s *Server) Clients() (list []systables.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.mu.open {
		shown := c.shown.Load()
		if shown == nil {
			continue
		}
		one, session := *shown, c.session.Load()
		one.Stage, one.User, one.Keyspace, one.Requests = "ready", session.Identity, session.Keyspace, c.frames.Load()
		if s.o.Authenticate != nil && session.Identity == "" {
			one.Stage = "authenticating"
		}
		list = append(list, one)
	}
	return list
}

// checkStartup decodes STARTUP. Options that aren't known are ignored.
func checkStartup(m *wire.Startup, h wire.Header, body []byte) (wire.Compression, error) {
	if err := m.Decode(body); err != nil {
		return wire.NoCompression, err
	}
	if m.Options["CQL_VERSION"] == "" {
		return wire.NoCompression, fmt.Errorf("Missing value CQL_VERSION in STARTUP message") //nolint:staticcheck // Cassandra's text
	}
	compression, err := wire.ParseCompression(m.Options["COMPRESSION"])
	if err == nil && h.Version >= wire.V5 && compression == wire.Snappy {
		err = fmt.Errorf("protocol v5 supports only lz4 compression, not snappy")
	}
	return compression, err
}

// refusedRest is how long a connection waits behind a login that was refused.
const refusedRest = 250 * time.Millisecond

// authResponse checks a SASL PLAIN token: authorization id, NUL, user, NUL, password.
func (c *conn) authResponse(h wire.Header, body []byte) error {
	if !c.started || c.ready {
		c.protocolError(h, "Unexpected message AUTH_RESPONSE")
		return errHangUp
	}
	var m wire.AuthResponse
	if err := m.Decode(body); err != nil {
		return c.malformed(h, err)
	}
	parts := bytes.Split(m.Token, []byte{0})
	if len(parts) != 3 {
		c.refuse(h, wire.Errorf(wire.CodeCredentials, "the SASL PLAIN token has %d parts, expected 3: "+
			"id, user, password", len(parts)))
		return nil
	}
	from, _, _ := net.SplitHostPort(c.nc.RemoteAddr().String())
	// A client that hangs up keeps its place, because the result of its check lets its next connection in at once.
	login, err := c.server.o.Authenticate(c.wanted, from, string(parts[1]), string(parts[2]))
	if auth.MayRetry(err) {
		return c.putOff(h, err)
	}
	if err != nil {
		e := wire.Errorf(wire.CodeCredentials, "%v", err)
		_ = errors.As(err, &e)
		c.refuse(h, e)
		select { // who guesses is not read meanwhile, which costs nothing
		case <-time.After(refusedRest):
		case <-c.wanted.Done():
		}
		return nil
	}
	c.setSession(*query.NewSession(c.nc.RemoteAddr().String(), login))
	c.admit()
	c.answer(h, wire.OpAuthSuccess, func(dst []byte) []byte { return wire.AppendBytes(dst, nil) })
	return nil
}

// putOff ends a connection whose login may succeed later. Only nodedb's own clients are told why: the Python driver takes
// any error in response to a password for a wrong password, and stops reconnecting. All drivers retry after a close.
func (c *conn) putOff(h wire.Header, why error) error {
	c.server.stats.overloaded.Add(1)
	if c.server.stats.putOff.Add(1)%1000 == 1 {
		c.server.o.Log.Warn("closed a CQL connection during its login, so that its driver tries again",
			"client", c.nc.RemoteAddr().String(), "why", why)
	}
	if c.own {
		c.refuse(h, asWireError(why))
	}
	return errHangUp
}

func (c *conn) register(h wire.Header, body []byte) error {
	if !c.ready {
		c.protocolError(h, "Unexpected message REGISTER, expecting %s", c.expecting())
		return errHangUp
	}
	var m wire.Register
	if err := m.Decode(body); err != nil {
		return c.malformed(h, err)
	}
	var bits uint32
	for _, name := range m.Events {
		bit := eventBit(name)
		if bit == 0 {
			return c.malformed(h, fmt.Errorf("Unknown event type %q", name)) //nolint:staticcheck // Cassandra's text
		}
		bits |= bit
	}
	c.answer(h, wire.OpReady, nothing) // before the first event
	c.events.Or(bits)
	return nil
}

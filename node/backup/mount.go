package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/tty"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// mountPrefix begins the name of a mount's temporary folder.
	mountPrefix = "nodedb-mount-"
	// mountRole is the superuser of a mount without the backup's roles.
	mountRole = "mount"
	// buildPoll is the pause between two looks at indexes and views that are being built.
	buildPoll = 50 * time.Millisecond
)

// MountOptions say what is mounted, and where it is served.
type MountOptions struct {
	ReadOptions
	To      string // as in RestoreOptions
	Roles   bool   // clients log in as the backup's roles, and their permissions and masks apply
	Listen  string // an IP address
	Release string
	// A port of 0 is a free one.
	CQLPort, HTTPPort, PostgresPort int
}

// Mounted says what a mount serves, and where.
type Mounted struct {
	Summary
	CQL      string `json:"cql"`
	HTTP     string `json:"http"`
	Postgres string `json:"postgres"`
	// User and Password are those of the only login, unless the mount has the backup's roles.
	User     string `json:"user,omitempty"`
	Password string `json:"password,omitempty"`
}

// mount is a private node in a temporary folder. It runs twice: for this process alone while the backup is restored into
// it, and then read-only on the ports that were asked for. So no client sees a part of the backup, or any without a login.
type mount struct {
	MountOptions
	dir     string
	clients map[int]net.Listener // by port
	failed  chan error

	user, password string // see Mounted
}

// Mount serves a backup read-only until ctx ends. It calls ready once clients get answers.
func (d Destination) Mount(ctx context.Context, o MountOptions, ready func(Mounted) error) (err error) {
	m := &mount{MountOptions: o, clients: map[int]net.Listener{}, failed: make(chan error, 2)}
	defer func() {
		for _, l := range m.clients {
			_ = l.Close() // serve has closed it, if it was called
		}
	}()
	for _, port := range []*int{&m.CQLPort, &m.HTTPPort, &m.PostgresPort} {
		l, err := net.Listen("tcp", m.address(*port))
		if err != nil {
			return fmt.Errorf("%w: choose another port, or another address with --listen", err)
		}
		*port = l.Addr().(*net.TCPAddr).Port
		m.clients[*port] = l
	}
	lock, err := m.makeDir()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close(), os.RemoveAll(m.dir)) }()
	s, err := m.load(ctx, d)
	if err != nil {
		return err
	}
	n, err := m.serve(ctx, s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close(context.WithoutCancel(ctx))) }()
	mounted := Mounted{s, m.address(m.CQLPort), m.address(m.HTTPPort), m.address(m.PostgresPort), m.user, m.password}
	if err := ready(mounted); err != nil {
		return err
	}
	select {
	case err := <-m.failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

func (m *mount) address(port int) string { return net.JoinHostPort(m.Listen, strconv.Itoa(port)) }

// makeDir makes the temporary folder and locks it. It deletes those of mounts that were killed.
func (m *mount) makeDir() (lock io.Closer, err error) {
	if m.dir, err = os.MkdirTemp(m.Scratch, mountPrefix); err != nil {
		return nil, err
	}
	if lock, err = vfs.Default.Lock(filepath.Join(m.dir, "lock")); err != nil {
		return nil, errors.Join(err, os.RemoveAll(m.dir))
	}
	others, _ := os.ReadDir(filepath.Dir(m.dir)) // they only take room if they stay
	for _, entry := range others {
		dir := filepath.Join(filepath.Dir(m.dir), entry.Name())
		if isMount, _ := filepath.Match(mountPrefix+"[0-9]*", entry.Name()); !isMount || !entry.IsDir() || dir == m.dir {
			continue
		}
		if _, err := os.Stat(filepath.Join(dir, "mounted")); err != nil { // it is made under the lock
			continue
		}
		if free, err := vfs.Default.Lock(filepath.Join(dir, "lock")); err == nil {
			_ = errors.Join(free.Close(), os.RemoveAll(dir))
		}
	}
	return lock, nil
}

// start starts the node. Its own ports are free ones on the loopback address, and no setting comes from the environment.
func (m *mount) start(ctx context.Context, o node.Options, settings map[string]string) (_ *node.Node, err error) {
	settings["data"], settings["cluster_name"], settings["commitlog_sync"] = filepath.Join(m.dir, "mounted"), "Mounted backup", "periodic"
	settings["listen"], settings["storage_port"], settings["gossip_port"] = "127.0.0.1", "0", "0"
	if ip := net.ParseIP(m.Listen); ip.IsLoopback() {
		settings["listen"] = m.Listen
	}
	if o.Config, err = config.Load("", nil, settings); err != nil {
		return nil, err
	}
	o.Logger = slog.New(slog.NewTextHandler(tty.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	o.Release, o.Progress, o.Fatal = m.Release, func(string) {}, func(err error) { m.failed <- err }
	o.Mounted = true
	o.Host.Transport = func(addr string, t rpc.Options) (node.Transport, error) {
		t.Guard = func(l net.Listener) net.Listener { return newInnerListener(l) }
		return rpc.Listen(addr, t)
	}
	return node.Start(ctx, o)
}

// load restores the backup into the folder.
func (m *mount) load(ctx context.Context, d Destination) (s Summary, err error) {
	var inner node.Options
	var ports sync.Map // *innerListener by address
	inner.Host.Listen = func(addr string) (net.Listener, error) {
		port, err := net.Listen("tcp", addr)
		if err != nil {
			return nil, err
		}
		l := newInnerListener(port)
		ports.Store(l.Addr().String(), l)
		return l, nil
	}
	n, err := m.start(ctx, inner, map[string]string{"native_transport_port": "0", "http_port": "0"})
	if err != nil {
		return s, err
	}
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		if l, ok := ports.Load(addr); ok {
			return l.(*innerListener).dial(ctx)
		}
		return nil, fmt.Errorf("%s is no port of the mount", addr)
	}}}
	defer func() {
		client.CloseIdleConnections()
		err = errors.Join(err, n.Close(context.WithoutCancel(ctx)))
	}()
	o := RestoreOptions{ReadOptions: m.ReadOptions, To: m.To, Roles: m.Roles, forMount: true}
	o.Scratch = m.dir
	if s, _, err = d.Restore(ctx, remote.New(n.Endpoints().HTTP, 0, credentials.Me{}, client), o); err != nil {
		return s, err
	}
	if m.Roles && !hasPasswords(n.MetadataState().Catalog) {
		return s, errors.New("the backup has no passwords, so nobody could log in: leave out --roles")
	}
	if !m.Roles {
		m.user, m.password = mountRole, rand.Text()
		create := fmt.Sprintf("CREATE ROLE %s WITH LOGIN = true AND SUPERUSER = true AND PASSWORD = '%s'", m.user, m.password)
		params := query.Params{Timestamp: query.NoTimestamp}
		if _, err := n.Engine().Query(ctx, &query.Session{Internal: true}, create, &params); err != nil {
			return s, err
		}
	}
	return s, awaitBuilds(ctx, n)
}

// awaitBuilds returns once all materialized views and global indexes have their rows.
func awaitBuilds(ctx context.Context, n *node.Node) error {
	for {
		views, building := 0, false
		for _, t := range allTables(n.MetadataState().Catalog) {
			views += len(t.NamedViews())
			building = building || slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Building })
		}
		params := query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
		built, err := n.Engine().Query(ctx, &query.Session{Internal: true}, "SELECT view_name FROM system.built_views", &params)
		if err != nil || !building && int(built.RowCount) >= views {
			return err
		}
		if err := clock.Sleep(ctx, buildPoll); err != nil {
			return err
		}
	}
}

// serve starts the node for clients.
func (m *mount) serve(ctx context.Context, s Summary) (*node.Node, error) {
	settings := map[string]string{
		"native_transport_port": strconv.Itoa(m.CQLPort), "http_port": strconv.Itoa(m.HTTPPort),
		"postgres_port": strconv.Itoa(m.PostgresPort), "advertise_client": m.Listen,
		"authenticator": "PasswordAuthenticator", "authorizer": "CassandraAuthorizer",
	}
	o := node.Options{ReadOnly: fmt.Sprintf("this is a read-only mount of backup %s. To change its rows, restore it with nodedb restore", s.ID)}
	o.Host.Listen = func(addr string) (net.Listener, error) {
		_, text, _ := net.SplitHostPort(addr)
		port, _ := strconv.Atoi(text)
		if l := m.clients[port]; l != nil {
			_ = l.Close() // it has kept the port until now
			addr = m.address(port)
		}
		return net.Listen("tcp", addr)
	}
	return m.start(ctx, o, settings)
}

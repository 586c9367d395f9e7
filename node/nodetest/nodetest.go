// Package nodetest runs real nodedb nodes inside a Go test, in memory and on free loopback ports. Start reading at Start.
//
//	db := nodetest.Start(t)
//	session, err := gocql.NewCluster(db.Hosts()...).CreateSession()
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/query"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	// startTimeout bounds Start. A cluster needs a small part of it.
	startTimeout = time.Minute
	pollEvery    = 5 * time.Millisecond
)

// Option changes what Start starts.
type Option func(*options)

type options struct {
	nodes    int
	settings map[string]string
}

// Nodes sets the number of nodes. The default is 1.
func Nodes(count int) Option { return func(o *options) { o.nodes = count } }

// Setting gives every node a setting, by the name that it has in nodedb.yaml.
func Setting(name, value string) Option { return func(o *options) { o.settings[name] = value } }

// Cluster is the running nodes of one test. It shares no data and no port with any other Cluster.
type Cluster struct {
	Nodes []*node.Node
	t     testing.TB
}

// Start returns once all nodes serve. They stop when the test ends, and their data is gone then. Their warnings and
// errors go to the test's output. It is safe to call from parallel tests.
func Start(t testing.TB, with ...Option) *Cluster {
	t.Helper()
	// Copies of dropped tables would stay in memory until the test ends.
	o := options{nodes: 1, settings: map[string]string{"data": t.TempDir(), "auto_snapshot": "false"}}
	for _, option := range with {
		option(&o)
	}
	if o.nodes < 1 {
		t.Fatalf("nodetest: a cluster needs at least one node, got %d", o.nodes)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	c := &Cluster{t: t}
	t.Cleanup(c.close)
	for i := range o.nodes {
		if err := c.add(ctx, o.settings); err != nil {
			t.Fatalf("nodetest: starting node %d: %v", i+1, err)
		}
		o.settings["join"] = c.Nodes[0].Endpoints().Peer
	}
	for slices.ContainsFunc(c.Nodes, c.isIncomplete) {
		if clock.Sleep(ctx, pollEvery) != nil {
			t.Fatalf("nodetest: the nodes have not formed a cluster after %s", startTimeout)
		}
	}
	return c
}

func (c *Cluster) add(ctx context.Context, settings map[string]string) error {
	cfg, err := config.Load("", config.Ephemeral(), settings)
	if err != nil {
		return err
	}
	n, err := node.Start(ctx, node.Options{
		Host:   testhost.New(c.t),
		Config: cfg, FS: disk.Memory(), Release: "nodetest", Progress: func(string) {}, DrainBeforeLeaving: true,
		Logger: slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Fatal: func(err error) {
			if !errors.Is(err, node.ErrLeft) && !errors.Is(err, node.ErrDrained) {
				c.t.Errorf("nodetest: a node has stopped: %v", err)
			}
		},
	})
	if err == nil {
		c.Nodes = append(c.Nodes, n)
	}
	return err
}

// isIncomplete reports whether a node doesn't yet see all the others as members that are up.
func (c *Cluster) isIncomplete(n *node.Node) bool {
	st := n.MetadataState()
	if len(st.Members) < len(c.Nodes) || st.Moving() {
		return true
	}
	for i := range st.Members {
		if st.Members[i].State != vnodes.StateNormal {
			return true
		}
	}
	return slices.ContainsFunc(n.Status().Nodes, func(m api.RingNode) bool { return m.State != "up" })
}

func (c *Cluster) close() {
	for _, n := range slices.Backward(c.Nodes) {
		if err := n.Close(context.Background()); err != nil {
			c.t.Logf("nodetest: stopping a node: %v", err)
		}
	}
}

// Hosts returns the nodes' CQL addresses as HOST:PORT, which is what drivers take as contact points.
func (c *Cluster) Hosts() []string {
	hosts := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		hosts[i] = n.Endpoints().CQL
	}
	return hosts
}

// URL returns the address of the first node's HTTP API, without a slash at the end.
func (c *Cluster) URL() string {
	scheme := "http"
	if c.Nodes[0].Config.ClientEncryption == "required" {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s", scheme, c.Nodes[0].Endpoints().HTTP)
}

// Exec runs CQL statements, separated by semicolons, with a superuser's rights and at QUORUM. An error ends the test.
func (c *Cluster) Exec(script string) {
	c.t.Helper()
	split, session := cql.Split(script), &query.Session{Internal: true}
	if split.Rest.Text != "" {
		split.Statements = append(split.Statements, split.Rest)
	}
	for _, statement := range split.Statements {
		params := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		if _, err := c.Nodes[0].Engine().Query(c.t.Context(), session, statement.Text, params); err != nil {
			c.t.Fatalf("nodetest: %s: %v", statement.Text, err)
		}
	}
}

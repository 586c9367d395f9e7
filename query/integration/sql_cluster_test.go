package integration

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest/testhost"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sqlClient asks one real node, whose disk is in memory.
type sqlClient struct {
	*node.Node
	t       testing.TB
	session query.Session
	params  query.Params
	stop    func()
}

// startSQL runs a cluster with a keyspace ks. Settings are name=value, or 0:name=value for the first node alone.
func startSQL(t testing.TB, nodes, replicas int, settings ...string) []*sqlClient {
	var addresses []string
	for i := range nodes {
		addresses = append(addresses, fmt.Sprintf("%s:%d", loopback.Or(fmt.Sprintf("127.71.%d.%d", 1+os.Getpid()%250, 1+i)), 27000+2*i))
	}
	list := make([]*sqlClient, nodes)
	var all sync.WaitGroup
	for i, address := range addresses {
		c := config.Default()
		c.Listen, c.StoragePort, _ = config.SplitAddress(address)
		c.Join, c.Data = addresses, "data"
		c.NativeTransportPort, c.HTTPPort, c.GossipPort = 0, 0, c.StoragePort+1
		for _, s := range settings {
			s, onlyFirst := strings.CutPrefix(s, "0:")
			if onlyFirst && i > 0 {
				continue
			}
			name, value, _ := strings.Cut(s, "=")
			if err := c.Set(name, value); err != nil {
				t.Fatal(err)
			}
		}
		all.Go(func() {
			n, err := node.Start(t.Context(), node.Options{
				Host:   testhost.New(t),
				Config: c, FS: disk.Crashable(), Progress: func(string) {}, Fatal: func(err error) { t.Error(err) },
				Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))})
			if err != nil {
				t.Error(err)
				return
			}
			list[i] = &sqlClient{n, t, query.Session{Keyspace: "ks", Internal: true}, query.Params{Level: consistency.Quorum, PageSize: 5000, Timestamp: query.NoTimestamp},
				sync.OnceFunc(func() { _ = n.Close(context.Background()) })} // the last has nobody to say goodbye to
			t.Cleanup(list[i].stop)
		})
	}
	if all.Wait(); t.Failed() {
		t.FailNow()
	}
	for _, c := range list {
		for tick := time.Tick(5 * time.Millisecond); !c.sees(nodes); {
			<-tick
		}
	}
	list[0].must("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", replicas)
	return list
}

// sees reports whether so many nodes have joined and are believed alive.
func (c *sqlClient) sees(nodes int) bool {
	cluster := c.Engine().SQL().Cluster
	for _, n := range cluster.View().Ring.Nodes() {
		if n.State == vnodes.StateNormal && cluster.Alive(n.ID) {
			nodes--
		}
	}
	return nodes == 0
}

func (c *sqlClient) page(text string, state []byte) (*query.Result, error) {
	p := c.params
	p.PageState = state
	return c.Engine().Query(c.t.Context(), &c.session, text, &p)
}

func cells(res *query.Result) [][]string {
	var of []*types.Type
	for _, c := range res.Columns {
		of = append(of, eval.Stored(c.Type))
	}
	rows := make([][]string, res.RowCount)
	for _, v := range eval.Decode(res.Rows, res.RowCount, of) {
		for i, null := range v.Null {
			if null {
				rows[i] = append(rows[i], "null")
			} else {
				rows[i] = append(rows[i], v.Text(i))
			}
		}
	}
	return rows
}

// rest gives all rows from a page state on.
func (c *sqlClient) rest(text string, state []byte) (rows [][]string, err error) {
	for {
		res, err := c.page(text, state)
		if err != nil {
			return nil, err
		}
		if rows, state = append(rows, cells(res)...), res.PageState; state == nil {
			return rows, nil
		}
	}
}

func lines(rows [][]string) string {
	var list []string
	for _, r := range rows {
		list = append(list, strings.Join(r, " | "))
	}
	return strings.Join(list, "\n")
}

func (c *sqlClient) must(format string, args ...any) string {
	c.t.Helper()
	rows, err := c.rest(fmt.Sprintf(format, args...), nil)
	if err != nil {
		c.t.Fatalf("%.100s: %v", fmt.Sprintf(format, args...), err)
	}
	return lines(rows)
}

func (c *sqlClient) refuses(text string, state []byte, why string) {
	c.t.Helper()
	if _, err := c.rest(text, state); err == nil || !strings.Contains(err.Error(), why) {
		c.t.Errorf("%.200s: got %v, want %s", text, err, why)
	}
}

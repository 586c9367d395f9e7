package sim

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// This file and growth_cases_test.go use nothing else of the package, so that they also run alone:
//
//	go test -v -run TestGrowthOfCosts node/harness/sim/growth*_test.go

// growth is the factor by which a cost may rise if the data is ten times as large.
type growth int64

const (
	constantCost growth = 2
	linearCost   growth = 20
)

func (g growth) String() string {
	return map[growth]string{constantCost: "constant", linearCost: "linear"}[g]
}

const (
	// costRounds is how often a case runs. Its cheapest round has warm caches and pools, and no periodic job.
	costRounds = 3
	// costWindow is the time in which the background work of a statement ends.
	costWindow = 3 * time.Second
)

// workDone is the work of the whole process. Steps are the rows that reads have examined, and their iterators' moves.
type workDone struct{ allocations, bytes, steps int64 }

var (
	// negligibleWork may be added to any cost.
	negligibleWork = workDone{allocations: 100, bytes: 8 << 10, steps: 30}
	// workPerItem may be added to a linear cost, because some work begins only at a size. For example, large buffers are
	// not pooled, large rows are not cached, and the sweeper passes over many removed entries.
	workPerItem = workDone{allocations: 1, bytes: 512, steps: 30}
)

func (w workDone) minus(o workDone) workDone {
	return workDone{max(w.allocations-o.allocations, 0), max(w.bytes-o.bytes, 0), max(w.steps-o.steps, 0)}
}

func (w workDone) least(o workDone) workDone {
	return workDone{min(w.allocations, o.allocations), min(w.bytes, o.bytes), min(w.steps, o.steps)}
}

func (w workDone) times(n int64) workDone {
	return workDone{w.allocations * n, w.bytes * n, w.steps * n}
}

// exceeds reports whether the work for so many items is too much, given that for a tenth of them.
func (w workDone) exceeds(small workDone, g growth, items int) bool {
	if g == linearCost {
		w = w.minus(workPerItem.times(int64(items)))
	}
	return w.minus(small.times(int64(g))).minus(negligibleWork) != workDone{}
}

// caseCost is what a case costs at one size. The first round has no bytes, because they depend on when a memtable or a
// file in memory doubles.
type caseCost struct{ first, cheapest workDone }

// TestGrowthOfCosts counts the work of each case at two sizes. It can't see work that neither allocates nor moves an
// iterator, such as a copy into a pooled buffer.
func TestGrowthOfCosts(t *testing.T) {
	// A collection would empty the pools, and each processor has pools of its own.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	faultpoint.KeptPlans.Switch(false) // A short text would be planned once, and a long one in each round.
	defer faultpoint.KeptPlans.Reset()
	for _, shape := range dataShapes {
		t.Run(shape.name, func(t *testing.T) {
			testscale.Require(t, shape.scale)
			small, large := shape.costsAt(t, shape.n), shape.costsAt(t, 10*shape.n)
			for i, c := range shape.cases {
				s, l := small[i].cheapest, large[i].cheapest
				script := strings.Join(strings.Fields(c.script), " ")
				t.Logf("%-8s %6d %7d allocations %6d %7d KiB %5d %6d steps  %.90s", c.growth,
					s.allocations, l.allocations, s.bytes>>10, l.bytes>>10, s.steps, l.steps, script)
				if l.exceeds(s, c.growth, 10*shape.n) {
					t.Errorf("%s\nis not %s: %+v at %d, and %+v at ten times that", c.script, c.growth, s, shape.n, l)
				}
				// The first round may fill a cache, so it only has to be linear.
				if s, l = small[i].first, large[i].first; l.exceeds(s, linearCost, 10*shape.n) {
					t.Errorf("%s\nis not linear at first: %+v, and then %+v", c.script, s, l)
				}
			}
		})
	}
}

// costsAt runs all cases in order, on a new node.
func (shape *dataShape) costsAt(t *testing.T, n int) (costs []caseCost) {
	defer runtime.GC()
	defer runtime.GC() // no pool may pass a channel on to the next bubble
	synctest.Test(t, func(t *testing.T) {
		m := startMeteredNode(t)
		m.measure(expandScript(shape.setup, n, 0))
		idle := m.measure(nil).least(m.measure(nil)).least(m.measure(nil))
		for _, c := range shape.cases {
			first := m.measure(expandScript(c.script, n, 1)).minus(idle)
			cheapest := first
			for round := 2; round <= costRounds && !strings.Contains(c.script, "WAIT"); round++ {
				cheapest = cheapest.least(m.measure(expandScript(c.script, n, round)).minus(idle))
			}
			first.bytes = 0
			costs = append(costs, caseCost{first, cheapest})
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	return costs
}

// expandScript returns the statements of a script; dataShape explains the notation.
func expandScript(script string, n, round int) (statements []string) {
	script = strings.NewReplacer("$N", strconv.Itoa(n), "$R", strconv.Itoa(round)).Replace(script)
	for {
		before, rest, found := strings.Cut(script, "«")
		if !found {
			break
		}
		repeated, after, _ := strings.Cut(rest, "»")
		item, separator, _ := strings.Cut(repeated, "…")
		items := make([]string, n)
		for i := range items {
			items[i] = strings.ReplaceAll(item, "#", strconv.Itoa(i))
		}
		script = before + strings.Join(items, separator) + after
	}
	for statement := range strings.SplitSeq(script, ";") {
		statements = append(statements, strings.TrimSpace(statement))
	}
	return statements
}

// meteredNode is a sole node with the default settings, which has no simulated delays or heartbeats.
type meteredNode struct {
	t       *testing.T
	node    *node.Node
	ports   sync.Map // of *pipeListener, by address
	session *query.Session
	pg      *pgconn.PgConn
	web     http.Client

	stepsSoFar int64
}

func startMeteredNode(t *testing.T) *meteredNode {
	m := &meteredNode{t: t, session: &query.Session{}}
	m.web.Transport = &http.Transport{DialContext: m.dial, DisableKeepAlives: true}
	network := simnet.New(simnet.Options{})
	t.Cleanup(network.Close)
	c := config.Default()
	c.Listen, c.Data, c.PostgresPort, c.CacheSize = "127.0.0.1", "/data", 5432, 32<<20
	var err error
	m.node, err = node.Start(t.Context(), node.Options{
		Config: c, FS: disk.Memory(), Release: "sim", Progress: func(string) {}, Fatal: func(err error) { t.Error(err) },
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
		Host: node.Host{
			Listen: m.listen, Yield: func(bool) {},
			Process:    func() (cpuSeconds, residentBytes float64) { return 0, 64 << 20 },
			Membership: func(gossip.Options) (node.Membership, error) { return soleMember{}, nil },
			Transport: func(addr string, o rpc.Options) (node.Transport, error) {
				return network.Open(addr, o.Identity), nil
			},
		},
	})
	m.check("start", err)
	t.Cleanup(func() { m.check("stop", m.node.Close(context.Background())) })
	m.run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	m.run("USE ks")
	m.connect("ks")
	m.run("SQL: CREATE DATABASE app")
	m.connect("app")
	return m
}

func (m *meteredNode) connect(database string) {
	c, err := pgconn.ParseConfig("postgres://any@127.0.0.1:5432/" + database + "?sslmode=disable")
	m.check("connect", err)
	c.DialFunc = m.dial
	c.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	pg, err := pgconn.ConnectConfig(m.t.Context(), c)
	m.check("connect", err)
	m.t.Cleanup(func() { _ = pg.Conn().Close() })
	m.pg = pg
}

func (m *meteredNode) check(what string, err error) {
	if err != nil {
		m.t.Fatalf("%.200s: %.300v", what, err)
	}
}

// measure returns the work of some statements and of the costWindow after them.
func (m *meteredNode) measure(statements []string) workDone {
	var before, after runtime.MemStats
	steps := m.stepsSoFar
	synctest.Wait()
	runtime.ReadMemStats(&before)
	for _, statement := range statements {
		m.run(statement)
	}
	time.Sleep(costWindow)
	synctest.Wait()
	runtime.ReadMemStats(&after)
	m.stepsSoFar = m.steps()
	return workDone{int64(after.Mallocs - before.Mallocs), int64(after.TotalAlloc - before.TotalAlloc), m.stepsSoFar - steps}
}

// run runs a statement. A query has to find a row, so that no case is cheap by mistake.
func (m *meteredNode) run(statement string) {
	found := true
	switch kind, rest, _ := strings.Cut(statement, " "); kind {
	case "WAIT":
		d, err := time.ParseDuration(rest)
		m.check(statement, err)
		time.Sleep(d)
	case "POST":
		m.request(kind, rest)
	case "SQL:":
		results, err := m.pg.Exec(m.t.Context(), rest).ReadAll()
		m.check(statement, err)
		found = !results[0].CommandTag.Select() || len(results[0].Rows) > 0
	default:
		params := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
		result, err := m.node.Engine().Query(m.t.Context(), m.session, statement, params)
		m.check(statement, err)
		found = kind != "SELECT" || result.RowCount > 0
	}
	if !found {
		m.t.Fatalf("%.200s: no row", statement)
	}
}

func (m *meteredNode) request(method, path string) string {
	request, err := http.NewRequest(method, "http://127.0.0.1:8181"+path, nil)
	m.check(path, err)
	response, err := m.web.Do(request)
	m.check(path, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	m.check(path, err)
	if response.StatusCode != http.StatusOK || method == http.MethodPost && strings.Contains(string(body), `"error"`) {
		m.t.Fatalf("%s: %s: %s", path, response.Status, body)
	}
	return string(body)
}

func (m *meteredNode) steps() (sum int64) {
	metrics := m.request(http.MethodGet, "/metrics")
	for _, name := range []string{"entries_total", "iterator_steps_total"} {
		_, rest, _ := strings.Cut(metrics, "\nnodedb_storage_"+name+" ")
		var value float64
		_, err := fmt.Sscan(rest, &value)
		m.check(name, err)
		sum += int64(value)
	}
	return sum
}

func (m *meteredNode) listen(address string) (net.Listener, error) {
	at, err := net.ResolveTCPAddr("tcp", address)
	l := &pipeListener{at: at, accepted: make(chan net.Conn), closed: make(chan struct{})}
	m.ports.Store(address, l)
	return l, err
}

func (m *meteredNode) dial(_ context.Context, _, address string) (net.Conn, error) {
	found, ok := m.ports.Load(address)
	if !ok {
		return nil, fmt.Errorf("the node does not listen at %s", address)
	}
	l := found.(*pipeListener)
	near, far := net.Pipe()
	l.accepted <- loopbackPipe{far, l.at}
	return near, nil
}

// pipeListener accepts connections in memory.
type pipeListener struct {
	at       net.Addr
	accepted chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return l.at }

type loopbackPipe struct {
	net.Conn
	at net.Addr
}

func (c loopbackPipe) LocalAddr() net.Addr  { return c.at }
func (c loopbackPipe) RemoteAddr() net.Addr { return c.at }

type soleMember struct{}

func (soleMember) Alive(vnodes.HostID) bool { return true }
func (soleMember) SetEpoch(uint64)          {}
func (soleMember) Leave() error             { return nil }

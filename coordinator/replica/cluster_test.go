package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/batchlog"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/hot"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// testCluster is some coordinators and replicas over a network in memory whose links can be cut. It runs in a synctest bubble: time is virtual.
type testCluster struct {
	t     *testing.T
	nodes []*testNode
	table *schema.Table
	calls callCount // messages under way
	// apart is the round-trip time between datacenters.
	apart time.Duration

	mu struct {
		sync.Mutex
		unhealthy vnodes.HostID
		dead      map[vnodes.HostID]bool        // believed dead by all
		drop      func(from, to, verb int) bool // messages that get lost; nodes from 0
		sent      map[string]int                // messages by verb and receiver
		wait      func(to int) time.Duration    // latency
		mute      func(from, to, verb int) bool // requests that are run, and whose connection ends before the answer
		copy      func(from, to, verb int) bool // requests that come twice
		broken    func(from, to int) bool       // links that are known not to work
	}
}

type testNode struct {
	index       int
	dc          string
	id          vnodes.HostID
	c           *testCluster
	view        *view.View
	store       *memStore
	replica     *Replica
	coordinator *coordinator.Coordinator
	txn         *txn.Coordinator
	hot         *hot.Coordinator
	batches     *batchlog.Log
	handlers    map[rpc.Verb]rpc.Handler
	hints       map[vnodes.HostID][][]byte
	clock       *clock.HLC
	admission   view.Admission
	traces      *trace.Recorder
	metrics     *metrics.Registry // of a store on disk
}

const testStorage row.StorageID = 1

func nodeID(i int) (id vnodes.HostID) {
	id[0], id[15] = 0xA0, byte(i+1)
	return id
}

// members gives n normal nodes with four tokens each, spread evenly.
func members(n int) []vnodes.Node {
	out := make([]vnodes.Node, n)
	const each = 4
	step := ^uint64(0) / uint64(n*each)
	for i := range out {
		out[i] = vnodes.Node{ID: nodeID(i), Address: fmt.Sprintf("10.0.0.%d", i+1), DC: "dc1", Rack: "r1", Weight: each}
		for k := range each {
			out[i].Tokens = append(out[i].Tokens, vnodes.MinToken+vnodes.Token(uint64(k*n+i)*step)+1)
		}
	}
	return out
}

func catalogOf(t *testing.T, factor int) *schema.Catalog {
	t.Helper()
	return catalogWith(t, "SimpleStrategy", map[string]string{"replication_factor": fmt.Sprint(factor)})
}

func catalogWith(t *testing.T, class string, replication map[string]string) *schema.Catalog {
	t.Helper()
	c := schema.Empty()
	for i, ch := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "ks", Class: class, Replication: replication},
		{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1}, Columns: []schema.ColumnDef{
			{Name: "k", Type: "int", Kind: schema.PartitionKey}, {Name: "c", Type: "int", Kind: schema.Clustering}, {Name: "v", Type: "text", Kind: schema.Regular, Position: -1},
		}},
	} {
		next, _, err := c.Apply(ch, uint64(i+1))
		if err != nil {
			t.Fatal(err)
		}
		c = next
	}
	return c
}

func newTestCluster(t *testing.T, n, factor int) *testCluster {
	t.Helper()
	return clusterOf(t, members(n), catalogOf(t, factor))
}

func clusterOf(t *testing.T, nodes []vnodes.Node, catalog *schema.Catalog) *testCluster {
	c := &testCluster{t: t}
	c.mu.dead, c.mu.sent = map[vnodes.HostID]bool{}, map[string]int{}
	c.table, _ = catalog.Table("ks", "t")
	view := view.New(3, vnodes.NewRing(3, nodes), catalog)
	for i := range nodes {
		c.addNode(i, view)
	}
	t.Cleanup(func() {
		synctest.Wait() // a spare that was being asked while the answer came has its call begun
		c.calls.Wait()
		for _, m := range c.nodes {
			m.txn.Close()
			m.batches.Close()
			m.replica.Close()
		}
	})
	return c
}

func (c *testCluster) addNode(i int, view *view.View) *testNode {
	m := &testNode{index: i, id: nodeID(i), dc: "dc1", c: c, view: view, store: &memStore{}, handlers: map[rpc.Verb]rpc.Handler{}, hints: map[vnodes.HostID][][]byte{}}
	if n, ok := view.Ring.Node(m.id); ok {
		m.dc = n.DC
	}
	var err error
	m.clock = clock.New(clock.Options{})
	m.replica = New(healthy(Options{Self: m.id, Store: m.store, Cluster: m, Clock: m.clock, Readers: 2, Admission: &m.admission, Incarnation: uint64(i + 1)}))
	m.replica.Register(m)
	m.traces = trace.New(netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprintf("10.0.0.%d", i+1)), 7000), time.Now, nil)
	m.batches, err = batchlog.Open(batchlog.Options{Store: &memSystem{held: map[string][]byte{}}, Clock: m.clock,
		Deliver: func(entry []byte, done func(error)) { m.coordinator.Redeliver(entry, done) }})
	if err != nil {
		c.t.Fatal(err)
	}
	m.batches.Register(m)
	batches := 0
	m.coordinator = coordinator.New(coordinator.Options{Self: m.id, DC: m.dc, Cluster: m, Transport: m, Local: m.replica, Hints: m, Clock: m.clock,
		BatchLog: m.batches, Admission: &m.admission, Traces: m.traces, Incarnation: uint64(i + 1),
		NewID: func() [16]byte { batches++; return [16]byte{byte(i), byte(batches >> 8), byte(batches)} }})
	m.hot = hot.New(m.coordinator)
	indexes := index.New(m.coordinator)
	m.txn = txn.New(m.coordinator, m.replica.Acceptor, indexes)
	m.txn.Register(m)
	m.coordinator.Serial, m.coordinator.Indexes, m.coordinator.Relief = m.txn, indexes, m.hot
	c.nodes = append(c.nodes, m)
	return m
}

// View, Alive, Peer and Await make a testNode the coordinator's Cluster.
func (m *testNode) View() *view.View {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return m.view
}

func (m *testNode) setView(v *view.View) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.view = v
}

func (m *testNode) Alive(id vnodes.HostID) bool {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return !m.c.mu.dead[id]
}

func (m *testNode) Unhealthy(id vnodes.HostID) bool {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return m.c.mu.unhealthy == id
}

func (m *testNode) Peer(n *vnodes.Node) rpc.Peer { return rpc.Peer{ID: n.ID, Addr: n.Address} }

// Await pulls the view from the peer at once.
func (m *testNode) Await(_ context.Context, from rpc.Peer, epoch uint64, done func(error)) {
	for _, o := range m.c.nodes {
		if o.id == from.ID && o.View().Epoch >= epoch {
			m.setView(o.View())
			done(nil)
			return
		}
	}
	done(errors.New("nobody knows that epoch"))
}

// Add keeps a hint.
func (m *testNode) Add(to vnodes.HostID, mutation []byte, done func(error)) {
	m.c.mu.Lock()
	m.hints[to] = append(m.hints[to], slices.Clone(mutation))
	m.c.mu.Unlock()
	done(nil)
}

func (m *testNode) hinted(to int) int {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return len(m.hints[nodeID(to)])
}

// Handle and Send make it a Transport.
func (m *testNode) Handle(v rpc.Verb, h rpc.Handler) { m.handlers[v] = h }

func (m *testNode) RoundTrip(id vnodes.HostID) time.Duration {
	if m.c.apart == 0 || m.c.nodes[id[15]-1].dc == m.dc {
		return 0
	}
	return m.c.apart
}

func (m *testNode) Broken(id vnodes.HostID) bool {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return m.c.mu.broken != nil && m.c.mu.broken(m.index, int(id[15]-1))
}

func (m *testNode) Send(call *rpc.Call) {
	c := m.c
	to := slices.IndexFunc(c.nodes, func(o *testNode) bool { return o.id == call.To.ID })
	verb := call.Verb
	if verb == rpc.VerbBundle { // it fares like the messages in it
		verb, _, _ = message.DecodeBundle(call.Body)
	}
	c.mu.Lock()
	c.mu.sent[fmt.Sprintf("%d>%d", call.Verb, to)]++
	lost := c.mu.drop != nil && c.mu.drop(m.index, to, int(verb))
	mute := c.mu.mute != nil && c.mu.mute(m.index, to, int(verb))
	copied := c.mu.copy != nil && c.mu.copy(m.index, to, int(verb))
	latency := time.Millisecond
	if c.mu.wait != nil {
		latency = c.mu.wait(to)
	}
	c.mu.Unlock()
	if call.Timeout < -time.Hour { // what is left of a deadline that isn't there
		c.t.Errorf("%s is sent without a deadline: a real network gives it up at once", call.Verb)
	}
	body := slices.Clone(call.Body)
	until := time.Now().Add(call.Timeout)
	c.calls.Add(1)
	go func() {
		defer c.calls.Done()
		if lost {
			time.Sleep(call.Timeout)
			call.Done(nil, rpc.ErrTimeout)
			return
		}
		oneWay := m.RoundTrip(call.To.ID) / 2
		time.Sleep(latency + oneWay)
		in := rpc.Inbound{From: rpc.Peer{ID: m.id}, Verb: call.Verb, Body: body, Deadline: until, Trace: call.Trace}
		if copied {
			again := in
			again.Body, again.Reply = slices.Clone(body), func([]byte, error) {}
			defer c.nodes[to].handlers[call.Verb](&again)
		}
		if in.Reply = c.replier(call, oneWay); mute {
			in.Reply = func([]byte, error) {}
			defer call.Done(nil, rpc.ErrUnreachable)
		}
		c.nodes[to].handlers[call.Verb](&in)
	}()
}

// replier ends a call after the delay of its response.
func (c *testCluster) replier(call *rpc.Call, delay time.Duration) func([]byte, error) {
	return func(body []byte, err error) {
		if body = slices.Clone(body); delay == 0 {
			call.Done(body, err)
			return
		}
		c.calls.Add(1)
		time.AfterFunc(delay, func() {
			defer c.calls.Done()
			call.Done(body, err)
		})
	}
}

func (c *testCluster) sent(v rpc.Verb, to int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sent[fmt.Sprintf("%d>%d", v, to)]
}

// callCount is like a sync.WaitGroup, except that a timer may start a call while the test waits.
type callCount struct {
	mu   sync.Mutex
	n    int
	none chan struct{} // closed when n falls to 0
}

func (c *callCount) Add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == 0 {
		c.none = make(chan struct{})
	}
	if c.n += n; c.n == 0 {
		close(c.none)
	}
}

func (c *callCount) Done() { c.Add(-1) }

func (c *callCount) Wait() {
	c.mu.Lock()
	none := c.none
	c.mu.Unlock()
	if none != nil {
		<-none
	}
}

// settle returns when nothing is under way any more.
func (c *testCluster) settle() {
	synctest.Wait()
	c.calls.Wait()
	synctest.Wait()
}

func (c *testCluster) kill(nodes ...int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, i := range nodes {
		c.mu.dead[nodeID(i)] = true
	}
}

func (c *testCluster) revive() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.mu.dead)
	c.mu.drop = nil
}

func (c *testCluster) lose(drop func(from, to, verb int) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.drop = drop
}

// mutation writes row (k, clustering) = value at a timestamp.
func mutation(k string, clustering byte, value string, timestamp int64) row.Mutation {
	var b row.Builder
	b.Add(row.Cell{Column: row.Marker, Timestamp: timestamp})
	b.Add(row.Cell{Column: 1, Timestamp: timestamp, Value: []byte(value)})
	key := []byte(k)
	return row.Mutation{Storage: testStorage, Token: vnodes.PartitionToken(key), Key: key,
		Rows: []row.Entry{{Clustering: []byte{0x40, clustering}, Fragment: b.Append(nil)}}}
}

// deletion deletes row (k, clustering) at a timestamp.
func deletion(k string, clustering byte, timestamp int64) row.Mutation {
	m := mutation(k, clustering, "", timestamp)
	var b row.Builder
	b.Delete(timestamp)
	m.Rows[0].Fragment = b.Append(nil)
	return m
}

func (m *testNode) write(level consistency.Level, mut row.Mutation) error {
	ch := make(chan error, 1)
	m.coordinator.Write(context.Background(), &coordinator.WriteRequest{
		Level: level, Kind: coordinator.WriteSimple, Writes: []coordinator.Write{{Table: m.c.table, Mutation: mut}},
	}, func(err error) { ch <- err })
	return <-ch
}

// read gives the live rows of a partition as "clustering=value".
func (m *testNode) read(level consistency.Level, k string) ([]string, error) {
	rows, _, err := m.page(level, storeapi.ReadSpec{Storage: testStorage, Key: []byte(k), Token: vnodes.PartitionToken([]byte(k)), Now: 1})
	return rows, err
}

func (m *testNode) page(level consistency.Level, spec storeapi.ReadSpec) ([]string, *row.Position, error) {
	type answer struct {
		page []byte
		err  error
	}
	ch := make(chan answer, 1)
	m.coordinator.Read(context.Background(), &coordinator.ReadRequest{Level: level, Table: m.c.table, Spec: spec},
		func(page []byte, err error) { ch <- answer{page, err} })
	a := <-ch
	if a.err != nil {
		return nil, nil, a.err
	}
	return rowsOf(m.c.t, a.page)
}

func rowsOf(t *testing.T, page []byte) (out []string, stop *row.Position, err error) {
	t.Helper()
	var r row.PageReader
	r.Reset(page)
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, nil, err
		}
		switch ev {
		case row.PageEnd:
			return out, r.Stop(), nil
		case row.PageRow:
			if cell, ok := r.Row.Find(1); ok && cell.LiveAt(1) {
				out = append(out, fmt.Sprintf("%s/%d=%s", r.Key, r.Clustering[1], cell.Value))
			}
		}
	}
}

// memStore is a naive store: sorted partitions of merged rows.
type memStore struct {
	syncs atomic.Int64

	mu         sync.Mutex
	partitions []*memPartition
	fail       error
	atHand     bool // ReadCached answers
	cached     int  // times that it did
	system     map[string][]byte
	applied    func() // called after each write; nil: nothing is
}

type memPartition struct {
	token vnodes.Token
	key   []byte
	rows  []row.Entry
}

func (s *memStore) Apply(ms []row.Mutation, done func(error)) {
	s.mu.Lock()
	err := s.fail
	for i := range ms {
		if err == nil {
			err = s.apply(&ms[i])
		}
	}
	s.mu.Unlock()
	if s.applied != nil {
		s.applied()
	}
	done(err)
}

// ApplyWith and what follows make it a store of rounds.
func (s *memStore) ApplyWith(ms []row.Mutation, pairs []storeapi.Pair, done func(error)) {
	s.Apply(ms, func(err error) {
		if err == nil {
			err = s.PutSystem(pairs...)
		}
		done(err)
	})
}

func (s *memStore) StartPutSystem(pairs []storeapi.Pair, done func(error)) {
	done(s.PutSystem(pairs...))
}

func (s *memStore) PutSystemUnsynced(pairs []storeapi.Pair) error { return s.PutSystem(pairs...) }

func (s *memStore) PutSystem(pairs ...storeapi.Pair) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		return s.fail
	}
	if s.system == nil {
		s.system = map[string][]byte{}
	}
	for _, p := range pairs {
		if s.system[p.Key] = slices.Clone(p.Value); p.Value == nil {
			delete(s.system, p.Key)
		}
	}
	return nil
}

func (s *memStore) ScanSystemFrom(prefix, after string, f func(string, []byte) bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(s.system)) {
		if strings.HasPrefix(key, prefix) && key > after && !f(key, s.system[key]) {
			break
		}
	}
	return nil
}

func (s *memStore) ScanSystemRange(start, end string, f func(string, []byte) bool) error {
	return s.ScanSystemFrom("", "", func(key string, value []byte) bool { return key < start || key < end && f(key, value) })
}

func (s *memStore) Sync() error { s.syncs.Add(1); return nil }

func (s *memStore) GetSystem(key string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.system[key], s.fail
}

func (s *memStore) apply(m *row.Mutation) error {
	at, ok := slices.BinarySearchFunc(s.partitions, m, func(p *memPartition, m *row.Mutation) int {
		if p.token != m.Token {
			return map[bool]int{true: -1, false: 1}[p.token < m.Token]
		}
		return bytes.Compare(p.key, m.Key)
	})
	if !ok {
		s.partitions = slices.Insert(s.partitions, at, &memPartition{token: m.Token, key: bytes.Clone(m.Key)})
	}
	p := s.partitions[at]
	for _, e := range m.Rows {
		i, ok := slices.BinarySearchFunc(p.rows, e, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
		if !ok {
			p.rows = slices.Insert(p.rows, i, row.Entry{Clustering: bytes.Clone(e.Clustering), Fragment: bytes.Clone(e.Fragment)})
			continue
		}
		merged, err := row.Merge(nil, p.rows[i].Fragment, e.Fragment)
		if err != nil {
			return err
		}
		p.rows[i].Fragment = merged
	}
	return nil
}

func (s *memStore) ReadCached(spec *storeapi.ReadSpec, buf []byte) ([]byte, bool) {
	if !s.atHand {
		return nil, false
	}
	page, err := s.Read(context.Background(), spec, buf)
	if err == nil {
		s.cached++
	}
	return page, err == nil
}

func (s *memStore) Read(_ context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		return nil, s.fail
	}
	var w row.PageWriter
	w.Reset(buf)
	rows := 0
	for _, p := range s.partitions {
		if !inSpec(spec, p) {
			continue
		}
		w.Partition(p.token, p.key, nil)
		live := 0
		for _, e := range p.rows {
			if spec.PartitionRows > 0 && live == spec.PartitionRows {
				break // without a stop, as storage does
			}
			w.Row(e.Clustering, e.Fragment)
			rows++
			if row.View(e.Fragment).LiveAt(spec.Now) {
				live++
			}
		}
		if spec.RowLimit > 0 && rows >= spec.RowLimit {
			return w.Finish(&row.Position{Token: p.token, Key: p.key, Done: true}), nil
		}
	}
	return w.Finish(nil), nil
}

func inSpec(spec *storeapi.ReadSpec, p *memPartition) bool {
	if spec.Key != nil {
		return bytes.Equal(spec.Key, p.key)
	}
	if a := spec.After; a != nil && (p.token < a.Token || p.token == a.Token && bytes.Compare(p.key, a.Key) <= 0) {
		return false
	}
	return spec.Range.Contains(p.token)
}

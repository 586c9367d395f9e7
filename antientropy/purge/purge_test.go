package purge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// cluster is two purgers with one log, over one table that always has something to purge. Whole nodes are node/harness/sim's.
type cluster struct {
	mu      sync.Mutex // of all, the members too
	state   *metalog.State
	members [2]*member
}

type member struct {
	rpc.Transport
	*cluster
	purger  *Purger
	handler rpc.Handler
	ledger  map[string][]byte

	undelivered, unequal error
	unreplayed           error
	untidy               bool
	compared             int
	swept                int64
	census               storeapi.Census
	counted              int
	expired              atomic.Bool
}

func locked[T any](c *cluster, f func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f()
}

func (c *cluster) State() *metalog.State { return locked(c, func() *metalog.State { return c.state }) }

// Propose takes entry and state through their bytes.
func (c *cluster) Propose(_ context.Context, e *metalog.Entry) (_ *metalog.State, target schema.Target, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != nil {
		e.ID[0] = byte(c.state.Epoch)
	}
	if e, err = metalog.DecodeEntry(e.Append(nil)); err != nil {
		return nil, target, err
	}
	next, _, refused := metalog.Apply(c.state, e)
	c.state, err = metalog.DecodeState(next.Append(nil))
	return c.state, target, errors.Join(refused, err)
}

func (m *member) Handle(_ rpc.Verb, h rpc.Handler) { m.handler = h }
func (m *member) Send(c *rpc.Call) {
	m.members[c.To.ID[0]-1].handler(&rpc.Inbound{Body: c.Body, Deadline: time.Now().Add(c.Timeout), Reply: c.Done})
}
func (m *member) PutSystem(pairs ...storeapi.Pair) error {
	next := map[string][]byte{} // a copy of the directory keeps the former one
	maps.Copy(next, m.ledger)
	for _, p := range pairs {
		next[p.Key] = p.Value
	}
	m.ledger = next
	return nil
}
func (m *member) GetSystem(key string) ([]byte, error)                     { return m.ledger[key], nil }
func (m *member) Alive(vnodes.HostID) bool                                 { return true }
func (m *member) Peer(n *vnodes.Node) rpc.Peer                             { return rpc.Peer{ID: n.ID} }
func (m *member) Drain(context.Context, rpc.Peer, uint64) error            { return nil }
func (m *member) Backdated(int64) map[row.StorageID]map[vnodes.Range]int64 { return nil }
func (m *member) Batched() ([]row.StorageID, error)                        { return nil, nil }
func (m *member) HintWindow() time.Duration                                { return time.Hour }
func (m *member) Tidy(context.Context, *metalog.State, *schema.Table, row.Spans[bool]) (bool, error) {
	return m.CleanedUp(0), nil
}
func (m *member) CleanedUp(uint64) bool { return locked(m.cluster, func() bool { return !m.untidy }) }
func (m *member) Hinted(*schema.Table, func(vnodes.HostID) bool) error {
	return locked(m.cluster, func() error { return m.undelivered })
}
func (m *member) Replayed(row.StorageID, row.Horizon) error { return m.unreplayed }
func (m *member) MarkHints() func() bool {
	return func() bool { return locked(m.cluster, func() bool { return m.undelivered == nil }) }
}
func (m *member) Delivered(context.Context, *schema.Table, metalog.Raise, func(vnodes.HostID) bool) error {
	return locked(m.cluster, func() error { return m.undelivered })
}
func (m *member) Agree(
	_ context.Context, _ row.StorageID, spans []vnodes.Range, _ ...vnodes.HostID,
) ([]vnodes.Range, error) {
	for i := range spans {
		if err := locked(m.cluster, func() error { m.compared++; return m.unequal }); err != nil {
			return spans[:i], err
		}
	}
	return spans, nil
}
func (m *member) Sweep(_ context.Context, _ row.StorageID, p row.Purge, _ int64) (storeapi.Census, error) {
	return locked(m.cluster, func() storeapi.Census { m.swept, m.counted = p.Horizon, m.counted+1; return m.census }), nil
}

func start(t *testing.T) *cluster {
	return startWith(t, func() int64 { return time.Now().UnixMicro() })
}

func startWith(t *testing.T, now func() int64) *cluster {
	c, found := &cluster{}, &metalog.Founding{}
	for i := range c.members {
		found.Nodes = append(found.Nodes, vnodes.Node{ID: vnodes.HostID{byte(i + 1)}, Address: fmt.Sprint(i), DC: "d", Rack: "r", Weight: 1, Tokens: []vnodes.Token{vnodes.Token(i)}})
	}
	keyspace := schema.Change{Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "2"}}
	table := schema.Change{Op: schema.CreateTable, Keyspace: "k", Name: "t", ID: [16]byte{1}, Columns: []schema.ColumnDef{{Name: "k", Type: "int"}}}
	for _, e := range []metalog.Entry{{Kind: metalog.EntryFound, Found: found}, {Kind: metalog.EntrySchema, Change: keyspace.Append(nil)}, {Kind: metalog.EntrySchema, Change: table.Append(nil)}} {
		if _, _, err := c.Propose(t.Context(), &e); err != nil {
			t.Fatal(err)
		}
	}
	for i := range c.members {
		m := &member{cluster: c, swept: row.NoDeletion}
		p, err := New(Options{Self: found.Nodes[i].ID, Node: m, Log: c, System: m, Transport: m, Now: now, Interval: time.Hour, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		p.MuchExpired = func(row.StorageID, int64) bool { return m.expired.Swap(false) }
		c.members[i], m.purger = m, p
		go p.Run(t.Context())
	}
	return c
}

// after makes a change, lets virtual time pass, and wants so many stages of the first round to be through.
func (c *cluster) after(t *testing.T, hours time.Duration, stages int, change func()) {
	t.Helper()
	locked(c, func() bool { change(); return true })
	<-time.After(hours * time.Hour)
	synctest.Wait()
	h := c.State().Horizons.Of(1)
	for i, reached := range []int64{h.Closed, h.Sealed, h.Agreed} {
		if (reached != row.NoDeletion) != (i < stages) || c.members[0].swept != h.Agreed {
			t.Fatalf("%+v, swept %d; want %d stages", h, c.members[0].swept, stages)
		}
	}
}

func TestEachStageWaitsForEachMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, not := start(t), errors.New("not yet")
		first, second := c.members[0], c.members[1]
		c.after(t, 239, 0, func() { second.undelivered, second.unequal = not, not }) // the grace is ten days
		c.after(t, 5, 1, func() {})
		c.after(t, 5, 2, func() { second.undelivered = nil })
		c.after(t, 5, 2, func() { second.unequal, second.untidy = nil, true })
		once, copied := first.compared, &member{ledger: second.ledger}
		c.after(t, 5, 3, func() { second.untidy, second.purger.Life = false, 7 })
		if once == 0 || first.compared != 2*once {
			t.Errorf("%d comparisons, and %d after an owner's restart", once, first.compared)
		}
		if now, old := Outdated(second, second.purger.Self, c.state), Outdated(copied, second.purger.Self, c.state); now != nil || !errors.Is(old, ErrOutdated) {
			t.Errorf("the directory: %v; its copy: %v", now, old)
		}
	})
}

func TestNothingIsPurgedDuringARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		comment := func(text string) {
			alter := schema.Change{Op: schema.AlterTable, Keyspace: "k", Name: "t", Options: map[string]string{"comment": text}}
			if _, _, err := c.Propose(t.Context(), &metalog.Entry{Kind: metalog.EntrySchema, Change: alter.Append(nil)}); err != nil {
				t.Fatal(err)
			}
		}
		comment(schema.RestoringComment + "k.t" + schema.MergingComment)
		c.after(t, 260, 0, func() {})
		comment("")
		c.after(t, 10, 3, func() {})
	})
}

func TestRaisesOfAnotherRingOrHorizonAreVoid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		for i, ring := range []uint64{2, 1, 1} {
			_, _, err := c.Propose(t.Context(), &metalog.Entry{Kind: metalog.EntryHorizons, Ring: ring, Raises: []metalog.Raise{{Table: 1, From: row.NoHorizon, To: 5}}})
			if (err == nil) != (i == 1) {
				t.Errorf("entry %d: %v", i, err)
			}
		}
	})
}

func TestBytesOfTheLedger(t *testing.T) {
	const want = "019194ce00000001d30000000000000002d300000000000000039193d30000000000000004d30000000000000005d30000000000000006"
	if got := fmt.Sprintf("%x", encode(ledgerVersion, []*account{{1, 2, 3, []mark{{From: 4, Until: 5, Oldest: 6}}, 7}})); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func (*member) OnDisk(row.StorageID) (taken, unflushed, free uint64) { return 0, 0, 0 }

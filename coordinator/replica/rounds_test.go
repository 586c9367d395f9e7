package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// addOne sets row 1 of a partition to one more than it has, and gives what it wrote.
func (m *testNode) addOne(ctx context.Context, k string) (wrote int, err error) {
	token := vnodes.PartitionToken([]byte(k))
	err = m.txn.Conditional(ctx, &txn.ConditionalRequest{
		Serial: consistency.Serial, Level: consistency.Quorum, Table: m.c.table,
		Spec: storeapi.ReadSpec{Storage: testStorage, Token: token, Key: []byte(k), Now: 1},
		Decide: func(page []byte, stamp int64) (*row.Mutation, error) {
			now, err := valueOf(m.c.t, page)
			if err != nil {
				return nil, err
			}
			wrote = now + 1
			out := mutation(k, 1, strconv.Itoa(wrote), stamp)
			return &out, nil
		},
	})
	return wrote, err
}

func valueOf(t *testing.T, page []byte) (n int, err error) {
	rows, _, err := rowsOf(t, page)
	if err == nil && len(rows) > 0 {
		_, value, _ := strings.Cut(rows[0], "=")
		n, err = strconv.Atoi(value)
	}
	return n, err
}

// Increments by conditional writes, through every node, while messages get lost and nodes are taken for dead: no two that were acknowledged wrote the same number, a later
// one wrote a higher one than any that was acknowledged before it began, and a serial read sees the last.
func TestConditionalWritesInOneLine(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, 4, 3, func(t *testing.T, c *testCluster) { lineUp(t, c, seed, 0) })
		})
	}
}

// lineUp has all nodes increment one number, with a pause of up to rest before each.
func lineUp(t *testing.T, c *testCluster, seed uint64, rest time.Duration) {
	r := rand.New(rand.NewPCG(seed, 1))
	var mu sync.Mutex
	rates := []float64{0, 0.05, 0.2, 0.4}
	rate := rates[seed%4]
	c.lose(func(_, _, verb int) bool {
		mu.Lock()
		defer mu.Unlock()
		return rate > 0 && r.Float64() < rate
	})
	type done struct{ begun, ended, wrote int }
	var log []done
	clock, unknown := 0, 0
	var all sync.WaitGroup
	for s := range 5 {
		all.Go(func() {
			for i := range 12 {
				mu.Lock()
				pause := time.Duration(r.Int64N(int64(rest) + 1))
				mu.Unlock()
				time.Sleep(pause)
				mu.Lock()
				clock++
				begun := clock
				mu.Unlock()
				wrote, err := c.nodes[(s+i)%4].addOne(context.Background(), "k")
				mu.Lock()
				clock++
				switch {
				case err == nil:
					log = append(log, done{begun, clock, wrote})
				case errors.As(err, new(*coordinator.Timeout)):
					unknown++
				default:
					t.Errorf("%v", err)
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	c.lose(nil)
	highest := 0
	for i, a := range log {
		highest = max(highest, a.wrote)
		for _, b := range log[i+1:] {
			if a.wrote == b.wrote || a.ended < b.begun && a.wrote > b.wrote || b.ended < a.begun && b.wrote > a.wrote {
				t.Fatalf("seed %d: %+v and %+v", seed, a, b)
			}
		}
	}
	rows, err := c.nodes[1].read(consistency.Serial, "k")
	if err != nil || len(rows) != 1 {
		t.Fatalf("serial read: %v, %v", rows, err)
	}
	var last int
	if _, err := fmt.Sscanf(rows[0], "k/1=%d", &last); err != nil || last < highest || last > len(log)+unknown || len(log) == 0 {
		t.Errorf("seed %d: %s after %d acknowledged and %d unknown ones, the highest of which wrote %d", seed, rows[0], len(log), unknown, highest)
	}
	if rate == 0 && unknown > 0 {
		t.Errorf("seed %d: nothing was lost, and of %d writes nobody can tell what became", seed, unknown)
	}
	t.Logf("%d acknowledged, %d unknown, %s", len(log), unknown, rows[0])
}

// Who proposed and died leaves a round that a serial read finishes; a plain one doesn't look.
func TestASerialReadFinishesWhatWasLeft(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		c.lose(func(_, _, verb int) bool { return verb == int(rpc.VerbPaxosCommit) })
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if _, err := c.nodes[0].addOne(ctx, "k"); !errors.As(err, new(*coordinator.Timeout)) {
			t.Fatalf("no commit came through, and: %v", err)
		}
		c.settle()
		c.revive()
		if rows, err := c.nodes[1].read(consistency.Serial, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
			t.Errorf("serial read: %v, %v", rows, err)
		}
		if rows, err := c.nodes[2].read(consistency.Quorum, "k"); err != nil || !slices.Equal(rows, []string{"k/1=1"}) {
			t.Errorf("read after it: %v, %v", rows, err)
		}
	})
}

// A conditional write wins over what it read, though that came with a timestamp far ahead.
func TestAConditionalWriteIsStampedAboveWhatItRead(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		ahead := time.Now().Add(time.Hour).UnixMicro()
		if err := c.nodes[0].write(consistency.All, mutation("k", 1, "41", ahead)); err != nil {
			t.Fatal(err)
		}
		for want := 42; want < 44; want++ {
			if wrote, err := c.nodes[want%3].addOne(context.Background(), "k"); err != nil || wrote != want {
				t.Errorf("wrote %d, %v; want %d", wrote, err, want)
			}
		}
		if rows, err := c.nodes[2].read(consistency.All, "k"); err != nil || !slices.Equal(rows, []string{"k/1=43"}) {
			t.Errorf("%v, %v", rows, err)
		}
	})
}

// A round asks no more replicas than its level needs, and the others at once where one is silent.
func TestARoundAsksAQuorum(t *testing.T) {
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		const writes = 20
		add := func() {
			t.Helper()
			for range writes {
				begun := time.Now()
				if _, err := c.nodes[0].addOne(context.Background(), "k"); err != nil || time.Since(begun) > 100*time.Millisecond {
					t.Fatalf("after %s: %v", time.Since(begun), err)
				}
				c.settle()
			}
		}
		add()
		for _, verb := range []rpc.Verb{rpc.VerbPaxosPrepare, rpc.VerbPaxosAccept} {
			if n := c.sent(verb, 1) + c.sent(verb, 2); n < writes || n > writes*3/2 {
				t.Errorf("%d messages of %s for %d writes, beside those to oneself", n, verb, writes)
			}
		}
		for silent := 1; silent < 3; silent++ {
			c.lose(func(_, to, _ int) bool { return to == silent })
			add()
			c.revive()
		}
	})
}

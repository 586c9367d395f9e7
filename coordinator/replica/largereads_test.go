package replica

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// largeRows is a store in which each read of the partition "large" takes a second.
type largeRows struct {
	*memStore
	running, reads atomic.Int32
}

func (s *largeRows) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if string(spec.Key) == "large" {
		s.reads.Add(1)
		s.running.Add(1)
		time.Sleep(time.Second)
		s.running.Add(-1)
	}
	return s.memStore.Read(ctx, spec, buf)
}

func (s *largeRows) ReadCached(*storeapi.ReadSpec, []byte) ([]byte, bool) { return nil, false }

// withLargeRows gives a node 16 readers, and memory for two reads of the partition "large".
func withLargeRows(m *testNode) *largeRows {
	s := &largeRows{memStore: m.store}
	o := m.replica.Options
	o.Readers, o.LargeReadBytes = 16, 2*rowCopies*limits.Mutation
	o.LargestRow = func(spec *storeapi.ReadSpec) int {
		if string(spec.Key) == "large" {
			return limits.Mutation
		}
		return 0
	}
	m.replica.Store, m.replica.readers = s, newReaders(m.replica.run, &o)
	return s
}

func TestLargeReadsWaitForMemory(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		level consistency.Level
	}{"local": {1, consistency.One}, "remote": {2, consistency.All}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, c.nodes, c.nodes, func(t *testing.T, cluster *testCluster) {
				asked, store := cluster.nodes[0], withLargeRows(cluster.nodes[c.nodes-1])
				var all sync.WaitGroup
				var answered atomic.Int32
				for range 64 {
					all.Go(func() {
						if _, err := asked.read(c.level, "large"); err == nil {
							answered.Add(1)
						} else if _, ok := errors.AsType[*coordinator.Timeout](err); !ok {
							t.Error(err)
						}
					})
				}
				time.Sleep(1500 * time.Millisecond)
				if n := store.running.Load(); n != 2 {
					t.Errorf("%d large reads run, want 2", n)
				}
				begun := time.Now()
				if _, err := asked.read(c.level, "small"); err != nil || time.Since(begun) > 100*time.Millisecond {
					t.Errorf("a small read took %v: %v", time.Since(begun), err)
				}
				all.Wait()
				time.Sleep(time.Minute)
				// Two reads a second fit into the timeout of 5 s. The rest have expired, and must not be read.
				if answered.Load() < 8 || store.reads.Load() > 12 {
					t.Errorf("%d reads ran and %d were answered", store.reads.Load(), answered.Load())
				}
				if _, err := asked.read(c.level, "large"); err != nil {
					t.Errorf("afterwards: %v", err)
				}
			})
		})
	}
}

func TestPagesThatWaitForOtherReplicasAreCharged(t *testing.T) {
	bubble(t, 2, 2, func(t *testing.T, c *testCluster) {
		const size = 3 << 20
		asked, pool := c.nodes[0], &budget.Pool{Request: 2 * size, Total: 5 * size / 2}
		asked.coordinator.Memory = pool
		asked.coordinator.Random = func(n int) int { return n - 1 } // a read that explores gets its page last, and holds none
		if err := asked.write(consistency.All, mutation("k", 1, strings.Repeat("x", size), 10)); err != nil {
			t.Fatal(err)
		}
		c.mu.Lock()
		c.mu.wait = func(int) time.Duration { return time.Second }
		c.mu.Unlock()
		failures := make(chan error, 8)
		for range cap(failures) {
			go func() {
				_, err := asked.read(consistency.All, "k")
				failures <- err
			}()
			synctest.Wait()
		}
		answered := 0
		for range cap(failures) {
			if err := <-failures; err == nil {
				answered++
			} else if _, ok := errors.AsType[*coordinator.Overloaded](err); !ok {
				t.Error(err)
			}
		}
		if answered != 2 || pool.Used() != 0 {
			t.Errorf("%d reads were answered, want 2; %d bytes are still charged", answered, pool.Used())
		}
	})
}

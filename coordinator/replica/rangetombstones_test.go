package replica

import (
	"encoding/binary"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// mailbox is one partition on two replicas with real stores, so a quorum is both of them.
type mailbox struct {
	*testCluster
	engines   []*storage.Engine
	pageBytes int
}

func withMailbox(t *testing.T, test func(b *mailbox)) {
	bubble(t, 2, 2, func(_ *testing.T, c *testCluster) {
		b := &mailbox{testCluster: c, engines: c.keepOnDisk()}
		defer func() {
			c.settle()
			for _, e := range b.engines {
				b.check(e.Close())
			}
		}()
		// These tests count what reads examine. An index's sweeper would add its own reads, and shape the header cache.
		for _, e := range b.engines {
			b.check(e.SetTables(map[row.StorageID]core.TableKind{testStorage: core.OnDisk}, 2))
		}
		test(b)
	})
}

func (b *mailbox) check(err error) {
	if b.t.Helper(); err != nil {
		b.t.Fatal(err)
	}
}

func mailKey(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }

func mail(n int) row.Mutation {
	m := mutation("box", 0, "v", 1)
	m.Rows[0].Clustering = mailKey(n)
	return m
}

func deletedMail(from, to int, timestamp int64) row.Mutation {
	m, h := mail(0), row.EmptyHeader
	h.Ranges = []row.RangeDeletion{{Start: mailKey(from), End: mailKey(to), Timestamp: timestamp}}
	m.Header, m.Rows = h.Append(nil), nil
	return m
}

func oneMail(n int) storeapi.ReadSpec {
	return storeapi.ReadSpec{Slices: coordinator.RowSlices([][]byte{mailKey(n)})}
}

func (b *mailbox) store(engines []*storage.Engine, ms ...row.Mutation) {
	done := make(chan error, 1)
	for _, e := range engines {
		e.Apply(ms, func(err error) { done <- err })
		b.check(<-done)
	}
}

// want reads the partition as a SELECT does, and checks the keys of its rows.
func (b *mailbox) want(level consistency.Level, spec storeapi.ReadSpec, want ...int) {
	b.t.Helper()
	spec.Storage, spec.Token, spec.Key, spec.Now = testStorage, mail(0).Token, mail(0).Key, 1
	if level == consistency.One { // so that the same replica always answers
		b.kill(1)
		defer b.revive()
	}
	var got []int
	for more := true; more; more = spec.After != nil && len(got) == 0 {
		request := &coordinator.ReadRequest{Level: level, Table: b.table, Spec: spec, LiveOnly: true}
		page, err := coordinator.ReadAndWait(b.t.Context(), b.nodes[0].coordinator.Read, request)
		b.check(err)
		ms, stop, err := row.PageMutations(testStorage, page)
		b.check(err)
		for i := 0; len(ms) > 0 && i < len(ms[0].Rows); i++ {
			got = append(got, int(binary.BigEndian.Uint32(ms[0].Rows[i].Clustering)))
		}
		spec.After, b.pageBytes = stop, b.pageBytes+len(page)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		b.t.Fatalf("read %v, want %v", got, want)
	}
}

// sumOfMetrics adds up some metrics of a store.
func sumOfMetrics(r *metrics.Registry, names ...string) (sum float64) {
	w := httptest.NewRecorder()
	r.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, name := range names {
		_, rest, _ := strings.Cut(w.Body.String(), "\nnodedb_storage_"+name+" ")
		value, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
		if err != nil {
			panic(err)
		}
		sum += value
	}
	return sum
}

// examined returns the entries and the bytes that reads have examined on all replicas, with those of their answers.
func (b *mailbox) examined() (entries, bytes float64) {
	for _, m := range b.nodes {
		entries += sumOfMetrics(m.metrics, "entries_total", "iterator_steps_total", "range_tombstones_total")
		bytes += sumOfMetrics(m.metrics, "header_bytes_total")
	}
	return entries, bytes + float64(b.pageBytes)
}

// costs writes n range deletions, half of them on each side of a live row, and returns what warm reads then examine.
func (b *mailbox) costs(n int) map[string]float64 {
	const live, gap, reads = 1 << 30, 1 << 20, 32
	deleted := 0
	nextPair := func() []row.Mutation { // they approach the live row
		deleted++
		distance := gap + n - 2*deleted
		return []row.Mutation{deletedMail(live-distance, live-distance+1, 2), deletedMail(live+distance, live+distance+1, 2)}
	}
	for batch := []row.Mutation{mail(live)}; 2*deleted < n; {
		if batch = append(batch, nextPair()...); len(batch) >= 1000 {
			b.store(b.engines, batch...)
			batch = nil
		}
	}
	for _, e := range b.engines {
		b.check(e.Flush(b.t.Context()))
	}
	slice := []storeapi.Slice{{Start: mailKey(live - gap - n/2), End: mailKey(live + gap + n/2)}}
	specs := []storeapi.ReadSpec{oneMail(live), {Slices: slice}, {RowLimit: 1}, {RowLimit: 1, Reverse: true}}
	costs := map[string]float64{}
	for replicas, arrivals := range []string{"no deletions", "deletions on one replica", "deletions on both"} {
		for i, kind := range []string{"point", "slice", "head", "reverse head"} {
			for _, level := range []consistency.Level{consistency.One, consistency.Quorum} {
				if replicas == 1 && kind == "slice" {
					continue // replicas that differ in the middle of a slice exchange the rest of its tombstones
				}
				for range 3 {
					b.want(consistency.Quorum, specs[1], live)
				}
				entries, bytes := b.examined()
				for range reads {
					pair := nextPair()
					b.store(b.engines[:replicas], pair...)
					if b.want(level, specs[i], live); replicas == 1 {
						b.store(b.engines[1:], pair...)
					}
				}
				entriesAfter, bytesAfter := b.examined()
				name := fmt.Sprintf("%s at %v, %s", kind, level, arrivals)
				costs[name+": entries"], costs[name+": bytes"] = (entriesAfter-entries)/reads, (bytesAfter-bytes)/reads
			}
		}
	}
	return costs
}

func TestReadsCostTheSameAfterManyRangeDeletions(t *testing.T) {
	testscale.RequireCIOrRace(t)
	var few, many map[string]float64
	n := testscale.Count(20, 50, 1000) * 1000
	withMailbox(t, func(b *mailbox) { few = b.costs(1000) })
	withMailbox(t, func(b *mailbox) { many = b.costs(n) })
	for name, cost := range many {
		report := t.Logf
		if cost > 2*few[name] {
			report = t.Errorf
		}
		report("%s: %.0f after 1000, %.0f after %d", name, few[name], cost, n)
	}
}

// headCost consumes n rows of a queue by range deletions, and returns the entries that a read of its head then
// examines while the consumer goes on. A cumulative deletion covers all earlier rows again, as `WHERE c <= ?` does.
func (b *mailbox) headCost(n int, reverse, cumulative bool) float64 {
	const warmUp, reads = 16, 128
	key := func(i int) int {
		if reverse {
			return 1<<30 - 2*i
		}
		return 2 * i
	}
	var batch []row.Mutation
	var before float64
	for i := range n + warmUp + reads {
		first := key(i)
		if cumulative {
			first = key(0)
		}
		batch = append(batch, mail(key(i+1)), deletedMail(min(first, key(i)), max(first, key(i))+1, int64(2+i)))
		if i >= n || len(batch) == 200 {
			b.store(b.engines, batch...)
			b.settle()
			batch = nil
		}
		if i == n+warmUp {
			before, _ = b.examined()
		}
		if i >= n {
			b.want(consistency.Quorum, storeapi.ReadSpec{RowLimit: 1, Reverse: reverse}, key(i+1))
		}
	}
	after, _ := b.examined()
	return (after - before) / reads
}

func TestHeadOfAQueueConsumedByRangeDeletions(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for i := range 4 {
		reverse, cumulative, n := i&1 != 0, i&2 != 0, testscale.Count(10_000, 10_000, 1_000_000)
		var few, many float64
		withMailbox(t, func(b *mailbox) { few = b.headCost(1000, reverse, cumulative) })
		withMailbox(t, func(b *mailbox) { many = b.headCost(n, reverse, cumulative) })
		t.Logf("reverse %v, cumulative %v: %.0f entries after 1000, %.0f after %d", reverse, cumulative, few, many, n)
		if many > 2*few {
			t.Fail()
		}
	}
}

// One replica has a range tombstone among many, and no row under it. A read must repair the other replica all the same,
// or a third replica's row could come back.
func TestReadRepairOfOmittedRangeTombstones(t *testing.T) {
	withMailbox(t, func(b *mailbox) {
		for i := range 300 {
			b.store(b.engines, deletedMail(10*i, 10*i+1, 2))
		}
		b.store(b.engines, mail(5000), mail(2005))
		b.store(b.engines[1:], deletedMail(2003, 2008, 2))
		b.want(consistency.Quorum, oneMail(2005))
		b.store(b.engines[1:], deletedMail(13, 18, 2))
		b.want(consistency.Quorum, storeapi.ReadSpec{RowLimit: 1}, 5000)
		b.store(b.engines[:1], mail(15), mail(2007))
		b.want(consistency.One, storeapi.ReadSpec{}, 5000)
	})
}

func TestPagesOmitRangeTombstonesOfOtherRows(t *testing.T) {
	withMailbox(t, func(b *mailbox) {
		b.store(b.engines, deletedMail(1, 2, 2))
		b.want(consistency.Quorum, oneMail(5))
		if b.pageBytes > len(deletedMail(1, 2, 2).Header) {
			b.t.Errorf("the page has %d bytes", b.pageBytes)
		}
	})
}

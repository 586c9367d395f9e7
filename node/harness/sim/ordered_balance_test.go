package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// highestToMean returns the largest of some loads, as a multiple of their mean.
func highestToMean(loads []float64) float64 {
	highest, total := 0.0, 0.0
	for _, load := range loads {
		highest, total = max(highest, load), total+load
	}
	return highest * float64(len(loads)) / total
}

// All keys have one long prefix. Rows crowd at the low keys, and reads around another place. No request may fail while
// the cluster spreads both.
func TestSkewedTableIsBalanced(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	const nodes, rows, readsPerSecond = 12, 4000, 220
	tellTopology(t, strings.TrimSpace(strings.Repeat("dc1 ", nodes)), 0, "'dc1': 3", func(s topologyStory) {
		for i := 1; i <= nodes; i++ {
			s.start(i, func(c *config.Config) { c.SpanSize, c.SpanBalanceInterval = 4<<20, config.Duration(15*time.Second) })
		}
		s.play("CREATE TABLE check.o (k text PRIMARY KEY, v blob) WITH ordered = true")
		bytes, value := rand.NewChaCha8([32]byte{}), make([]byte, 4<<10)
		random := rand.New(bytes)
		keyAt := func(x float64) string {
			return fmt.Sprintf("https://example.org/users/%020d", uint64(math.Pow(x, 6)*1e18))
		}
		for i := range rows {
			_, _ = bytes.Read(value) // it never fails
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.o (k, v) VALUES ('%s', 0x%x)", keyAt(float64(i+100)/rows), value))
		}
		table, _ := s.node(1).MetadataState().Catalog.Table("check", "o")
		requests, clients := make([]float64, nodes), s.clients()
		for round := range 8 {
			clear(requests)
			for i := 1; i <= nodes; i++ {
				s.mustPost(i, "/v1/flush")
			}
			var reading sync.WaitGroup
			for i := range 20 * readsPerSecond {
				k := keyAt(float64(int(rows*0.7+random.NormFloat64()*rows/20)) / rows)
				statement := &history.Statement{Level: consistency.Quorum, CQL: fmt.Sprintf("SELECT k FROM check.o WHERE k = '%s'", k)}
				reading.Go(func() {
					if r := clients[i%nodes].Run(s.t.Context(), statement); r.Err != nil || len(r.Rows) != 1 {
						s.t.Errorf("%s: %v, %v", statement.CQL, r.Rows, r.Err)
					}
				})
				key, _ := table.PartitionKeyOf([][]byte{[]byte(k)}) // it is text
				for _, replica := range s.replicasOf("o", table.Token(key), key) {
					requests[replica-1]++
				}
				time.Sleep(time.Second / readsPerSecond)
			}
			reading.Wait()
			t.Logf("round %d: %d spans, %.2f times the mean of requests", round, len(s.spansOf("o")), highestToMean(requests))
		}
		s.await(quietBound, "quiet", s.unquiet)
		time.Sleep(5 * time.Second) // former replicas clean up
		held := make([]float64, nodes)
		for i := range held {
			sum, err := s.node(i+1).Checksum(s.t.Context(), "check", "o")
			s.ok(err)
			held[i] = float64(sum.Rows)
		}
		t.Logf("%d spans: %.2f times the mean of bytes, and %.2f of requests", len(s.spansOf("o")), highestToMean(held), highestToMean(requests))
		if highestToMean(held) > 1.25 || highestToMean(requests) > 1.25 {
			t.Errorf("the nodes hold %v rows, and were replicas for %v reads", held, requests)
		}
	})
}

// Two machines of one rack are down at all times, at first with a replica of the table's only span.
func TestSpansAreBalancedWithTwoNodesDown(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const nodes, rows = 8, 150
	tellTopology(t, "e/a e/a e/b e/b e/c e/c e/c e/c", 0, "'e': 3", func(s topologyStory) {
		const interval = config.Duration(3 * time.Second)
		settings := func(c *config.Config) {
			c.SpanSize, c.SpanBalanceInterval = 1<<20, interval
			c.Purge, c.PurgeInterval, c.MaxHintWindow = "on", interval, interval
		}
		for i, m := range s.machines {
			m.crash(disk.Cut{Keep: 100})
			s.settings[i+1] = settings
		}
		s.allOn()
		s.play(`CREATE TABLE check.o (k int PRIMARY KEY, v blob) WITH ordered = true AND gc_grace_seconds = 0`)
		time.Sleep(aMove) // the metadata voters spread over the racks, and all members get their clearance
		first := slices.Max(s.replicasOf("o", 0, nil))
		turn := func(i int) int { return 5 + (first-5+i)%4 }
		s.kill(turn(0))
		s.kill(turn(1))
		random, value := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10)
		for k := range rows {
			_, _ = random.Read(value) // it never fails
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.o (k, v) VALUES (%d, 0x%x)", k, value))
		}
		deleted := time.Now().Add(-time.Second).UnixMicro()
		s.must(consistency.Quorum, "DELETE FROM check.o WHERE k = 0")
		await := func(what string, met func(*metalog.State, *schema.Table) bool) {
			if !s.await(moveBound, what, func() string {
				st := s.metadata(1)
				if o, _ := st.Catalog.Table("check", "o"); st.Moving() || !met(st, o) {
					return fmt.Sprint(o.Ordered.Spans, st.Absences, st.Horizons.Spans(o.Storage))
				}
				return ""
			}) {
				s.t.FailNow()
			}
		}
		for i := 1; i <= nodes/2; i++ {
			s.mustPost(i, "/v1/flush")
		}
		await("split", func(_ *metalog.State, o *schema.Table) bool { return len(o.Ordered.Spans) > 2 })
		held := map[int]int{}
		for k := range int32(rows) {
			at := s.behind("o", types.AppendInt32(nil, k))
			for _, i := range s.replicasOf("o", at.Token, []byte(at.Key)) {
				held[i]++
			}
		}
		if held[turn(0)] == rows || held[turn(1)] > 0 {
			t.Errorf("with %d and %d down, the machines are replicas of %v rows", turn(0), turn(1), held)
		}
		for i := range 4 {
			s.kill(turn(i + 2))
			s.start(turn(i), settings)
			time.Sleep(aMove)
			s.wantOn(1, consistency.Quorum, "SELECT count(*) FROM check.o", fmt.Sprint(rows-1))
		}
		await("purged", func(st *metalog.State, o *schema.Table) bool {
			return row.ValueAt(st.Horizons.Spans(o.Storage), s.behind("o", types.AppendInt32(nil, 0)).Token).Agreed >= deleted
		})
		before := len(s.spansOf("o"))
		s.play("TRUNCATE check.o")
		await("merged", func(_ *metalog.State, o *schema.Table) bool { return len(o.Ordered.Spans) <= before/2 })
		t.Log(held, before, "spans")
	})
}

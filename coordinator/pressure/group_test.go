package pressure

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var groups [][]int
		var ends []func()
		lines := Grouper[string, int]{Depart: func(group []int, ended func()) {
			groups, ends = append(groups, group), append(ends, ended)
		}}
		want := func(when, text string) {
			t.Helper()
			if got := fmt.Sprint(groups); got != text {
				t.Fatalf("%s: the groups are %s, want %s", when, got, text)
			}
		}
		lines.Join("a", 1)
		lines.Join("a", 2)
		lines.Join("b", 3)
		lines.Join("a", 4)
		want("while the first trips are under way", "[[1] [3]]")
		ends[0]()
		ends[1]()
		want("after their end", "[[1] [3] [2 4]]")

		lines.Join("a", 5)
		time.Sleep(MaxWait)
		synctest.Wait()
		want("behind a slow trip", "[[1] [3] [2 4] [5]]")
		lines.Join("a", 6)
		ends[2]()
		want("after the end of a trip that was overtaken", "[[1] [3] [2 4] [5]]")

		for range MaxGroup - 1 {
			lines.Join("a", 7)
		}
		if len(groups) != 5 || len(groups[4]) != MaxGroup {
			t.Fatalf("a full group has not departed: %v", groups)
		}
		ends[4]()
		ends[3]()
		if len(lines.queues) != 0 {
			t.Errorf("%d lines are left", len(lines.queues))
		}
	})
}

func TestGrowingPartitionsAreRecognized(t *testing.T) {
	const writes = 1000
	for _, c := range []struct {
		name   string
		row    func(i uint32) uint32
		expiry int64
		grows  bool
	}{
		{"ascending", func(i uint32) uint32 { return i }, row.NoExpiry, true},
		{"descending", func(i uint32) uint32 { return writes - i }, row.NoExpiry, true},
		{"with a TTL", func(i uint32) uint32 { return i }, 1 << 32, false},
		{"the same rows in turn", func(i uint32) uint32 { return i % 200 }, row.NoExpiry, false},
		{"random rows", func(uint32) uint32 { return rand.Uint32() }, row.NoExpiry, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var b row.Builder
			b.Add(row.Cell{Column: 1, Kind: row.Live, Timestamp: 1, Expiry: c.expiry, Value: []byte{1}})
			var recent Recent
			for i := range uint32(writes) {
				entry := row.Entry{Clustering: binary.BigEndian.AppendUint32(nil, c.row(i)), Fragment: b.Append(nil)}
				recent.NoteWrites([]*row.Mutation{{Storage: 1, Key: []byte("k"), Rows: []row.Entry{entry}}})
			}
			time.Sleep(RecentPeriod)
			if got := recent.Top(1)[0].Requests; got.Grows() != c.grows {
				t.Errorf("%s: %+v", c.name, got)
			}
			time.Sleep(RecentPeriod)
			if got := recent.Top(1); len(got) > 0 {
				t.Errorf("%s: still remembered: %v", c.name, got)
			}
		})
	}
}

// BenchmarkCrowds measures what a request for a partition that is not hot pays: it is counted in, and out.
func BenchmarkCrowds(b *testing.B) {
	var counts InFlight
	b.RunParallel(func(pb *testing.PB) {
		key := make([]byte, 16)
		for i := rand.Uint64(); pb.Next(); i++ {
			binary.BigEndian.PutUint64(key, i)
			counts.Of(1, key).Add(1)
			counts.Of(1, key).Add(-1)
		}
	})
}

package purge

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// freeingModel is a state of two replicas of one row. The first frees by the true time, and the second by any time.
type freeingModel struct {
	holds   [2]string
	unfreed string // the merge of all writes
	now     int64
}

const lastModelSecond = 3

func mergeRows(t *testing.T, a, b string) string {
	t.Helper()
	merged, err := row.Merge(nil, []byte(a), []byte(b))
	if err != nil {
		t.Fatal(err)
	}
	return string(merged)
}

func freeRow(v string, now int64) string { return string(row.Free(nil, row.View(v), now)) }

// freeingWrites returns writes that tie in each way.
func freeingWrites() (writes []string) {
	for timestamp := int64(1); timestamp <= 2; timestamp++ {
		for _, c := range []row.Cell{
			{Kind: row.Tombstone}, {Value: []byte("a")}, {Expiry: 2, TTL: 1}, {Expiry: 2, TTL: 1, Value: []byte("a")},
			{Expiry: 2, TTL: 1, Value: []byte("b")}, {Expiry: 3, TTL: 2, Value: []byte("a")},
		} {
			var b row.Builder
			c.Column, c.Timestamp = 1, timestamp
			b.Add(c)
			writes = append(writes, string(b.Append(nil)))
		}
	}
	return writes
}

// steps returns the states that can follow. A write may arrive any number of times, and may miss the second replica.
func (m freeingModel) steps(t *testing.T) (next []freeingModel) {
	add := func(first, second, unfreed string) {
		next = append(next, freeingModel{[2]string{first, second}, unfreed, m.now})
	}
	first, second := m.holds[0], m.holds[1]
	for _, w := range freeingWrites() {
		add(mergeRows(t, first, w), second, mergeRows(t, m.unfreed, w))
		add(mergeRows(t, first, w), mergeRows(t, second, w), mergeRows(t, m.unfreed, w))
	}
	add(freeRow(first, m.now), second, m.unfreed)
	add(first, mergeRows(t, second, freeRow(first, m.now)), m.unfreed)
	for wrong := int64(1); wrong <= lastModelSecond; wrong++ {
		add(first, freeRow(second, wrong), m.unfreed)
		add(mergeRows(t, first, freeRow(second, wrong)), second, m.unfreed)
	}
	m.now = min(m.now+1, lastModelSecond)
	return append(next, m)
}

func TestModelOfFreeing(t *testing.T) {
	queue, seen := []freeingModel{{now: 1}}, map[freeingModel]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		m := queue[0]
		repaired := mergeRows(t, m.holds[1], m.holds[0])
		if want := freeRow(m.unfreed, m.now); freeRow(repaired, m.now) != want || freeRow(m.holds[0], m.now) != want {
			t.Fatalf("freeing has changed what a read returns: %#v", m)
		}
		var p row.Purge
		due, _ := p.Due(row.View(repaired))
		if want, _ := p.Due(row.View(m.unfreed)); due != want {
			t.Fatalf("the row is purged at %d, want %d: %#v", due, want, m)
		}
		if c, ok := row.View(repaired).Find(1); ok && c.Freed {
			var b row.Builder
			b.Add(c)
			if c.LiveAt(row.Ever) || row.View(repaired).LiveAt(row.Ever) || !bytes.Equal(b.Append(nil), []byte(repaired)) {
				t.Fatalf("a freed cell is live, or changes when it is copied: %#v", m)
			}
		}
		for _, next := range m.steps(t) {
			if !seen[next] {
				seen[next] = true
				queue = append(queue, next)
			}
		}
	}
	t.Logf("%d states", len(seen))
}

func TestWhenValuesAreFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := *start(t).State()
		plain, _ := st.Catalog.Table("k", "t")
		indexed, logged, hidden, copied := *plain, *plain, *plain, *plain
		indexed.Indexes = schema.Indexes{{}}
		logged.Log = &schema.ChangeLog{}
		hidden.Storage++
		copied.ReadBack = 30
		for name, c := range map[string]struct {
			table      *schema.Table
			confirmed  bool
			wall, want int64
		}{
			"plain table":       {plain, true, 100, 100},
			"unconfirmed clock": {plain, false, 100, 0},
			"clock jumped":      {plain, true, 9000, 100},
			"clock set back":    {plain, true, 50, 50},
			"index":             {&indexed, true, 100, 100},
			"change log":        {&logged, true, 100, 100},
			"copy of a history": {&copied, true, 100, 0},
			"hidden table":      {&hidden, true, 100, 0},
		} {
			var p Purger
			p.Now = func() int64 { return c.wall * 1e6 }
			p.ClockConfirmed = func() bool { return c.confirmed }
			if got := p.freeUpTo(&st, c.table, 100e6); got != c.want {
				t.Errorf("%s: values are freed up to %d, want %d", name, got, c.want)
			}
		}
	})
}

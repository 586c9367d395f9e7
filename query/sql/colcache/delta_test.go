package colcache

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/rowkey"
)

func numberedKey(n int) rowkey.Key {
	return rowkey.PartitionOf(0, []byte{byte(n / 10)}).Row([]byte{byte(n % 10)})
}

func randomRows(r *rand.Rand, from, to int) (rows []*Row) {
	for n := from; n < to; n++ {
		if r.IntN(3) > 0 {
			rows = append(rows, &Row{Key: numberedKey(n), Until: []int64{Never, 1 + r.Int64N(9)}[r.IntN(2)]})
		}
	}
	return rows
}

func within(in rowkey.Interval) func(*Row) bool {
	return func(r *Row) bool { return in.From <= r.Key && r.Key < in.To }
}

// A list of rows is the model. Each delta must be reachable by a splice from every earlier one.
func TestDeltaFollowsRandomChanges(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		size := r.IntN(200)
		model := randomRows(r, 0, size)
		var w KeysWriter
		for _, row := range model {
			w.Add([]byte(row.Key), row.Until)
		}
		keys, err := OpenKeys(w.Bytes(), len(model))
		if err != nil {
			t.Fatal(err)
		}
		d := Unchanged(len(model))
		history := map[*Delta][]*Row{}
		for range 12 {
			history[d], model = model, slices.Clone(model)
			var list []rowkey.Interval
			var rows []*Row
			for n := r.IntN(9); n < size+9; n += r.IntN(30) {
				width := 1 + r.IntN(2)*r.IntN(12)
				in := rowkey.Interval{From: numberedKey(n), To: numberedKey(n + width - 1).Only().To}
				if d.Has(keys, in) != slices.ContainsFunc(model, within(in)) {
					t.Fatalf("seed %d: Has is wrong for %q", seed, in)
				}
				model = slices.DeleteFunc(model, within(in))
				list, rows, n = append(list, in), append(rows, randomRows(r, n, n+width)...), n+width
			}
			d, model = d.Replace(keys, list, rows), append(model, rows...)
			slices.SortFunc(model, func(a, b *Row) int { return strings.Compare(string(a.Key), string(b.Key)) })
			if err := checkDelta(d, keys, model, history); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}

func checkDelta(d *Delta, keys *Keys, model []*Row, history map[*Delta][]*Row) error {
	for old, before := range history {
		parts, fresh := d.Since(old)
		var got []*Row
		for _, p := range parts {
			got = append(got, map[bool][]*Row{false: before, true: fresh}[p.Fresh][p.From:p.To]...)
		}
		if !slices.Equal(got, model) || slices.ContainsFunc(fresh, func(r *Row) bool { return slices.Contains(before, r) }) {
			return fmt.Errorf("the splice %v is wrong, or repeats a change", parts)
		}
	}
	var listed []*Row
	d.EachKey(keys, func(key []byte, until int64) { listed = append(listed, &Row{Key: rowkey.Key(key), Until: until}) })
	if d.Rows != len(model) || !slices.EqualFunc(listed, model, func(a, b *Row) bool { return a.Key == b.Key && a.Until == b.Until }) {
		return fmt.Errorf("the %d keys differ from the model's %d", d.Rows, len(model))
	}
	var expired []rowkey.Interval
	next := int64(Never)
	for _, row := range model {
		if row.Until <= 5 {
			expired = append(expired, row.Key.Only())
		} else {
			next = min(next, row.Until)
		}
	}
	if got, until := d.Expired(keys, 5); !slices.Equal(got, expired) || until != next {
		return fmt.Errorf("%d rows have expired, and the next does at %d; want %d and %d", len(got), until, len(expired), next)
	}
	return nil
}

func TestEvictedBlocksShrinkWithinTheLimit(t *testing.T) {
	rest := new(int)
	c := &Memory[int]{Limit: 400, Shrink: func(*int) (*int, int64) { return rest, 1 }}
	defer c.Clear()
	for i := range 1000 {
		c.Put(testKey(i), &i, 10)
		if kept := len(c.Recent()); c.Bytes() > c.Limit || kept < min(i+1, 400/shrunkShare) || kept > 140 {
			t.Fatalf("%d of %d blocks are kept in %d bytes", kept, i+1, c.Bytes())
		}
	}
	key, newer := testKey(999), new(int)
	if c.Replace(key, new(int), newer, 10); c.Get(key) == newer {
		t.Error("a block has replaced one that it did not come from")
	}
	if c.Replace(key, c.Get(key), newer, 200); c.Bytes() > c.Limit {
		t.Errorf("%d bytes after a block has grown", c.Bytes())
	}
}

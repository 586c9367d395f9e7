package row

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestOverlay holds the short way of an UPDATE to what a Builder makes of all cells at once.
func TestOverlay(t *testing.T) {
	taken := 0
	rapid.Check(t, func(t *rapid.T) {
		var whole, update, all Builder
		if rapid.Bool().Draw(t, "deleted") {
			whole.Delete(1)
			all.Delete(1)
		}
		for column := range ColumnID(rapid.SampledFrom([]int{3, 12, 300}).Draw(t, "columns")) {
			c := Cell{Column: column, Timestamp: 2, Value: []byte("0123456789")}
			switch rapid.IntRange(0, 9).Draw(t, "kind") {
			case 0:
				c.Timestamp = drawTimestamp.Draw(t, "timestamp")
			case 1:
				c.Expiry, c.TTL = 60, 5
			case 2:
				c = Cell{Column: column, Timestamp: 2, Kind: Tombstone}
			}
			whole.Add(c)
			all.Add(c)
		}
		at := drawTimestamp.Draw(t, "updated")
		for range rapid.IntRange(1, 4).Draw(t, "updates") {
			c := Cell{Column: ColumnID(rapid.IntRange(0, 14).Draw(t, "column")), Timestamp: at, Value: bytes.Repeat([]byte("v"), rapid.SampledFrom([]int{0, 10, 250, 70_000}).Draw(t, "value"))}
			update.Add(c)
			all.Add(c)
		}
		fragments, want := [][]byte{whole.Append(nil), update.Append(nil)}, all.Append(nil)
		if rapid.Bool().Draw(t, "reversed") {
			slices.Reverse(fragments)
		}
		if _, ok := overlay(nil, fragments[0], fragments[1]); ok {
			taken++
		}
		got, err := Merge([]byte("before"), fragments...)
		if err != nil || !bytes.Equal(got, append([]byte("before"), want...)) {
			t.Fatalf("merge %v\n%swant\n%s", err, viewString(got[min(len(got), 6):]), viewString(want))
		}
		if err := View(want).Check(); err != nil {
			t.Fatal(err)
		}
	})
	if taken == 0 {
		t.Error("no draw took the short way")
	}
}

func TestAppendWithIsAMerge(t *testing.T) {
	sizes := rapid.SampledFrom([]int{0, 10, 240, 65_500})
	rapid.Check(t, func(t *rapid.T) {
		var b Builder
		if rapid.Bool().Draw(t, "deleted") {
			b.Delete(1)
		}
		columns := ColumnID(rapid.SampledFrom([]int{1, 3, 127, 300}).Draw(t, "columns"))
		for column := range columns {
			b.Add(Cell{Column: column, Timestamp: 2})
		}
		for range rapid.IntRange(0, 3).Draw(t, "others") {
			c := Cell{
				Column: ColumnID(rapid.IntRange(0, int(columns)-1).Draw(t, "column")), Timestamp: drawTimestamp.Draw(t, "timestamp"),
				Kind: rapid.SampledFrom([]Kind{Live, Tombstone}).Draw(t, "kind"), Value: make([]byte, sizes.Draw(t, "size")),
				Expiry: rapid.Int64Range(0, 2).Draw(t, "expiry"), Path: rapid.SliceOfN(rapid.Byte(), 0, 1).Draw(t, "path"),
			}
			b.Add(c)
		}
		v := View(b.Append(nil))
		last := Cell{Column: rapid.SampledFrom([]ColumnID{columns, 65535}).Draw(t, "last"), Timestamp: v.MaxTimestamp()}
		last.Value = bytes.Repeat([]byte("v"), sizes.Draw(t, "value"))
		b.Add(last)
		if got, want := v.AppendWith([]byte("x"), last.Column, last.Value), b.Append([]byte("x")); !bytes.Equal(got, want) {
			t.Fatalf("%swant\n%s", viewString(got[1:]), viewString(want[1:]))
		}
	})
}

package row

import (
	"bytes"
	"testing"
)

func rowOfCells(cells ...Cell) View {
	var b Builder
	for _, c := range cells {
		b.Add(c)
	}
	return b.Append(nil)
}

func TestSpellingIsPurgedWithItsValues(t *testing.T) {
	spelling, value := SpellingCell([]byte("1.50"), 10), Cell{Column: 1, Timestamp: 10, Value: []byte{1}}
	expiring := value
	expiring.Expiry, expiring.TTL = 1, 1
	for name, c := range map[string]struct {
		other Cell
		due   int64
	}{
		"a value":           {value, Never},
		"an expiring value": {expiring, microsPerSecond},
		"a deleted value":   {Cell{Column: 1, Kind: Tombstone, Timestamp: 20}, 10},
	} {
		v, p := rowOfCells(spelling, c.other), Purge{Horizon: 2 * microsPerSecond}
		if first, _ := p.Due(v); first != c.due {
			t.Errorf("beside %s: due at %d, want %d", name, first, c.due)
		}
		if left := p.Row(nil, v); c.due == Never && !bytes.Equal(left, v) || c.due != Never && len(left) > 0 {
			t.Errorf("beside %s: %x is left of %x", name, left, v)
		}
	}
	if rowOfCells(spelling).LiveAt(0) {
		t.Error("a spelling alone makes a row live")
	}
}

func TestSpellingsConverge(t *testing.T) {
	a, b := rowOfCells(SpellingCell([]byte("1.500"), 10)), rowOfCells(SpellingCell([]byte("1.50"), 20))
	for _, order := range [][][]byte{{a, b}, {b, a}} {
		merged, err := Merge(nil, order...)
		if got := View(merged).Spelling(); err != nil || string(got) != "1.500" {
			t.Errorf("got %q, %v", got, err)
		}
	}
}

func TestHiddenCells(t *testing.T) {
	newer, other := Cell{Column: 1, Timestamp: 11, Path: []byte{2}}, Cell{Column: 2, Timestamp: 5}
	v, want := rowOfCells(Cell{Column: 1, Timestamp: 10, Path: []byte{1}}, newer, other), rowOfCells(newer, other)
	p := Purge{Horizon: 100, Hidden: Hidden{1: 10}}
	if visible, left := p.Hidden.Visible(v), p.Row(nil, v); !bytes.Equal(visible, want) || !bytes.Equal(left, want) {
		t.Errorf("%x is visible and %x is left by a purge, want %x", visible, left, want)
	}
}

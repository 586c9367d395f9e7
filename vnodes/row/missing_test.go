package row

import (
	"bytes"
	"testing"
)

func TestPurgeKeepsANullForAsLongAsItsRow(t *testing.T) {
	marker, expired := Cell{Timestamp: 1}, Cell{Timestamp: 1, Expiry: 1, TTL: 1}
	null, value := Cell{Column: 1, Kind: Tombstone, Timestamp: 2}, Cell{Column: 1, Timestamp: 2}
	expiredValue := Cell{Column: 1, Timestamp: 2, Expiry: 1, TTL: 1}
	p := Purge{Horizon: 5 * microsPerSecond, KeepsNulls: []ColumnID{1}}
	for name, c := range map[string]struct{ stay, goes []Cell }{
		"a tombstone":             {[]Cell{marker, null}, []Cell{{Column: 2, Kind: Tombstone, Timestamp: 2}}},
		"an expired value":        {[]Cell{marker, expiredValue}, nil},
		"an unset column":         {[]Cell{marker, UnsetCell(1, 1)}, nil},
		"a column that was set":   {[]Cell{marker, value}, []Cell{UnsetCell(1, 2)}},
		"a row that is new again": {[]Cell{marker, UnsetCell(1, 3)}, []Cell{null}},
		"an expired row":          {nil, []Cell{expired, null}},
	} {
		want := View(nil).With(c.stay...)
		if got := p.Row(nil, want.With(c.goes...)); !bytes.Equal(got, want) {
			t.Errorf("%s: got %x, want %x", name, got, want)
		}
		if first, _ := p.Due(want); first != Never {
			t.Errorf("%s: what stays is due at %d", name, first)
		}
	}
}

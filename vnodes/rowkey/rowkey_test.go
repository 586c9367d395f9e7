package rowkey

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

var awkward = []string{"", "\x00", "\x00\x00", "\x00\x01", "\x00\xff", "\x01", "\xff", "\xff\xff"}

func TestKeysSortAsAScanAndNameTheirPositions(t *testing.T) {
	var all []Key
	for _, token := range []vnodes.Token{vnodes.MinToken + 1, -1, 0, 1, 256, vnodes.MaxToken} {
		for _, key := range awkward[1:] {
			p := PartitionOf(token, []byte(key))
			all = append(all, p.Whole().From)
			for _, clustering := range awkward {
				k := p.Row([]byte(clustering))
				if got, inside := k.Inside(); !inside || string(got.Key()) != key || At(k.Behind()) <= k {
					t.Errorf("%q is read wrongly", k)
				}
				all = append(all, k)
			}
			all = append(all, p.Whole().To)
			if p.Static().Only() != p.Whole() || p.Whole().Tokens() != (vnodes.Range{Start: token - 1, End: token}) {
				t.Errorf("%q has wrong bounds", p)
			}
		}
		all = append(all, AfterToken(token))
	}
	for i, k := range all {
		if i > 0 && all[i-1] >= k || At(k.Position()) != k {
			t.Errorf("%q is out of order, or has the position %+v", k, k.Position())
		}
	}
}

func TestListsOfIntervals(t *testing.T) {
	list := Union([]Interval{{"e", "g"}, {"a", "b"}, {"d", "d"}, {"b", "c"}, {"e", "f"}})
	if got := Intersect(list, []Interval{{"b", "f"}, {"g", "h"}}); !slices.Equal(got, []Interval{{"b", "c"}, {"e", "f"}}) {
		t.Errorf("got %q", got)
	}
	p, q := PartitionOf(1, []byte("p")), PartitionOf(2, []byte("q"))
	list = []Interval{p.Row([]byte("a")).Only(), p.Row([]byte("c")).Only(), q.Row(nil).Only()}
	if got := Widen(list, func(x Partition) bool { return x == p }); !slices.Equal(got, []Interval{p.Whole(), list[2]}) {
		t.Errorf("got %q", got)
	}
}

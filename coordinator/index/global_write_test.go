package index

import (
	"bytes"
	"cmp"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A lookup pages through entries as through a token range, which requires that both have one order.
func TestEntriesHaveTheOrderOfTheirRows(t *testing.T) {
	rows := []row.Position{
		{Token: -2, Key: []byte("z")},
		{Token: 0, Key: []byte("a")},
		{Token: 0, Key: []byte("a"), Clustering: []byte{0}},
		{Token: 0, Key: []byte("a"), Clustering: []byte{0xff}},
		{Token: 0, Key: []byte("a\x00")},
		{Token: 0, Key: []byte("b")},
		{Token: 256, Key: []byte("a")},
	}
	for i, a := range rows {
		for j, b := range rows {
			want := cmp.Compare(i, j)
			if got := bytes.Compare(appendEntry(nil, &a), appendEntry(nil, &b)); got != want || compareRows(a, b) != want {
				t.Errorf("%+v and %+v: entries compare as %d, rows as %d, want %d", a, b, got, compareRows(a, b), want)
			}
		}
	}
}

// After all clocks were set back, timestamps stand still, and those of a node that restarts are some seconds ahead.
func TestEntriesSettleWhileTimestampsStand(t *testing.T) {
	hlc := clock.New(clock.Options{Ceiling: time.Now().Add(24 * time.Hour).UnixMicro()})
	defer hlc.Close()
	c := &Coordinator{Options: &coordinator.Options{Clock: hlc}}
	stamp := c.openStamp()
	floor := stamp + (3 * time.Second).Microseconds()
	if c.EntriesSettled(floor) {
		t.Error("a floor is settled while a write below it is in progress")
	}
	c.closeStamp(stamp)
	if c.EntriesSettled(floor + time.Hour.Microseconds()) {
		t.Error("a floor that is an hour ahead is settled")
	}
	if !c.EntriesSettled(floor) {
		t.Error("a floor is not settled although no write is in progress")
	}
	if next := c.openStamp(); next <= floor {
		t.Errorf("a new entry has timestamp %d, want one above the floor %d", next, floor)
	}
}

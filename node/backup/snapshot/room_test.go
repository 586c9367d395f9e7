package snapshot

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestTheFewestSnapshotsGiveWay(t *testing.T) {
	shared := File{Name: "shared", Bytes: 100}
	all := []Snapshot{
		{Name: "small", Files: []File{{Name: "a", Bytes: 1}}},
		{Name: "large", Files: []File{shared, {Name: "b", Bytes: 20}}},
		{Name: "linked", Files: []File{shared}},
		{Name: "moved", Moved: true, Files: []File{{Name: "c", Bytes: 4}}},
	}
	for allowance, want := range map[int64][]string{
		125: nil, 124: {"moved"}, 100: {"moved", "large"}, 0: {"moved", "large", "linked"},
	} {
		_, evicted, _ := within(slices.Clone(all), allowance)
		var got []string
		for _, s := range evicted {
			got = append(got, s.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %d bytes allowed, %v give way, want %v", allowance, got, want)
		}
	}
}

func TestYoungSnapshotsEvictOnlyEachOther(t *testing.T) {
	var all []Snapshot
	for i := range maxYoung + 2 {
		all = append(all, Snapshot{Name: fmt.Sprint(i), Young: i > 0, Taken: time.Unix(int64(i), 0)})
	}
	if _, surplus := withoutSurplus(all); len(surplus) != 1 || surplus[0].Name != "1" {
		t.Errorf("the surplus is %v, want the oldest young snapshot", surplus)
	}
}

func TestWhatAPowerFailureLeavesOfAYoungSnapshotIsDeleted(t *testing.T) {
	h := &Shelf{FS: disk.Memory(), Dir: "/snapshots"}
	st, _ := changingRing{beforePin: func() {}}.Pin()
	if err := h.takeRows(&Snapshot{Name: "s", Young: true}, st, nil, nil); err != nil {
		t.Fatal(err)
	}
	if err := h.writeFile("/snapshots/s/"+description, nil, false); err != nil {
		t.Fatal(err)
	}
	if all, err := h.List(); len(all) > 0 || err != nil {
		t.Errorf("listed %v: %v", all, err)
	}
	err := h.Expire(time.Time{})
	if left, _ := h.FS.List(h.Dir); len(left) > 0 || err != nil {
		t.Errorf("%v are left: %v", left, err)
	}
}

func TestAMetricHasTheSizeOfAutomaticSnapshots(t *testing.T) {
	k, registry := &Keeper{}, metrics.NewRegistry()
	k.Register(registry)
	k.budget.add(&Snapshot{Files: []File{{Name: "a", Bytes: 3}, {Name: "b", Bytes: 4}}})
	if got, _ := registry.Value("nodedb_auto_snapshot_bytes"); got != 7 {
		t.Errorf("the metric is %v, want 7", got)
	}
}

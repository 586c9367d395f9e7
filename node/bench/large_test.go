package bench

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

func TestFillAndReadLarge(t *testing.T) {
	addr := startNode(t, 9)
	o := Options{
		Hosts: []string{addr}, Driver: driverGocql, Workloads: []string{"fill", "read-large"},
		Rows: 300, Ops: 50, Seconds: time.Minute,
	}
	r, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if r.Results[0].Ops != 300 || r.Results[1].Ops != 50 || r.Conns != 2 || r.Protocol != 5 {
		t.Errorf("%+v", r)
	}
	if got := ask(t, addr, "SELECT count(*) FROM nodedb_bench.large"); !slices.Equal(got, []string{"300"}) {
		t.Errorf("%v rows", got)
	}
	ask(t, addr, "UPDATE nodedb_bench.large SET v = 0x00 WHERE id = 0")
	o.Workloads, o.Rows, o.Keep = []string{"read-large"}, 1, true
	if _, err := Run(t.Context(), o); !errors.Is(err, ErrWrong) {
		t.Errorf("a changed row: %v", err)
	}
}

func TestRandomValuesDoNotCompress(t *testing.T) {
	var values []byte
	for row := range int64(100) {
		key, _ := numberKey(nil, row)
		values = appendRandom(values, seedOf(key, 0))
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	if packed := encoder.EncodeAll(values, nil); len(packed) < len(values) {
		t.Errorf("%d bytes shrink to %d", len(values), len(packed))
	}
}

func TestWorkloadsThatShareRows(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"fill", "read-large"}: true, {"read", "read-single"}: true, {"index-1k", "index-1m"}: true,
		{"fill", "fill"}: false, {"read-large", "fill"}: false, {"insert", "read"}: false, {"a", "c"}: false,
		{"load", "count"}: false,
	} {
		first, errFirst := find(pair[0])
		second, errSecond := find(pair[1])
		if err := errors.Join(errFirst, errSecond); err != nil {
			t.Fatal(err)
		}
		if got := first.leavesRowsFor(second); got != want {
			t.Errorf("%v: %t", pair, got)
		}
	}
}

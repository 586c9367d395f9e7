package storage_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

// fill writes partitions of some rows each, with the tokens that their keys have.
func fill(t *testing.T, e *storage.Engine, id row.StorageID, partitions, rows int, value string) {
	t.Helper()
	var ms []row.Mutation
	for i := range partitions {
		for c := range rows {
			m := Insert(id, fmt.Sprintf("key %d", i), fmt.Sprintf("%04d", c), 1, value)
			m.Token = vnodes.PartitionToken(m.Key)
			ms = append(ms, m)
		}
		if len(ms) > 1000 || i == partitions-1 {
			Apply(t, e, ms...)
			ms = ms[:0]
		}
	}
}

// TestEstimate: few partitions are counted, many are estimated by their density, and large ones behind the sample weigh by what they take on disk.
func TestEstimate(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	near := func(what string, got, want int64, share float64) {
		t.Helper()
		if float64(got) < float64(want)*(1-share) || float64(got) > float64(want)*(1+share) {
			t.Errorf("%s: %d, want about %d", what, got, want)
		}
	}
	estimate := func(id row.StorageID, r vnodes.Range) (partitions, mean int64) {
		t.Helper()
		partitions, mean, err := e.Estimate(id, r, false)
		Check(t, err)
		return partitions, mean
	}
	if n, mean := estimate(TestTable, Everything); n != 0 || mean != 0 {
		t.Errorf("an empty table: %d of %d bytes", n, mean)
	}
	value := strings.Repeat("v", 400)
	for _, id := range []row.StorageID{TestTable, MemoryTable} {
		fill(t, e, id, 50, 3, value)
		if n, mean := estimate(id, Everything); n != 50 || mean < 1200 || mean > 1300 {
			t.Errorf("few partitions: %d of %d bytes", n, mean)
		}
		fill(t, e, id, 20_000, 1, value)
		sum, ranges := int64(0), int64(16)
		for i := range ranges {
			start := vnodes.MinToken + vnodes.Token(i)<<60
			n, mean := estimate(id, vnodes.Range{Start: start, End: start + 1<<60 - 1})
			near("a range", n, 20_000/ranges, 0.6)
			near("the mean of a range", mean, 420, 0.2)
			sum += n
		}
		near("all ranges", sum, 20_000, 0.15) // 1,000 partitions were looked at: 3% is the standard deviation
	}
	big := Insert(TestTable, "a huge one", "c", 1, "")
	big.Token = vnodes.MaxToken - 1 // behind every sample
	for i := range 16 {
		m := Insert(TestTable, "a huge one", fmt.Sprint(i), 1, noise(1<<20, i))
		m.Token = big.Token
		Apply(t, e, m)
	}
	Check(t, e.DB.Flush())
	n, mean := estimate(TestTable, Everything)
	near("bytes beside a huge partition", n*mean, 16<<20+20_000*420, 0.35)
	if n, mean = estimate(TestTable, vnodes.Range{Start: big.Token - 1, End: big.Token}); n != 1 {
		t.Errorf("the huge one alone: %d", n)
	}
	near("the huge one", mean, 16<<20, 0.1)
	if _, _, err := e.Estimate(9, Everything, false); err == nil {
		t.Error("no such table, and an estimate of it")
	}
}

// noise is bytes that don't compress.
func noise(n, seed int) string {
	b, x := make([]byte, n), uint64(seed)+1
	for i := range b {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		b[i] = byte(x >> 24)
	}
	return string(b)
}

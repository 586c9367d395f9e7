package storage_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
)

func TestMeasureLimits(t *testing.T) {
	limits, err := storage.MeasureLimitsForTest(context.Background(), disk.Crashable(), "limits", 5*time.Millisecond, 4*storage.LimitBatch)
	Check(t, err)
	if len(limits) != 7 {
		t.Errorf("got %d limits", len(limits))
	}
	for _, l := range limits {
		if l.Name == "" || l.Raw.PerSecond <= 0 || l.Engine.PerSecond <= 0 {
			t.Errorf("%+v", l)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := storage.MeasureLimits(ctx, disk.Crashable(), "limits", time.Hour); err == nil {
		t.Error("a cancelled measurement gave no error")
	}
}

func TestMetrics(t *testing.T) {
	r := metrics.NewRegistry()
	e := OpenTest(t, disk.Crashable(), func(o *core.Options) { o.Metrics = r })
	for i := range 20 {
		Apply(t, e, Insert(TestTable, "k", "a", int64(i), "v"))
	}
	Settle(e)
	ReadAll(t, e, Partition(TestTable, "k"))
	_ = ApplyErr(e, Insert(9, "k", "a", 1, "v")) // refused
	page := Scrape(t, r)
	for _, want := range []string{
		"nodedb_storage_writes_total 20", "nodedb_storage_refused_writes_total 1", "nodedb_storage_reads_total 1",
		"nodedb_storage_hot_collapses_total 1", "nodedb_storage_disk_bytes ", "nodedb_storage_write_stalls_total 0",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	before := metricOf(t, r, "nodedb_storage_written_bytes")
	Apply(t, e, Insert(TestTable, "k", "b", 1, strings.Repeat("v", 1<<20)))
	if grew := metricOf(t, r, "nodedb_storage_written_bytes") - before; grew < 1<<20 || grew > 3<<19 {
		t.Errorf("1 MiB took %.0f bytes in the log", grew)
	}
	before = metricOf(t, r, "nodedb_storage_written_bytes")
	Check(t, e.DB.Flush())
	if metricOf(t, r, "nodedb_storage_written_bytes") == before {
		t.Error("a flush has written nothing")
	}
	Check(t, e.Close())
	if page := Scrape(t, r); !strings.Contains(page, "nodedb_storage_disk_bytes 0") {
		t.Error("a closed engine shows bytes on disk")
	}
}

// metricOf is a metric without labels.
func metricOf(t *testing.T, r *metrics.Registry, name string) float64 {
	t.Helper()
	_, after, ok := strings.Cut(Scrape(t, r), "\n"+name+" ")
	line, _, _ := strings.Cut(after, "\n")
	v, err := strconv.ParseFloat(line, 64)
	if !ok || err != nil {
		t.Fatalf("no %s", name)
	}
	return v
}

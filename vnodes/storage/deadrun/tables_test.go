package deadrun

import (
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

func noWriters() (unlock func()) { return func() {} }

func rowKey(n int) []byte {
	return binary.BigEndian.AppendUint32(append(keys.AppendPrefix(nil, 7, 0, []byte("queue")), keys.MarkerRow), uint32(n))
}

func TestDeadRunsAreBounded(t *testing.T) {
	var tables Tables
	tables.Track(7, 0, noWriters)
	d := tables.Of(7)
	var learnt List
	learnt.Insert(&Run{From: rowKey(0), To: rowKey(5000), Cost: 5000})
	if d.Learn(OfEntries, &learnt, 0); d.lists[OfEntries].Len() != 1 {
		t.Fatal("the run is not kept")
	}
	d.maxBytes.Store(4096)
	for n := range 5000 { // each write splits a run
		var b pebble.Batch
		_ = b.Merge(rowKey(n), nil, nil) // batches that are not indexed take anything
		tables.BeginBatch(&b).End()
	}
	if d.last != 5000 || d.lists[OfEntries].bytes > 4096 || d.logBytes > MaxChangeLogBytes || len(d.pending) > 0 {
		t.Errorf("%d changes left %d bytes of runs, %d of changes, and %d pending writes",
			d.last, d.lists[OfEntries].bytes, d.logBytes, len(d.pending))
	}
	for id := range row.StorageID(2 * maxDeadTables) {
		tables.Track(100+id, uint64(id+1)*idleReads, noWriters)
	}
	if len(tables.all()) != maxDeadTables || !d.retired {
		t.Errorf("%d tables have runs; the oldest has lost them: %v", len(tables.all()), d.retired)
	}
}

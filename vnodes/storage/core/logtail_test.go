package core_test

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
)

// logOf gives the newest log that a few writes leave, and its number.
func logOf(tb testing.TB) (b []byte, number uint64) {
	fs := disk.Crashable()
	e := OpenTest(tb, fs)
	for range 20 {
		Apply(tb, e, Insert(TestTable, "k", "a", 1, string(bytes.Repeat([]byte("v"), 5000))))
	}
	clone := fs.CrashClone(vfs.CrashCloneCfg{})
	Check(tb, e.Close())
	names, err := clone.List("data")
	Check(tb, err)
	for _, name := range names {
		if n, ok := storefile.LogNumber(name); ok && n > number {
			number, b = n, ReadFile(tb, clone, "data/"+name)
		}
	}
	end := wal.RecordsEnd(b, uint32(number))
	if ahead := b[end:]; len(ahead) == 0 || len(ahead) > 2*wal.MemoryAhead || !allZero(ahead) {
		tb.Errorf("%d bytes follow the records", len(ahead))
	}
	return b[:end], number
}

func TestLogTail(t *testing.T) {
	b, number := logOf(t)
	if end := wal.RecordsEnd(b, uint32(number)); end != len(b) {
		t.Fatalf("the records of a sound log end at %d of %d", end, len(b))
	}
	if end := wal.RecordsEnd(append(bytes.Clone(b), make([]byte, 4096)...), uint32(number)); end != len(b) {
		t.Errorf("preallocated space counts as records: %d of %d", end, len(b))
	}
	if end := wal.RecordsEnd(b, uint32(number+1)); end != 0 {
		t.Errorf("another log's records count up to %d", end)
	}
	for cut := range 64 { // torn: never corruption
		torn := b[:len(b)-cut]
		if end := wal.RecordsEnd(torn, uint32(number)); witness.Furthest(torn[end:], number) > int64(end) {
			t.Errorf("a log without its last %d bytes is called corrupt", cut)
		}
	}
}

// FuzzLogTail: whatever lies in a log, its end is found, inside.
func FuzzLogTail(f *testing.F) {
	b, number := logOf(f)
	f.Add(b[:200], uint32(number))
	f.Add(b[len(b)-300:], uint32(number))
	f.Add(witness.AppendRecord(nil, witness.OfLog(3), 1<<62), uint32(3))
	f.Add(make([]byte, 40), uint32(0))
	f.Fuzz(func(t *testing.T, b []byte, number uint32) {
		if end := wal.RecordsEnd(b, number); end < 0 || end > len(b) {
			t.Errorf("end at %d of %d", end, len(b))
		}
		witness.Furthest(b, uint64(number))
	})
}

func allZero(b []byte) bool { return bytes.Count(b, []byte{0}) == len(b) }

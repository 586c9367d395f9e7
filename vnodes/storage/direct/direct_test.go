package direct

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	testTable      = 7
	testCacheBytes = 32 << 10
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func needsDirect(t *testing.T) {
	t.Helper()
	if !enabled {
		t.Skip("direct is off")
	}
}

func testKey(token uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, testTable), token)
}

// sharingFS shares the SSTables that Pebble opens with a Reader.
type sharingFS struct {
	vfs.FS
	d *Reader
}

func (fs *sharingFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, options...)
	var number uint64
	_, notTable := fmt.Sscanf(fs.PathBase(name), "%d.sst", &number)
	if err != nil || notTable != nil || !slices.Contains(options, vfs.RandomReadsOption) {
		return f, err
	}
	return fs.d.Share(number, f), nil
}

// openTest opens a store with Pebble's own comparer and merger. That merger concatenates, so a wrong order shows.
func openTest(t *testing.T) *Reader {
	t.Helper()
	fs, cache := &sharingFS{FS: vfs.NewMem()}, pebble.NewCache(testCacheBytes)
	defer cache.Unref()
	o := &pebble.Options{
		FS: fs, Cache: cache, FormatMajorVersion: pebble.FormatColumnarBlocks, DisableAutomaticCompactions: true,
	}
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	o.EnsureDefaults()
	fs.d = New(o, testCacheBytes, nil)
	db, err := pebble.Open("data", o)
	check(t, err)
	t.Cleanup(func() { check(t, db.Close()) })
	fs.d.Attach(db)
	return fs.d
}

// TestGetFollowsWrites compares Get with a map, while a key's entries lie in several files and in the memtable.
func TestGetFollowsWrites(t *testing.T) {
	const keys = 1000
	d, r, want := openTest(t), rand.New(rand.NewPCG(1, 2)), map[uint64][]byte{}
	for round := range 4 {
		for range keys {
			n, value := r.Uint64N(keys), fmt.Appendf(nil, "%x%x%x", r.Uint64(), r.Uint64(), r.Uint64())
			switch r.IntN(4) {
			case 0:
				check(t, d.db.Delete(testKey(n), pebble.NoSync))
				delete(want, n)
			case 1:
				check(t, d.db.Set(testKey(n), value, pebble.NoSync))
				want[n] = value
			default:
				check(t, d.db.Merge(testKey(n), value, pebble.NoSync))
				want[n] = append(want[n], value...)
			}
		}
		if round < 3 {
			check(t, d.db.Flush())
		}
		for n := range uint64(keys) {
			got, closer, err := d.Get(testKey(n))
			if !errors.Is(err, pebble.ErrNotFound) {
				check(t, err)
			}
			if !bytes.Equal(got, want[n]) {
				t.Fatalf("round %d, key %d: got %q, want %q", round, n, got, want[n])
			}
			if closer != nil {
				check(t, closer.Close())
			}
		}
	}
	if enabled && d.Reads() < 2*keys+keys/2 { // those of keys in the memtable too
		t.Errorf("only %d reads were direct", d.Reads())
	}
}

func TestGetSkipsUnpublishedWrites(t *testing.T) {
	needsDirect(t)
	d := openTest(t)
	check(t, d.db.Set(testKey(1), []byte("old"), pebble.NoSync))
	state := *d.state
	state.visible = new(atomic.Uint64)
	state.visible.Store(d.state.visible.Load())
	check(t, d.db.Delete(testKey(1), pebble.NoSync))
	if l := newLookup(&d.format, nil); !state.collect(state.currentVersion(), []sought{{key: testKey(1)}}, l) || l.merged == nil {
		t.Error("a deletion is seen before it is published")
	}
}

// flushKeys writes one SSTable that is larger than the cache.
func flushKeys(t *testing.T, d *Reader, first uint64) {
	t.Helper()
	noise, value := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for n := range uint64(100) {
		_, _ = noise.Read(value)
		check(t, d.db.Set(testKey(first+n), value, pebble.NoSync))
	}
	check(t, d.db.Flush())
}

func TestReadsStayDirectAfterFlushes(t *testing.T) {
	needsDirect(t)
	d := openTest(t)
	leftToPebble := func(reads uint64) uint64 {
		before := d.Reads()
		for range reads {
			_, closer, err := d.Get(testKey(0))
			if check(t, err); closer != nil {
				check(t, closer.Close())
			}
		}
		return reads - (d.Reads() - before)
	}
	flushKeys(t, d, 0)
	leftToPebble(100)
	for range 3 {
		flushKeys(t, d, 1000)
		if n := leftToPebble(5); n > 1 {
			t.Errorf("Pebble answered %d of 5 reads after a flush", n)
		}
	}
}

type countedFile struct {
	vfs.File
	reads int
}

func (f *countedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.reads++
	return f.File.ReadAt(p, offset)
}

func TestAnIndexTakesOneRead(t *testing.T) {
	needsDirect(t)
	if maxWindow < 4<<10 {
		t.Skip("the window is smaller than the index")
	}
	d := openTest(t)
	flushKeys(t, d, 0)
	_, closer, err := d.db.Get(testKey(0))
	check(t, err)
	check(t, closer.Close())
	var f countedFile
	for _, table := range d.open.Range {
		f.File = table.(*openTable).File
	}
	if _, err := d.readIndex(&f, false); err != nil || f.reads != 1 {
		t.Errorf("%d reads: %v", f.reads, err)
	}
}

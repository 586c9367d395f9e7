package integrity_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/witness"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// generations is what a store holds that overwrote its rows three times and crashed each time: an open writes what the log holds to an sstable, and
// deletes the log. The directory is as the last crash leaves it.
func generations(t *testing.T) (fs *disk.MemFS, want []string) {
	t.Helper()
	fs = disk.Crashable()
	for n := range 3 {
		e := OpenTest(t, fs)
		for k := range 5 {
			Apply(t, e, Insert(TestTable, Uint32Key(k), "a", int64(n+1), fmt.Sprint(n)))
		}
		fs = crashed(t, fs, e)
	}
	e := OpenTest(t, fs)
	want = Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}))
	Apply(t, e, Insert(TestTable, "tail", "a", 1, "")) // a log of its own that is not flushed
	return crashed(t, fs, e), want
}

// crashed is the file system after a crash of an engine, with all deletions done and durable.
func crashed(t *testing.T, fs *disk.MemFS, e *storage.Engine) *disk.MemFS {
	t.Helper()
	e.DB.TestOnlyWaitForCleaning()
	Check(t, disk.SyncDir(fs, "data"))
	clone := fs.CrashClone(vfs.CrashCloneCfg{})
	Check(t, e.Close())
	return clone
}

// named gives the file whose name has a prefix: the newest.
func named(t *testing.T, fs vfs.FS, prefix string) string {
	t.Helper()
	names, err := fs.List("data")
	Check(t, err)
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, prefix) })
	if len(names) == 0 {
		t.Fatalf("no file begins with %s", prefix)
	}
	return "data/" + slices.Max(names)
}

// replaceFile gives a file other bytes.
func replaceFile(t *testing.T, fs vfs.FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	Check(t, err)
	_, err = f.Write(b)
	Check(t, errors.Join(err, f.Sync(), f.Close()))
}

// opensRight opens a store: true if it is refused as corrupt or has what is wanted.
func opensRight(t *testing.T, fs vfs.FS, want []string) (refused bool, got []string) {
	t.Helper()
	e, err := storage.Open(core.Options{FS: fs, Dir: "data", CacheBytes: 8 << 20, Fatal: func(error) {}})
	if err != nil {
		return true, nil
	}
	defer func() { Check(t, e.Close()) }()
	Check(t, e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk}, 10))
	for _, v := range Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow})) {
		if !strings.HasPrefix(v, "tail") {
			got = append(got, v)
		}
	}
	return false, got
}

// A store that never restarts keeps the same few rows through many flushes and compactions.
func TestManifestsDoNotGrowWithAge(t *testing.T) {
	fs := disk.Crashable()
	e := OpenTest(t, fs, func(o *core.Options) { o.CopyManifest = true })
	key := strings.Repeat("k", 4<<10) // each edit has the first and last keys of its files
	const flushes = 100
	for i := range flushes {
		Apply(t, e, Insert(TestTable, key, "a", int64(i+1), fmt.Sprint(i)))
		Check(t, e.DB.Flush())
		Check(t, e.Checkpoint(fmt.Sprint("snapshot", i), []row.StorageID{TestTable}))
	}
	e.DB.TestOnlyWaitForCleaning()
	names, err := fs.List("data")
	Check(t, err)
	size := 0
	for _, name := range names {
		if _, isManifest := storefile.ManifestNumber(name); isManifest || storefile.IsManifestCopy(name) {
			size += len(ReadFile(t, fs, "data/"+name))
		}
	}
	if most := 5 * 128 << 10; size > most { // the current manifest and the one before, each with its copy
		t.Errorf("the manifests have %d bytes after %d flushes, want at most %d", size, flushes, most)
	}
	want := Values(ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow}))
	if refused, got := opensRight(t, crashed(t, fs, e), want); refused || !slices.Equal(got, want) {
		t.Errorf("after a crash: refused %v, %d rows", refused, len(got))
	}
}

// TestDamagedManifest flips a bit of each byte of a manifest, and cuts it short at each: old values, or none, are never read. (Found by node/harness/e2e's
// TestAFlippedBitGivesNoWrongAnswer: node/harness/sim/BUGS.md.)
func TestDamagedManifest(t *testing.T) {
	base, want := generations(t)
	path := named(t, base, "MANIFEST-")
	sound := ReadFile(t, base, path)
	if refused, got := opensRight(t, base.CrashClone(vfs.CrashCloneCfg{}), want); refused || !slices.Equal(got, want) {
		t.Fatalf("undamaged: refused %v, %v, want %v", refused, got, want)
	}
	refusals := 0
	for i := range sound {
		for _, damaged := range [][]byte{flipBit(sound, i), sound[:i]} {
			fs := base.CrashClone(vfs.CrashCloneCfg{})
			replaceFile(t, fs, path, damaged)
			refused, got := opensRight(t, fs, want)
			if !refused && !slices.Equal(got, want) {
				t.Errorf("byte %d of %d, %d left: %v is read, want %v", i, len(sound), len(damaged), got, want)
			}
			refusals += b2i(refused)
		}
	}
	if refusals < len(sound) {
		t.Errorf("only %d of %d damages were refused", refusals, 2*len(sound))
	}
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

func flipBit(b []byte, i int) []byte {
	b = slices.Clone(b)
	b[i] ^= 1 << (i % 8)
	return b
}

// TestDamagedManifestWitness: what is damaged there vouches for nothing, and does no harm.
func TestDamagedManifestWitness(t *testing.T) {
	testscale.Require(t, testscale.CI)
	base, want := generations(t)
	path := named(t, base, witness.FileName)
	sound := ReadFile(t, base, path)
	for i := range sound {
		for _, damaged := range [][]byte{flipBit(sound, i), sound[:i]} {
			fs := base.CrashClone(vfs.CrashCloneCfg{})
			replaceFile(t, fs, path, damaged)
			if refused, got := opensRight(t, fs, want); refused || !slices.Equal(got, want) {
				t.Errorf("byte %d: refused %v, %v, want %v", i, refused, got, want)
			}
		}
	}
}

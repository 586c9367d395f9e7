package direct

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/blob"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Each test here shows that bare Pebble still needs one of the workarounds in DESIGN.md.

func still(t *testing.T, holds bool, saw any) {
	t.Helper()
	if !holds {
		t.Errorf("Pebble has changed, so this test's workaround in DESIGN.md may go: got %v", saw)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func panicOf(do func()) (p any) {
	defer func() { p = recover() }()
	do()
	return nil
}

const (
	bareRows           = 100
	smallRow, largeRow = 400, 1000 // bytes; a large row goes to a blob file
)

func bareOptions(fs vfs.FS) *pebble.Options {
	o := &pebble.Options{
		FS: fs, FormatMajorVersion: pebble.FormatValueSeparation, Logger: quietLogger{pebble.DefaultLogger},
		DisableAutomaticCompactions: true, DisableTableStats: true,
		EventListener: &pebble.EventListener{DataCorruption: func(pebble.DataCorruptionInfo) {}},
	}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: largeRow, MaxBlobReferenceDepth: 9, TargetGarbageRatio: 1}
	}
	return o
}

func openBare(t *testing.T, o *pebble.Options) *pebble.DB {
	db := must(pebble.Open("db", o))
	t.Cleanup(func() { check(t, db.Close()) })
	return db
}

// bareStore returns a closed store, to which the same rows were flushed some times.
func bareStore(t *testing.T, flushes, rowBytes int) vfs.FS {
	fs := vfs.NewMem()
	db := must(pebble.Open("db", bareOptions(fs)))
	for range flushes {
		for n := range uint64(bareRows) {
			check(t, db.Set(testKey(n), fmt.Appendf(nil, "%*d.", rowBytes, n), nil))
		}
		check(t, db.Flush())
	}
	check(t, db.Close())
	return fs
}

// firstFile returns the path and the content of the oldest file with a text in its name.
func firstFile(t *testing.T, fs vfs.FS, dir, text string) (string, []byte) {
	names := slices.DeleteFunc(must(fs.List(dir)), func(name string) bool { return !strings.Contains(name, text) })
	path := fs.PathJoin(dir, slices.Min(names))
	f := must(fs.Open(path))
	defer func() { check(t, f.Close()) }()
	return path, must(io.ReadAll(f))
}

func editFile(t *testing.T, fs vfs.FS, text string, edit func([]byte) []byte) {
	path, b := firstFile(t, fs, "db", text)
	f := must(fs.Create(path, vfs.WriteCategoryUnspecified))
	must(f.Write(edit(b)))
	check(t, f.Close())
}

func flipRow50(b []byte) []byte {
	b[bytes.Index(b, []byte(" 50."))] ^= 1
	return b
}

func TestPebbleKeepsAJobOnOneGoroutine(t *testing.T) {
	check(t, probe(Job))
	var calls atomic.Int64
	if probe(func() string { return fmt.Sprint(calls.Add(1)) }) == nil {
		t.Error("the probe accepts jobs that change goroutines")
	}
	codec, policy := reflect.TypeOf(pebble.LevelOptions{}.Compression), reflect.TypeFor[pebble.SpanPolicy]()
	still(t, codec.NumIn() == 0 && policy.NumField() == 3, "a codec's callback or a span policy of another shape")
}

func TestPebbleHidesTheSizesOfReferences(t *testing.T) {
	info := reflect.TypeFor[*pebble.TableInfo]()
	_, private := info.Elem().FieldByName("blobReferences")
	still(t, private && info.NumMethod() == 1, info.NumMethod())
}

func TestPebbleRetriesAtOnce(t *testing.T) {
	needsDirect(t)
	for _, compacts := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const failures = 10
			var reads, failed atomic.Int64
			o := bareOptions(errorfs.Wrap(bareStore(t, 4, smallRow), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && InRetriedJob() && failed.Load() < failures {
					reads.Add(1)
					return errorfs.ErrInjected
				}
				return nil
			})))
			o.DisableAutomaticCompactions, o.DisableTableStats = !compacts, compacts
			o.EventListener.BackgroundError = func(error) { failed.Add(1) }
			openBare(t, o)
			synctest.Wait() // no time passes
			still(t, failed.Load() >= failures, reads.Load())
		})
	}
}

func TestPebbleListsNoFilesWhileOneIsMissing(t *testing.T) {
	fs := bareStore(t, 1, largeRow)
	path, content := firstFile(t, fs, "db", ".sst")
	check(t, fs.Remove(path))
	o := bareOptions(fs)
	_, err := pebble.Open("db", o)
	still(t, err != nil && !pebble.IsCorruptionError(err), err)
	o.ReadOnly, o.DisableConsistencyCheck = true, true
	names, sizes, err := LiveFiles("db", o)
	if err != nil || len(names) != 2 || sizes[fs.PathBase(path)] != int64(len(content)) {
		t.Errorf("LiveFiles: %v, %v, %v", names, sizes, err)
	}
	_, err = openBare(t, o).SSTables()
	still(t, err != nil, err)
}

func TestPebbleExcisesMoreAtADamagedBlock(t *testing.T) {
	fs := bareStore(t, 1, smallRow)
	editFile(t, fs, ".sst", flipRow50)
	db := openBare(t, bareOptions(fs))
	err := db.Excise(t.Context(), pebble.KeyRange{Start: testKey(0), End: testKey(50)})
	left := slices.Concat(must(db.SSTables())...)
	still(t, err == nil && len(left) == 0, fmt.Sprint(err, left))
}

func TestPebblePanicsOnABadBlobFile(t *testing.T) {
	damaged, missing := bareStore(t, 1, largeRow), bareStore(t, 1, largeRow)
	editFile(t, damaged, ".blob", func(b []byte) []byte { return b[:len(b)-1] })
	path, _ := firstFile(t, missing, "db", ".blob")
	check(t, missing.Remove(path))
	for _, fs := range []vfs.FS{damaged, missing} {
		it := must(openBare(t, bareOptions(fs)).NewIter(nil))
		it.First()
		p := panicOf(func() { _, _ = it.ValueAndErr() })
		still(t, strings.Contains(fmt.Sprint(p), "unknown metadata type"), p)
		check(t, it.Close())
	}
}

func TestPebblePanicsIfABlobFilesLastWriteFails(t *testing.T) {
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWrite {
			return errorfs.ErrInjected
		}
		return nil
	}))
	file := objstorageprovider.NewFileWritable(must(fs.Create("1.blob", vfs.WriteCategoryUnspecified)))
	w := blob.NewFileWriter(1, file, blob.FileWriterOptions{})
	w.AddValue([]byte("row"))
	still(t, panicOf(func() { _, _ = w.Close() }) != nil, "no panic")
}

func TestPebbleAddsAReferenceThatItRefuses(t *testing.T) {
	file := objstorageprovider.NewFileWritable(must(vfs.NewMem().Create("1.sst", vfs.WriteCategoryUnspecified)))
	w := sstable.NewRawWriter(file, sstable.WriterOptions{TableFormat: sstable.TableFormatPebblev6})
	var second blob.InlineHandle
	second.ReferenceID = 1
	err := w.AddWithBlobHandle(pebble.MakeInternalKey(testKey(1), 1, pebble.InternalKeyKindSet), second, 0, false)
	check(t, w.Close())
	still(t, err != nil && must(w.Metadata()).Properties.NumValuesInBlobFiles == 1, err)
}

func TestPebbleSearchesForAFlippedBit(t *testing.T) {
	fs := bareStore(t, 1, smallRow)
	editFile(t, fs, ".sst", flipRow50)
	_, _, err := openBare(t, bareOptions(fs)).Get(testKey(50))
	info := pebble.ExtractDataCorruptionInfo(err)
	still(t, info != nil && strings.Contains(fmt.Sprintf("%+v", info.Details), "bit flip found"), err)
}

func TestPebbleCheckpointsAnEmptyManifest(t *testing.T) {
	fs := bareStore(t, 1, smallRow)
	for _, name := range must(fs.List("db")) {
		if strings.HasSuffix(name, ".log") { // as the engine's Close does
			check(t, fs.Remove(fs.PathJoin("db", name)))
		}
	}
	check(t, openBare(t, bareOptions(fs)).Checkpoint("copy"))
	_, manifest := firstFile(t, fs, "copy", "MANIFEST")
	still(t, len(manifest) == 0, len(manifest))
}

func TestPebbleAcceptsATruncatedManifest(t *testing.T) {
	fs := bareStore(t, 1, smallRow)
	editFile(t, fs, "MANIFEST", func(b []byte) []byte { return b[:len(b)-1] })
	o := bareOptions(fs)
	o.ReadOnly = true
	names, _, err := LiveFiles("db", o)
	still(t, err == nil && len(names) == 0, err)
}

func TestPebbleTakesDamageForTheEndOfAWAL(t *testing.T) {
	fs := vfs.NewMem()
	db := must(pebble.Open("db", bareOptions(fs)))
	check(t, errors.Join(db.Set(testKey(50), []byte(" 50."), pebble.Sync), db.Set(testKey(51), nil, pebble.Sync), db.Close()))
	editFile(t, fs, ".log", flipRow50)
	_, _, err := openBare(t, bareOptions(fs)).Get(testKey(51))
	still(t, errors.Is(err, pebble.ErrNotFound), err)
}

// TestPebbleSource covers races, for which Pebble has no hooks, and private constants.
func TestPebbleSource(t *testing.T) {
	dir := strings.TrimSpace(string(must(exec.Command("go", "list", "-m", "-f", "{{.Dir}}", pebbleModule).Output())))
	const within = `.*\n(?:(?:\t.*)?\n)*\t.*` // some lines further in the same function
	for name, c := range map[string]struct{ file, pattern string }{
		"publish":    {"db.go", `\) commitApply\(` + within + `mem\.writerUnref\(\)`},
		"MemFS":      {"vfs/mem_fs.go", `\) Link\(` + within + `cloneMu\.RLock` + within + `cloneMu\.RLock`},
		"marker":     {"vfs/atomicfs/marker.go", `\) Move\(` + within + `fs\.Remove\(` + within + `dirFD\.Sync\(`},
		"WAL":        {"record/log_writer.go", `writtenOffset \+= uint64\(len\(data\)\)\n`},
		"readers":    {"sstable/blob/fetcher.go", `const maxCachedReaders = 5\n`},
		"categories": {"compaction.go", `"pebble-memtable-flush"` + within + `"pebble-compaction"`},
		"manifest":   {"internal/manifest/version_edit.go", `tagComparator += 1\s+tagLogNumber += 2\n`},
	} {
		t.Run(name, func(t *testing.T) {
			still(t, regexp.MustCompile(c.pattern).Match(must(os.ReadFile(filepath.Join(dir, c.file)))), "another "+c.file)
		})
	}
}

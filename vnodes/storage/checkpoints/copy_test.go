package checkpoints_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestCopyWithADamagedBlobFile(t *testing.T) {
	fs, tables := disk.Crashable(), []row.StorageID{TestTable}
	e := OpenBlobs(t, fs)
	WriteBlobs(t, e, 20)
	all := len(ReadAll(t, e, AllBlobRows))
	Check(t, errors.Join(e.Checkpoint("copy", tables), e.Close()))
	inspect := func(dir string) (files map[string][]byte, damaged []string) {
		files = map[string][]byte{}
		for _, name := range Must(fs.List(dir)) {
			content := Must(storefile.ReadWhole(fs, dir+"/"+name))
			if files[name] = nil; !checkpoints.HasBlocks(name) {
				files[name] = content
			} else if checkpoints.CheckBlocks(t.Context(), name, bytes.NewReader(content), int64(len(content))) != nil {
				damaged = append(damaged, name)
			}
		}
		Check(t, checkpoints.CheckMetadata(files))
		return files, damaged
	}
	names := Must(fs.List("copy"))
	for _, name := range names {
		files, _ := inspect("copy")
		if delete(files, name); checkpoints.CheckMetadata(files) == nil && !strings.HasPrefix(name, "OPTIONS") {
			t.Errorf("the lack of %s is not noticed", name)
		}
	}
	blob := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, storefile.BlobSuffix) })]
	Spoil(t, fs, "copy/"+blob, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
	if _, damaged := inspect("copy"); !slices.Equal(damaged, []string{blob}) {
		t.Fatalf("damaged: %q", damaged)
	}
	lost := Must(storage.SalvageCopy(t.Context(), fs, "copy", "salvaged", tables))
	_, damaged := inspect("salvaged")
	e = OpenBlobs(t, fs, func(o *core.Options) { o.Dir, o.Still = "salvaged", true })
	defer func() { Check(t, e.Close()) }()
	if rows := len(ReadAll(t, e, AllBlobRows)); len(damaged) > 0 || len(lost) != 1 || rows != all-len(lost)*all/20 {
		t.Errorf("%d rows are left, %v is lost, and %q is damaged", rows, lost, damaged)
	}
}

func TestCheckpointKnowsWhatItLacks(t *testing.T) {
	fs, tables := disk.Crashable(), []row.StorageID{TestTable}
	e := Layered(t, fs)
	defer func() { Check(t, e.Close()) }()
	before, cut := Must(e.Integrity.FlushForCheckpoint(t.Context())), lostspan.Span{Storage: TestTable, First: 1, Last: 2}
	Check(t, e.Integrity.CutOutDamage(t.Context(), []integrity.Damage{{Spans: []lostspan.Span{cut}}}))
	during := Must(e.Integrity.FlushForCheckpoint(t.Context()))
	Check(t, e.Integrity.Regained(e.Loss(), cut))
	got := slices.Concat(before.Lost(tables), during.Lost(tables), Must(e.Integrity.FlushForCheckpoint(t.Context())).Lost(tables))
	if !slices.Equal(got, []lostspan.Span{cut, cut}) {
		t.Errorf("lost: %v", got)
	}
	for _, name := range Must(fs.List(e.Dir)) {
		if _, ok := storefile.ManifestNumber(name); ok {
			Spoil(t, fs, e.Dir+"/"+name, func(b []byte) []byte {
				end, _ := storefile.ScanManifest(b[:len(b)-1])
				return b[:end]
			})
		}
	}
	if err := e.Checkpoint("copy", tables); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Errorf("a checkpoint of a truncated manifest: %v", err)
	}
}

func TestCheckpointHasNoPrivateEntries(t *testing.T) {
	fs := disk.Crashable()
	e := Layered(t, fs)
	defer func() { Check(t, e.Close()) }()
	names := []string{"a", "metalog/entry", "node/id", "security/node_secret", "z"}
	for _, compacted := range []bool{false, true} {
		for _, name := range names {
			Check(t, e.PutSystem(storeapi.Pair{Key: name, Value: []byte(name)}))
		}
		Check(t, e.Flush(t.Context()))
		if lower, upper := keys.TableSpan(0); compacted {
			Check(t, e.DB.Compact(t.Context(), lower, upper, false))
		}
		dir := fmt.Sprint("copy-", compacted)
		Check(t, e.Checkpoint(dir, []row.StorageID{TestTable}))
		copied := Must(storage.Open(core.Options{FS: fs, Dir: dir, Still: true}))
		for i, name := range names {
			if found := Must(copied.GetSystem(name)) != nil; found != (i%2 == 0) {
				t.Errorf("compacted: %v: %s is found: %v", compacted, name, found)
			}
		}
		Check(t, copied.Close())
	}
}

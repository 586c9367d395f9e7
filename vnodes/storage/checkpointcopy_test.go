package storage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestCopyWithADamagedBlobFile(t *testing.T) {
	fs, tables := disk.Crashable(), []row.StorageID{testTable}
	e := openBlobs(t, fs)
	writeBlobs(t, e, 20)
	all := len(readAll(t, e, allBlobRows))
	check(t, errors.Join(e.Checkpoint("copy", tables), e.Close()))
	inspect := func(dir string) (files map[string][]byte, damaged []string) {
		files = map[string][]byte{}
		for _, name := range must(fs.List(dir)) {
			content := must(storefile.ReadWhole(fs, dir+"/"+name))
			if files[name] = nil; !HasBlocks(name) {
				files[name] = content
			} else if CheckBlocks(t.Context(), name, bytes.NewReader(content), int64(len(content))) != nil {
				damaged = append(damaged, name)
			}
		}
		check(t, CheckMetadata(files))
		return files, damaged
	}
	names := must(fs.List("copy"))
	for _, name := range names {
		files, _ := inspect("copy")
		if delete(files, name); CheckMetadata(files) == nil && !strings.HasPrefix(name, "OPTIONS") {
			t.Errorf("the lack of %s is not noticed", name)
		}
	}
	blob := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, storefile.BlobSuffix) })]
	spoil(t, fs, "copy/"+blob, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
	if _, damaged := inspect("copy"); !slices.Equal(damaged, []string{blob}) {
		t.Fatalf("damaged: %q", damaged)
	}
	lost := must(SalvageCopy(t.Context(), fs, "copy", "salvaged", tables))
	_, damaged := inspect("salvaged")
	e = openBlobs(t, fs, func(o *Options) { o.Dir, o.Still = "salvaged", true })
	defer func() { check(t, e.Close()) }()
	if rows := len(readAll(t, e, allBlobRows)); len(damaged) > 0 || len(lost) != 1 || rows != all-len(lost)*all/20 {
		t.Errorf("%d rows are left, %v is lost, and %q is damaged", rows, lost, damaged)
	}
}

func TestCheckpointKnowsWhatItLacks(t *testing.T) {
	fs, tables := disk.Crashable(), []row.StorageID{testTable}
	e := layered(t, fs)
	defer func() { check(t, e.Close()) }()
	before, cut := must(e.Integrity.FlushForCheckpoint(t.Context())), Span{testTable, 1, 2}
	check(t, e.Integrity.CutOutDamage(t.Context(), []Damage{{Spans: []Span{cut}}}))
	during := must(e.Integrity.FlushForCheckpoint(t.Context()))
	check(t, e.Integrity.Regained(e.Loss(), cut))
	got := slices.Concat(before.Lost(tables), during.Lost(tables), must(e.Integrity.FlushForCheckpoint(t.Context())).Lost(tables))
	if !slices.Equal(got, []Span{cut, cut}) {
		t.Errorf("lost: %v", got)
	}
	for _, name := range must(fs.List(e.dir)) {
		if _, ok := storefile.ManifestNumber(name); ok {
			spoil(t, fs, e.dir+"/"+name, func(b []byte) []byte {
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
	e := layered(t, fs)
	defer func() { check(t, e.Close()) }()
	names := []string{"a", "metalog/entry", "node/id", "security/node_secret", "z"}
	for _, compacted := range []bool{false, true} {
		for _, name := range names {
			check(t, e.PutSystem(storeapi.Pair{Key: name, Value: []byte(name)}))
		}
		check(t, e.Flush(t.Context()))
		if lower, upper := keys.TableSpan(0); compacted {
			check(t, e.db.Compact(t.Context(), lower, upper, false))
		}
		dir := fmt.Sprint("copy-", compacted)
		check(t, e.Checkpoint(dir, []row.StorageID{testTable}))
		copied := must(Open(Options{FS: fs, Dir: dir, Still: true}))
		for i, name := range names {
			if found := must(copied.GetSystem(name)) != nil; found != (i%2 == 0) {
				t.Errorf("compacted: %v: %s is found: %v", compacted, name, found)
			}
		}
		check(t, copied.Close())
	}
}

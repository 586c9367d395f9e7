package storage

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// trimmedCopy writes what Trim leaves of the checkpoint "whole" to the directory "trimmed". It returns the files that
// Trim has opened.
func trimmedCopy(t *testing.T, fs disk.FS, tables []row.StorageID) (opened []string) {
	names, err := fs.List("whole")
	check(t, err)
	check(t, fs.MkdirAll("trimmed", 0o700))
	create := func(name string) vfs.File {
		f, err := fs.Create("trimmed/"+name, vfs.WriteCategoryUnspecified)
		check(t, err)
		return f
	}
	trim := Trim{Tables: tables, Metadata: map[string][]byte{}}
	trim.Replace = func(name string, write func(vfs.File) error) error { return write(create(name)) }
	trim.Open = func(name string) (vfs.File, error) {
		opened = append(opened, name)
		return fs.Open("whole/" + name)
	}
	for _, name := range names {
		if trim.Metadata[name] = nil; !HasBlocks(name) {
			trim.Metadata[name], err = storefile.ReadWhole(fs, "whole/"+name)
			check(t, err)
		}
	}
	unchanged, manifest, content, err := trim.Run(t.Context())
	check(t, err)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(unchanged))) {
		check(t, fs.Link("whole/"+name, "trimmed/"+name))
	}
	f := create(manifest)
	_, err = io.Copy(f, bytes.NewReader(content))
	check(t, err)
	check(t, f.Close())
	return opened
}

func TestTrimmedCheckpointReadsAlikeAndHasNothingElse(t *testing.T) {
	const before, between, inBlobs, after = testTable - 1, testTable + 1, testTable + 2, testTable + 3
	kinds := map[row.StorageID]TableKind{before: OnDisk, testTable: OnDisk, between: OnDisk, inBlobs: InBlobFiles, after: OnDisk}
	wanted, fs := []row.StorageID{testTable, inBlobs}, disk.Memory()
	open := func(dir string) *Engine {
		e, err := Open(Options{FS: fs, Dir: dir, Still: true, CacheBytes: minCacheBytes, Fatal: func(err error) { t.Error(err) }})
		check(t, err)
		check(t, e.SetTables(kinds, after))
		t.Cleanup(func() { check(t, e.Close()) })
		return e
	}
	e, secrets := open("data"), []string{rand.Text()}
	check(t, e.PutSystem(storeapi.Pair{Key: storeapi.TableEntry(before, "vote"), Value: []byte(secrets[0])}))
	for round := range int64(3) { // Each flush adds SSTables that hide or complete rows of the earlier ones.
		for i := range 20 {
			key := fmt.Sprint("key", i+10*int(round))
			apply(t, e, insert(testTable, key, "c", round+1, rand.Text()), insert(inBlobs, key, "c", round+1, strings.Repeat(rand.Text(), 200)))
		}
		for _, id := range []row.StorageID{before, between, after} {
			secrets = append(secrets, rand.Text(), rand.Text())
			apply(t, e, insert(id, secrets[len(secrets)-2], "c", 1, secrets[len(secrets)-1]))
		}
		if round == 1 {
			check(t, e.DeleteRange(testTable, tokenRangeOf("key3")))
			apply(t, e, headerMutation(testTable, "key4", row.Header{Static: insert(0, "", "", 9, "static").Rows[0].Fragment}))
		}
		check(t, e.Flush(t.Context()))
	}
	for _, id := range wanted { // These SSTables become parts of their files.
		lower, upper := keys.AppendRangeBounds(nil, nil, id, tokenRangeOf("key25"))
		check(t, e.db.Excise(t.Context(), pebble.KeyRange{Start: lower, End: upper}))
	}
	apply(t, e, insert(testTable, "alone", "c", 5, "in a file of its own"))
	check(t, e.Flush(t.Context()))
	check(t, e.Checkpoint("whole", wanted))

	opened := trimmedCopy(t, fs, wanted)
	names, err := fs.List("trimmed")
	check(t, err)
	if isBlob := func(name string) bool { return strings.HasSuffix(name, storefile.BlobSuffix) }; !slices.ContainsFunc(names, isBlob) ||
		slices.ContainsFunc(opened, isBlob) {
		t.Errorf("the copy has %q, and %q were opened", names, opened)
	}
	for _, name := range names {
		content, err := storefile.ReadWhole(fs, "trimmed/"+name)
		check(t, err)
		if slices.ContainsFunc(secrets, func(secret string) bool { return bytes.Contains(content, []byte(secret)) }) {
			t.Errorf("%s has a key or a value of another table", name)
		}
	}
	trimmed := open("trimmed")
	for id := range kinds {
		spec := storeapi.ReadSpec{Storage: id, Range: everything, Now: testNow}
		var want []readRow
		if slices.Contains(wanted, id) {
			want = readAll(t, e, spec)
		}
		if got := readAll(t, trimmed, spec); !slices.Equal(got, want) {
			t.Errorf("the copy has %d rows of table %d, want %d", len(got), id, len(want))
		}
	}
	if vote, err := trimmed.GetSystem(storeapi.TableEntry(before, "vote")); vote != nil || err != nil {
		t.Errorf("the copy has the vote %q: %v", vote, err)
	}
}

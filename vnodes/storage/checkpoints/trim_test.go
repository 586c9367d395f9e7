package checkpoints_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// trimmedCopy writes what Trim leaves of the checkpoint "whole" to the directory "trimmed". It returns the files that
// Trim has opened.
func trimmedCopy(t *testing.T, fs disk.FS, tables []row.StorageID) (opened []string) {
	names, err := fs.List("whole")
	Check(t, err)
	Check(t, fs.MkdirAll("trimmed", 0o700))
	create := func(name string) vfs.File {
		f, err := fs.Create("trimmed/"+name, vfs.WriteCategoryUnspecified)
		Check(t, err)
		return f
	}
	trim := checkpoints.Trim{Tables: tables, Metadata: map[string][]byte{}}
	trim.Replace = func(name string, write func(vfs.File) error) error { return write(create(name)) }
	trim.Open = func(name string) (vfs.File, error) {
		opened = append(opened, name)
		return fs.Open("whole/" + name)
	}
	for _, name := range names {
		if trim.Metadata[name] = nil; !checkpoints.HasBlocks(name) {
			trim.Metadata[name], err = storefile.ReadWhole(fs, "whole/"+name)
			Check(t, err)
		}
	}
	unchanged, manifest, content, err := trim.Run(t.Context())
	Check(t, err)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(unchanged))) {
		Check(t, fs.Link("whole/"+name, "trimmed/"+name))
	}
	f := create(manifest)
	_, err = io.Copy(f, bytes.NewReader(content))
	Check(t, err)
	Check(t, f.Close())
	return opened
}

func TestTrimmedCheckpointReadsAlikeAndHasNothingElse(t *testing.T) {
	const before, between, inBlobs, after = TestTable - 1, TestTable + 1, TestTable + 2, TestTable + 3
	kinds := map[row.StorageID]core.TableKind{before: core.OnDisk, TestTable: core.OnDisk, between: core.OnDisk, inBlobs: core.InBlobFiles, after: core.OnDisk}
	wanted, fs := []row.StorageID{TestTable, inBlobs}, disk.Memory()
	open := func(dir string) *storage.Engine {
		e, err := storage.Open(core.Options{FS: fs, Dir: dir, Still: true, CacheBytes: core.MinCacheBytes, Fatal: func(err error) { t.Error(err) }})
		Check(t, err)
		Check(t, e.SetTables(kinds, after))
		t.Cleanup(func() { Check(t, e.Close()) })
		return e
	}
	e, secrets := open("data"), []string{rand.Text()}
	Check(t, e.PutSystem(storeapi.Pair{Key: storeapi.TableEntry(before, "vote"), Value: []byte(secrets[0])}))
	for round := range int64(3) { // Each flush adds SSTables that hide or complete rows of the earlier ones.
		for i := range 20 {
			key := fmt.Sprint("key", i+10*int(round))
			Apply(t, e, Insert(TestTable, key, "c", round+1, rand.Text()), Insert(inBlobs, key, "c", round+1, strings.Repeat(rand.Text(), 200)))
		}
		for _, id := range []row.StorageID{before, between, after} {
			secrets = append(secrets, rand.Text(), rand.Text())
			Apply(t, e, Insert(id, secrets[len(secrets)-2], "c", 1, secrets[len(secrets)-1]))
		}
		if round == 1 {
			Check(t, e.DeleteRange(TestTable, TokenRangeOf("key3")))
			Apply(t, e, HeaderMutation(TestTable, "key4", row.Header{Static: Insert(0, "", "", 9, "static").Rows[0].Fragment}))
		}
		Check(t, e.Flush(t.Context()))
	}
	for _, id := range wanted { // These SSTables become parts of their files.
		lower, upper := keys.AppendRangeBounds(nil, nil, id, TokenRangeOf("key25"))
		Check(t, e.DB.Excise(t.Context(), pebble.KeyRange{Start: lower, End: upper}))
	}
	Apply(t, e, Insert(TestTable, "alone", "c", 5, "in a file of its own"))
	Check(t, e.Flush(t.Context()))
	Check(t, e.Checkpoint("whole", wanted))

	opened := trimmedCopy(t, fs, wanted)
	names, err := fs.List("trimmed")
	Check(t, err)
	if isBlob := func(name string) bool { return strings.HasSuffix(name, storefile.BlobSuffix) }; !slices.ContainsFunc(names, isBlob) ||
		slices.ContainsFunc(opened, isBlob) {
		t.Errorf("the copy has %q, and %q were opened", names, opened)
	}
	for _, name := range names {
		content, err := storefile.ReadWhole(fs, "trimmed/"+name)
		Check(t, err)
		if slices.ContainsFunc(secrets, func(secret string) bool { return bytes.Contains(content, []byte(secret)) }) {
			t.Errorf("%s has a key or a value of another table", name)
		}
	}
	trimmed := open("trimmed")
	for id := range kinds {
		spec := storeapi.ReadSpec{Storage: id, Range: Everything, Now: TestNow}
		var want []ReadRow
		if slices.Contains(wanted, id) {
			want = ReadAll(t, e, spec)
		}
		if got := ReadAll(t, trimmed, spec); !slices.Equal(got, want) {
			t.Errorf("the copy has %d rows of table %d, want %d", len(got), id, len(want))
		}
	}
	if vote, err := trimmed.GetSystem(storeapi.TableEntry(before, "vote")); vote != nil || err != nil {
		t.Errorf("the copy has the vote %q: %v", vote, err)
	}
}

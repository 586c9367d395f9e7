package integrity_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// killedStore has the row "old", a deleted row and 100 votes in SSTables, and the rows "a" to "c" in its WAL.
type killedStore struct {
	core.Options
	log, manifest, entries string
}

func newKilledStore(t *testing.T) killedStore {
	fs, random := disk.Crashable(), rand.NewChaCha8([32]byte{})
	e := OpenTest(t, fs, Uncompacted, func(o *core.Options) { o.CopyManifest = true })
	pairs := []storeapi.Pair{{Key: "schema/1", Value: []byte("first")}, {Key: "schema/gone", Value: []byte("x")}}
	for i := range 100 {
		pairs = append(pairs, storeapi.Pair{Key: storeapi.TableEntry(TestTable, fmt.Sprint(i)), Value: make([]byte, 400)})
		Must(random.Read(pairs[len(pairs)-1].Value))
	}
	Apply(t, e, Insert(TestTable, "old", "c", 1, "old"), Insert(TestTable, "deleted", "c", 1, "deleted"),
		HeaderMutation(TestTable, "deleted", row.Header{Deletion: 2}))
	Check(t, errors.Join(e.PutSystem(pairs...), e.Integrity.CopyEntries("schema/"), e.Flush(t.Context())))
	for _, key := range []string{"a", "b", "c"} {
		Apply(t, e, Insert(TestTable, key, "c", 1, "row "+key+strings.Repeat(".", wal.BlockBytes/2)))
	}
	Check(t, e.PutSystem(storeapi.Pair{Key: "schema/2", Value: []byte("second")}, storeapi.Pair{Key: "schema/gone"}))
	manifest, _ := e.FS.Witness.Manifest()
	s := killedStore{log: currentLog(e), manifest: fs.PathJoin(e.Dir, storefile.ManifestName(manifest))}
	for _, f := range Must(e.SSTables()) {
		if keys.TableOf(f.Smallest.UserKey) == 0 {
			s.entries = e.PathOf(&f)
		}
	}
	s.Options = core.Options{FS: afterKill(fs), Dir: e.Dir, CacheBytes: core.MinCacheBytes, RowBytes: 1}
	Check(t, e.Close())
	return s
}

func (s killedStore) want(t *testing.T, rows string, minVotes int) {
	t.Helper()
	e := OpenTest(t, s.FS)
	var keys, schema []string
	for _, r := range ReadAll(t, e, storeapi.ReadSpec{Storage: TestTable, Range: Everything}) {
		if r.Key != "deleted" && r.Clustering == "c" {
			keys = append(keys, r.Key)
		}
	}
	slices.Sort(keys)
	votes := 0
	Check(t, e.ScanSystem(storeapi.TableEntries, func(string, []byte) bool { votes++; return true }))
	Check(t, e.ScanSystem("schema/", func(_ string, v []byte) bool { schema = append(schema, string(v)); return true }))
	if strings.Join(keys, " ") != rows || votes < minVotes || fmt.Sprint(schema) != "[first second]" ||
		!e.Table(TestTable).HasHeaders.Load() || len(Scrubbed(t, e)) > 0 {
		t.Errorf("rows %v, %d votes, schema %v, damage %v", keys, votes, schema, Scrubbed(t, e))
	}
	Check(t, e.Close())
}

func (s killedStore) contents() map[string]string {
	all := map[string]string{}
	for _, name := range Must(s.FS.List(s.Dir)) {
		all[name] = string(Must(storefile.ReadWhole(s.FS, s.FS.PathJoin(s.Dir, name))))
	}
	return all
}

func xorText(text string, mask byte) func([]byte) []byte {
	return func(b []byte) []byte { b[bytes.Index(b, []byte(text))] ^= mask; return b }
}

func xorMiddle(b []byte) []byte { b[len(b)/2] ^= 1; return b }

func TestRescueLosesOnlyWhatIsDamaged(t *testing.T) {
	sound, gone := newKilledStore(t), func([]byte) []byte { return nil }
	whole, token := []lostspan.Span{lostspan.WholeTable(TestTable)}, TokenOf([]byte("b"))
	for name, c := range map[string]struct {
		file  string
		how   func([]byte) []byte
		rows  string
		votes int
		lost  []lostspan.Span
	}{
		"a bit of a row":    {sound.log, xorText("row b", 4), "a c old", 100, []lostspan.Span{{Storage: TestTable, First: token, Last: token}}},
		"a byte of a row":   {sound.log, xorText("row a", 0xFF), "b c old", 100, whole},
		"the last commit":   {sound.log, xorText("second", 1), "a b c old", 100, nil},
		"a witness":         {sound.log, xorText("nodedbW1", 0xFF), "a b c old", 100, nil},
		"a truncated log":   {sound.log, func(b []byte) []byte { return b[:wal.BlockBytes] }, "a old", 100, whole},
		"no log":            {sound.log, gone, "old", 100, whole},
		"the manifest":      {sound.manifest, xorMiddle, "a b c old", 100, nil},
		"no manifest":       {sound.manifest, gone, "a b c old", 100, nil},
		"votes":             {sound.entries, xorMiddle, "a b c old", 75, nil},
		"the first entries": {sound.entries, func(b []byte) []byte { b[9] ^= 1; return b }, "a b c old", 75, nil},
		"no entries":        {sound.entries, gone, "a b c old", 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := sound
			s.FS = afterKill(sound.FS.(*disk.MemFS))
			Spoil(t, s.FS, c.file, c.how)
			before := s.contents()
			look := func(e *storage.Engine, r integrity.Rescued) error {
				if len(r.Files) != 1 || r.NoCopy || !slices.Equal(e.Integrity.LostSpans(r.Files[0], TestTable), c.lost) {
					t.Errorf("got %+v, want the loss of %v", r, c.lost)
				}
				return nil
			}
			if Check(t, storage.TryRescue(t.Context(), s.Options, "trial/store", look)); !maps.Equal(before, s.contents()) {
				t.Error("the trial has changed the store")
			}
			Must(storage.Rescue(t.Context(), s.Options, storage.RescueOptions{KeepIn: "kept", Finish: look}))
			s.want(t, c.rows, c.votes)
			base := s.FS.PathBase(c.file)
			if kept, _ := storefile.ReadWhole(s.FS, s.FS.PathJoin(s.FS.PathDir(s.Dir), "kept", base)); string(kept) != before[base] {
				t.Error("the damaged file was not kept")
			}
		})
	}
}

func TestRescueSurvivesPowerLosses(t *testing.T) {
	s := newKilledStore(t)
	Spoil(t, s.FS, s.log, xorText("row b", 1))
	Spoil(t, s.FS, s.entries, xorMiddle)
	Spoil(t, s.FS, s.manifest, xorMiddle)
	Check(t, disk.SyncDir(s.FS, s.Dir))
	var mu sync.Mutex
	var states []*disk.MemFS
	mem, finished := afterKill(s.FS.(*disk.MemFS)), false
	s.FS = disk.Watch(mem, func(op disk.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Phase == disk.After && !finished {
			states = append(states, Must(disk.Cut{Keep: len(states) % 2 * 100}.Clone(mem)))
		}
		return nil
	})
	Must(storage.Rescue(t.Context(), s.Options, storage.RescueOptions{Finish: func(*storage.Engine, integrity.Rescued) error {
		mu.Lock()
		defer mu.Unlock()
		finished = true
		return nil
	}}))
	for i := 0; i < len(states); i += max(1, len(states)/testscale.Count(8, 40, 1000)) {
		s.FS = states[i]
		if _, err := storage.OpenToScrub(s.Options); !errors.Is(err, storeapi.ErrCorrupt) {
			t.Fatalf("step %d: the store opens: %v", i, err)
		}
		if r := Must(storage.Rescue(t.Context(), s.Options, storage.RescueOptions{})); len(r.Files) != 3 {
			t.Fatalf("step %d: %+v", i, r)
		}
		s.want(t, "a c old", 75)
	}
}

func TestRescueUsesNoIncompleteCopy(t *testing.T) {
	s, shorten := newKilledStore(t), func(b []byte) []byte { return b[:len(b)-1] }
	Spoil(t, s.FS, s.entries, xorMiddle)
	Spoil(t, s.FS, s.FS.PathJoin(s.Dir, core.EntryCopyFile), shorten)
	other := s.Options
	Check(t, disk.SyncDir(s.FS, s.Dir))
	other.FS = afterKill(s.FS.(*disk.MemFS))
	if !Must(storage.Rescue(t.Context(), s.Options, storage.RescueOptions{})).NoCopy {
		t.Error("a truncated copy of the entries was used")
	}
	s.want(t, "a b c old", 75)
	Spoil(t, other.FS, s.manifest, xorMiddle)
	Spoil(t, other.FS, strings.Replace(s.manifest, "MANIFEST-", storefile.ManifestCopyPrefix, 1), shorten)
	if _, err := storage.Rescue(t.Context(), other, storage.RescueOptions{}); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Errorf("with a truncated copy of the manifest: %v", err)
	}
}

func TestRescueCopyOfEntriesIsBounded(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	Check(t, e.Integrity.CopyEntries("schema/"))
	for i := range 20 {
		Check(t, e.PutSystem(storeapi.Pair{Key: fmt.Sprint("schema/", i%3), Value: bytes.Repeat([]byte{byte(i)}, core.EntryCopyBytes/2)}))
	}
	size := Must(e.FS.Stat(e.Copied.Path())).Size()
	if int(size) > 5*core.EntryCopyBytes || !Must(e.Copied.Restore()) {
		t.Errorf("the copy has %d bytes, or is incomplete", size)
	}
	for i := 17; i < 20; i++ {
		if got := Must(e.GetSystem(fmt.Sprint("schema/", i%3)))[0]; got != byte(i) {
			t.Errorf("got value %d, want %d", got, i)
		}
	}
	Check(t, e.Close())
}

// Pebble commits a batch of half a memtable or more by another path.
func TestRescueRestoresALargeEntry(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := OpenTest(t, disk.Crashable())
	value := bytes.Repeat([]byte{7}, int(e.MemTableSize/2))
	Check(t, errors.Join(e.Integrity.CopyEntries("schema/"), e.PutSystem(storeapi.Pair{Key: "schema/1", Value: value})))
	Check(t, e.DB.Delete(keys.AppendSystem(nil, keys.SpaceSystem, "schema/1"), nil))
	if !Must(e.Copied.Restore()) || !bytes.Equal(Must(e.GetSystem("schema/1")), value) {
		t.Error("the entry was not restored")
	}
	Check(t, e.Close())
}

package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// killedStore has the row "old", a deleted row and 100 votes in SSTables, and the rows "a" to "c" in its WAL.
type killedStore struct {
	Options
	log, manifest, entries string
}

func newKilledStore(t *testing.T) killedStore {
	fs, random := disk.Crashable(), rand.NewChaCha8([32]byte{})
	e := openTest(t, fs, uncompacted, func(o *Options) { o.CopyManifest = true })
	pairs := []storeapi.Pair{{Key: "schema/1", Value: []byte("first")}, {Key: "schema/gone", Value: []byte("x")}}
	for i := range 100 {
		pairs = append(pairs, storeapi.Pair{Key: storeapi.TableEntry(testTable, fmt.Sprint(i)), Value: make([]byte, 400)})
		must(random.Read(pairs[len(pairs)-1].Value))
	}
	apply(t, e, insert(testTable, "old", "c", 1, "old"), insert(testTable, "deleted", "c", 1, "deleted"),
		headerMutation(testTable, "deleted", row.Header{Deletion: 2}))
	check(t, errors.Join(e.PutSystem(pairs...), e.Integrity.CopyEntries("schema/"), e.Flush(t.Context())))
	for _, key := range []string{"a", "b", "c"} {
		apply(t, e, insert(testTable, key, "c", 1, "row "+key+strings.Repeat(".", wal.BlockBytes/2)))
	}
	check(t, e.PutSystem(storeapi.Pair{Key: "schema/2", Value: []byte("second")}, storeapi.Pair{Key: "schema/gone"}))
	manifest, _ := e.fs.witness.Manifest()
	s := killedStore{log: e.log.Load().log.name, manifest: fs.PathJoin(e.dir, storefile.ManifestName(manifest))}
	for _, f := range must(e.files()) {
		if keys.TableOf(f.Smallest.UserKey) == 0 {
			s.entries = e.pathOf(&f)
		}
	}
	s.Options = Options{FS: afterKill(fs), Dir: e.dir, CacheBytes: minCacheBytes, RowBytes: 1}
	check(t, e.Close())
	return s
}

func (s killedStore) want(t *testing.T, rows string, minVotes int) {
	t.Helper()
	e := openTest(t, s.FS)
	var keys, schema []string
	for _, r := range readAll(t, e, storeapi.ReadSpec{Storage: testTable, Range: everything}) {
		if r.key != "deleted" && r.clustering == "c" {
			keys = append(keys, r.key)
		}
	}
	slices.Sort(keys)
	votes := 0
	check(t, e.ScanSystem(storeapi.TableEntries, func(string, []byte) bool { votes++; return true }))
	check(t, e.ScanSystem("schema/", func(_ string, v []byte) bool { schema = append(schema, string(v)); return true }))
	if strings.Join(keys, " ") != rows || votes < minVotes || fmt.Sprint(schema) != "[first second]" ||
		!e.table(testTable).headers.Load() || len(scrubbed(t, e)) > 0 {
		t.Errorf("rows %v, %d votes, schema %v, damage %v", keys, votes, schema, scrubbed(t, e))
	}
	check(t, e.Close())
}

func (s killedStore) contents() map[string]string {
	all := map[string]string{}
	for _, name := range must(s.FS.List(s.Dir)) {
		all[name] = string(must(storefile.ReadWhole(s.FS, s.FS.PathJoin(s.Dir, name))))
	}
	return all
}

func xorText(text string, mask byte) func([]byte) []byte {
	return func(b []byte) []byte { b[bytes.Index(b, []byte(text))] ^= mask; return b }
}

func xorMiddle(b []byte) []byte { b[len(b)/2] ^= 1; return b }

func TestRescueLosesOnlyWhatIsDamaged(t *testing.T) {
	sound, gone := newKilledStore(t), func([]byte) []byte { return nil }
	whole, token := []Span{wholeTable(testTable)}, tokenOf([]byte("b"))
	for name, c := range map[string]struct {
		file  string
		how   func([]byte) []byte
		rows  string
		votes int
		lost  []Span
	}{
		"a bit of a row":    {sound.log, xorText("row b", 4), "a c old", 100, []Span{{testTable, token, token}}},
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
			spoil(t, s.FS, c.file, c.how)
			before := s.contents()
			look := func(e *Engine, r Rescued) error {
				if len(r.Files) != 1 || r.NoCopy || !slices.Equal(e.Integrity.LostSpans(r.Files[0], testTable), c.lost) {
					t.Errorf("got %+v, want the loss of %v", r, c.lost)
				}
				return nil
			}
			if check(t, TryRescue(t.Context(), s.Options, "trial/store", look)); !maps.Equal(before, s.contents()) {
				t.Error("the trial has changed the store")
			}
			must(Rescue(t.Context(), s.Options, RescueOptions{KeepIn: "kept", Finish: look}))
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
	spoil(t, s.FS, s.log, xorText("row b", 1))
	spoil(t, s.FS, s.entries, xorMiddle)
	spoil(t, s.FS, s.manifest, xorMiddle)
	check(t, disk.SyncDir(s.FS, s.Dir))
	var mu sync.Mutex
	var states []*disk.MemFS
	mem, finished := afterKill(s.FS.(*disk.MemFS)), false
	s.FS = disk.Watch(mem, func(op disk.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Phase == disk.After && !finished {
			states = append(states, must(disk.Cut{Keep: len(states) % 2 * 100}.Clone(mem)))
		}
		return nil
	})
	must(Rescue(t.Context(), s.Options, RescueOptions{Finish: func(*Engine, Rescued) error {
		mu.Lock()
		defer mu.Unlock()
		finished = true
		return nil
	}}))
	for i := 0; i < len(states); i += max(1, len(states)/testscale.Count(8, 40, 1000)) {
		s.FS = states[i]
		if _, err := OpenToScrub(s.Options); !errors.Is(err, storeapi.ErrCorrupt) {
			t.Fatalf("step %d: the store opens: %v", i, err)
		}
		if r := must(Rescue(t.Context(), s.Options, RescueOptions{})); len(r.Files) != 3 {
			t.Fatalf("step %d: %+v", i, r)
		}
		s.want(t, "a c old", 75)
	}
}

func TestRescueUsesNoIncompleteCopy(t *testing.T) {
	s, shorten := newKilledStore(t), func(b []byte) []byte { return b[:len(b)-1] }
	spoil(t, s.FS, s.entries, xorMiddle)
	spoil(t, s.FS, s.FS.PathJoin(s.Dir, entryCopyFile), shorten)
	other := s.Options
	check(t, disk.SyncDir(s.FS, s.Dir))
	other.FS = afterKill(s.FS.(*disk.MemFS))
	if !must(Rescue(t.Context(), s.Options, RescueOptions{})).NoCopy {
		t.Error("a truncated copy of the entries was used")
	}
	s.want(t, "a b c old", 75)
	spoil(t, other.FS, s.manifest, xorMiddle)
	spoil(t, other.FS, strings.Replace(s.manifest, "MANIFEST-", manifestCopyPrefix, 1), shorten)
	if _, err := Rescue(t.Context(), other, RescueOptions{}); !errors.Is(err, storeapi.ErrCorrupt) {
		t.Errorf("with a truncated copy of the manifest: %v", err)
	}
}

func TestRescueCopyOfEntriesIsBounded(t *testing.T) {
	e := openTest(t, disk.Crashable())
	check(t, e.Integrity.CopyEntries("schema/"))
	for i := range 20 {
		check(t, e.PutSystem(storeapi.Pair{Key: fmt.Sprint("schema/", i%3), Value: bytes.Repeat([]byte{byte(i)}, entryCopyBytes/2)}))
	}
	size := must(e.fs.Stat(e.copied.path())).Size()
	if int(size) > 5*entryCopyBytes || !must(e.copied.restore()) {
		t.Errorf("the copy has %d bytes, or is incomplete", size)
	}
	for i := 17; i < 20; i++ {
		if got := must(e.GetSystem(fmt.Sprint("schema/", i%3)))[0]; got != byte(i) {
			t.Errorf("got value %d, want %d", got, i)
		}
	}
	check(t, e.Close())
}

// Pebble commits a batch of half a memtable or more by another path.
func TestRescueRestoresALargeEntry(t *testing.T) {
	testscale.Require(t, testscale.CI)
	e := openTest(t, disk.Crashable())
	value := bytes.Repeat([]byte{7}, int(e.memTable/2))
	check(t, errors.Join(e.Integrity.CopyEntries("schema/"), e.PutSystem(storeapi.Pair{Key: "schema/1", Value: value})))
	check(t, e.db.Delete(keys.AppendSystem(nil, keys.SpaceSystem, "schema/1"), nil))
	if !must(e.copied.restore()) || !bytes.Equal(must(e.GetSystem("schema/1")), value) {
		t.Error("the entry was not restored")
	}
	check(t, e.Close())
}

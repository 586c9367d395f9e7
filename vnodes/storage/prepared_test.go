package storage

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// prepare returns the finished files of some ascending mutations.
func prepare(e *Engine, ms ...row.Mutation) storeapi.PreparedRows {
	p := must(e.PrepareRows(context.Background(), testTable))
	if err := errors.Join(p.Add(ms), p.Finish()); err != nil {
		panic(err)
	}
	return p
}

// prepareInPages adds a twin's rows in pages of some size, and returns their digest.
func prepareInPages(t *rapid.T, e *Engine, from twin, rows int) (storeapi.PreparedRows, uint64) {
	p := must(e.PrepareRows(context.Background(), testTable))
	spec := storeapi.ReadSpec{Range: everything, WorkLimit: rows}
	for more := true; more; more = spec.After != nil {
		ms, stop, err := row.PageMutations(testTable, from.read(spec))
		failRapid(t, errors.Join(err, p.Add(ms)))
		spec.After = stop
	}
	failRapid(t, p.Finish())
	return p, p.TakeDigest()
}

// ingest prepares any writes, and commits or discards them.
func (s *indexTwin) ingest(t *rapid.T) {
	layer, ms := twin{}, rapid.SliceOfN(rapid.Custom(drawMutation), 1, 20).Draw(t, "mutations")
	for _, m := range ms {
		layer.apply(m)
	}
	discarded, want := prepareInPages(t, s.e, layer, 0)
	discarded.Discard()
	p, got := prepareInPages(t, s.e, layer, rapid.IntRange(1, 5).Draw(t, "page"))
	if got != want {
		t.Fatalf("the digest depends on the pages")
	}
	s.read(t)
	if rapid.Bool().Draw(t, "commits") {
		failRapid(t, p.Commit())
		merged, _, err := row.PageMutations(testTable, layer.read(storeapi.ReadSpec{Range: everything})) // without shadowed rows
		failRapid(t, err)
		for _, m := range merged {
			s.disk.apply(m)
		}
	}
	p.Discard()
	if names := must(s.fs.List("data")); slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, stagedPrefix) }) {
		t.Fatalf("files are left: %v", names)
	}
}

func TestPreparedRowsAreLikeWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(run, log int, file uint64) { sorter.RunBytes, bulkLogBytes, preparedFileBytes = run, log, file }(
		sorter.RunBytes, bulkLogBytes, preparedFileBytes)
	sorter.RunBytes, bulkLogBytes, preparedFileBytes = 2048, 256, 512
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &indexTwin{twinState: twinState{t: t, fs: fs, e: openRapid(t, fs), disk: twin{}, memory: twin{}}}
		defer func() { failRapid(t, s.e.Close()) }()
		s.indexes = []storeapi.Index{valueIndex, lengthIndex}
		failRapid(t, setIndexes(s.e, s.indexes...))
		t.Repeat(map[string]func(*rapid.T){
			"": s.audit, "write": s.write, "ingest": s.ingest, "read": s.read, "find": s.find, "compact": s.compact, "reopen": s.reopen,
		})
	})
}

func TestPreparedRowsHaveTheEntriesOfWholeRowsAndOfViews(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &indexTwin{twinState: twinState{t: t, fs: fs, e: openRapid(t, fs), disk: twin{}, memory: twin{}}}
		defer func() { failRapid(t, s.e.Close()) }()
		failRapid(t, setIndexes(s.e, plainView, pairIndex))
		t.Repeat(map[string]func(*rapid.T){"write": s.write, "ingest": s.ingest, "": func(t *rapid.T) {
			for _, id := range []row.StorageID{plainView.ID, pairIndex.ID} {
				failRapid(t, s.e.Indexes.Audit(context.Background(), id, false, func(found storeapi.Audited) {
					if found.Missing != nil {
						t.Fatalf("rows without their entry in index %d: %v", id, found.Missing)
					}
				}))
			}
		}})
	})
}

func TestPreparedRowsAreRefusedIfTheirEntriesAreOutdated(t *testing.T) {
	for name, change := range map[string]func(*Engine){
		"a write":         func(e *Engine) { apply(t, e, insert(testTable, "k", "c", 1, "old")) },
		"another index":   func(e *Engine) { check(t, setIndexes(e, plainIndex, pairIndex)) },
		"a dropped index": func(e *Engine) { check(t, setIndexes(e)) },
	} {
		e := openTest(t, disk.Memory())
		check(t, setIndexes(e, pairIndex))
		p := prepare(e, insert(testTable, "k", "c", 2, "new"))
		change(e)
		if err := p.Commit(); !errors.Is(err, errTableChanged) {
			t.Errorf("after %s: %v", name, err)
		}
		p.Discard()
		check(t, e.Close())
	}
}

func TestAnEntryThatIsIngestedAgainStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Memory())
		defer func() { check(t, e.Close()) }()
		check(t, setIndexes(e, plainIndex))
		apply(t, e, insert(testTable, "k", "c", 1, "a"), insert(testTable, "k", "c", 2, "b"))
		p := prepare(e, insert(testTable, "k", "c", 3, "a"))
		defer p.Discard()
		disable, err := fault.Enable("storage/entry-looked", p.Commit)
		check(t, err)
		readAll(t, e, *withValue(plainIndex, "a"))
		synctest.Wait()
		if disable(); len(readAll(t, e, *withValue(plainIndex, "a"))) == 0 {
			t.Error("the index has lost the row")
		}
	})
}

func TestValuesThatIngestedRowsOverwriteLeaveTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := openTest(t, disk.Memory())
		defer func() { check(t, e.Close()) }()
		check(t, setIndexes(e, plainIndex))
		const rows = 3000
		for stamp, value := range []string{"a", "b"} {
			time.Sleep(2 * walkEvery) // for the walk of a new index
			var ms []row.Mutation
			for i := range rows {
				ms = append(ms, insert(testTable, "k", strconv.Itoa(rows+i), int64(stamp), value))
			}
			p := prepare(e, ms...)
			check(t, p.Commit())
			p.Discard()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := stored(t, e, plainIndex.ID); n != rows {
			t.Errorf("%d entries, want %d", n, rows)
		}
	})
}

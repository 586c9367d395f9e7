package indexing_test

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
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storage/transfer"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// prepareInPages adds a twin's rows in pages of some size, and returns their digest.
func prepareInPages(t *rapid.T, e *storage.Engine, from Twin, rows int) (storeapi.PreparedRows, uint64) {
	p := Must(e.PrepareRows(context.Background(), TestTable))
	spec := storeapi.ReadSpec{Range: Everything, WorkLimit: rows}
	for more := true; more; more = spec.After != nil {
		ms, stop, err := row.PageMutations(TestTable, from.Read(spec))
		FailRapid(t, errors.Join(err, p.Add(ms)))
		spec.After = stop
	}
	FailRapid(t, p.Finish())
	return p, p.TakeDigest()
}

// ingest prepares any writes, and commits or discards them.
func (s *indexTwin) ingest(t *rapid.T) {
	layer, ms := Twin{}, rapid.SliceOfN(rapid.Custom(DrawMutation), 1, 20).Draw(t, "mutations")
	for _, m := range ms {
		layer.Apply(m)
	}
	discarded, want := prepareInPages(t, s.E, layer, 0)
	discarded.Discard()
	p, got := prepareInPages(t, s.E, layer, rapid.IntRange(1, 5).Draw(t, "page"))
	if got != want {
		t.Fatalf("the digest depends on the pages")
	}
	s.Read(t)
	if rapid.Bool().Draw(t, "commits") {
		FailRapid(t, p.Commit())
		merged, _, err := row.PageMutations(TestTable, layer.Read(storeapi.ReadSpec{Range: Everything})) // without shadowed rows
		FailRapid(t, err)
		for _, m := range merged {
			s.Disk.Apply(m)
		}
	}
	p.Discard()
	if names := Must(s.FS.List("data")); slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, transfer.StagedPrefix) }) {
		t.Fatalf("files are left: %v", names)
	}
}

func TestPreparedRowsAreLikeWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(run, log int, file uint64) {
		sorter.RunBytes, transfer.BulkLogBytes, transfer.PreparedFileBytes = run, log, file
	}(
		sorter.RunBytes, transfer.BulkLogBytes, transfer.PreparedFileBytes)
	sorter.RunBytes, transfer.BulkLogBytes, transfer.PreparedFileBytes = 2048, 256, 512
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &indexTwin{TwinState: TwinState{T: t, FS: fs, E: OpenRapid(t, fs), Disk: Twin{}, Memory: Twin{}}}
		defer func() { FailRapid(t, s.E.Close()) }()
		s.indexes = []storeapi.Index{ValueIndex, LengthIndex}
		FailRapid(t, SetIndexes(s.E, s.indexes...))
		t.Repeat(map[string]func(*rapid.T){
			"": s.audit, "write": s.Write, "ingest": s.ingest, "read": s.Read, "find": s.find, "compact": s.Compact, "reopen": s.reopen,
		})
	})
}

func TestPreparedRowsHaveTheEntriesOfWholeRowsAndOfViews(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &indexTwin{TwinState: TwinState{T: t, FS: fs, E: OpenRapid(t, fs), Disk: Twin{}, Memory: Twin{}}}
		defer func() { FailRapid(t, s.E.Close()) }()
		FailRapid(t, SetIndexes(s.E, plainView, PairIndex))
		t.Repeat(map[string]func(*rapid.T){"write": s.Write, "ingest": s.ingest, "": func(t *rapid.T) {
			for _, id := range []row.StorageID{plainView.ID, PairIndex.ID} {
				FailRapid(t, s.E.Indexes.Audit(context.Background(), id, false, func(found storeapi.Audited) {
					if found.Missing != nil {
						t.Fatalf("rows without their entry in index %d: %v", id, found.Missing)
					}
				}))
			}
		}})
	})
}

func TestPreparedRowsAreRefusedIfTheirEntriesAreOutdated(t *testing.T) {
	for name, change := range map[string]func(*storage.Engine){
		"a write":         func(e *storage.Engine) { Apply(t, e, Insert(TestTable, "k", "c", 1, "old")) },
		"another index":   func(e *storage.Engine) { Check(t, SetIndexes(e, PlainIndex, PairIndex)) },
		"a dropped index": func(e *storage.Engine) { Check(t, SetIndexes(e)) },
	} {
		e := OpenTest(t, disk.Memory())
		Check(t, SetIndexes(e, PairIndex))
		p := Prepare(e, Insert(TestTable, "k", "c", 2, "new"))
		change(e)
		if err := p.Commit(); !errors.Is(err, transfer.ErrTableChanged) {
			t.Errorf("after %s: %v", name, err)
		}
		p.Discard()
		Check(t, e.Close())
	}
}

func TestAnEntryThatIsIngestedAgainStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Memory())
		defer func() { Check(t, e.Close()) }()
		Check(t, SetIndexes(e, PlainIndex))
		Apply(t, e, Insert(TestTable, "k", "c", 1, "a"), Insert(TestTable, "k", "c", 2, "b"))
		p := Prepare(e, Insert(TestTable, "k", "c", 3, "a"))
		defer p.Discard()
		disable, err := fault.Enable("storage/entry-looked", p.Commit)
		Check(t, err)
		ReadAll(t, e, *withValue(PlainIndex, "a"))
		synctest.Wait()
		if disable(); len(ReadAll(t, e, *withValue(PlainIndex, "a"))) == 0 {
			t.Error("the index has lost the row")
		}
	})
}

func TestValuesThatIngestedRowsOverwriteLeaveTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := OpenTest(t, disk.Memory())
		defer func() { Check(t, e.Close()) }()
		Check(t, SetIndexes(e, PlainIndex))
		const rows = 3000
		for stamp, value := range []string{"a", "b"} {
			time.Sleep(2 * indexing.WalkEvery) // for the walk of a new index
			var ms []row.Mutation
			for i := range rows {
				ms = append(ms, Insert(TestTable, "k", strconv.Itoa(rows+i), int64(stamp), value))
			}
			p := Prepare(e, ms...)
			Check(t, p.Commit())
			p.Discard()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := Stored(t, e, PlainIndex.ID); n != rows {
			t.Errorf("%d entries, want %d", n, rows)
		}
	})
}

package indexing_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// indexTwin is a twin whose table has indexes, now and then.
type indexTwin struct {
	TwinState
	indexes []storeapi.Index
	created row.StorageID
}

func (s *indexTwin) change(t *rapid.T) {
	all := []storeapi.Index{ValueIndex, LengthIndex}
	if rapid.Bool().Draw(t, "new ones") {
		s.indexes = nil
		for _, x := range all[:rapid.IntRange(0, 2).Draw(t, "indexes")] {
			s.created++
			x.ID += 2 * s.created
			s.indexes = append(s.indexes, x)
		}
	}
	FailRapid(t, SetIndexes(s.E, s.indexes...))
	FailRapid(t, s.E.Dropper.DropAbsent())
}

func (s *indexTwin) reopen(t *rapid.T) {
	s.Reopen(t)
	FailRapid(t, SetIndexes(s.E, s.indexes...))
}

// find asks by an index, and compares with all rows looked at one by one.
func (s *indexTwin) find(t *rapid.T) {
	spec := DrawSpec(t)
	DrawAfter(t, &spec)
	spec.Storage, spec.NoRows, spec.Count, spec.PartitionRows = TestTable, false, false, 0
	if len(s.indexes) == 0 || spec.OneRow() {
		return
	}
	x := s.indexes[rapid.IntRange(0, len(s.indexes)-1).Draw(t, "index")]
	value := []byte(rapid.SampledFrom([]string{"", "x", "yy", "zz", "none"}).Draw(t, "value"))
	whole := spec
	whole.RowLimit, whole.ByteLimit, whole.WorkLimit = 0, 0, 0
	all, err := FindAll(func(s2 *storeapi.ReadSpec) ([]byte, error) { return s.Disk.Read(WithLargePages(*s2)), nil }, whole)
	FailRapid(t, err)
	want := slices.DeleteFunc(all, func(f Found) bool {
		cell, ok := row.View(f.Row).Find(x.Column)
		return !ok || !cell.LiveAt(TestNow) || !bytes.Equal(x.Term(nil, cell.Value), x.Term(nil, value))
	})
	spec.Match = &storeapi.Match{Index: x.ID, Value: value}
	got, err := FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return s.E.Read(context.Background(), spec, nil) }, spec)
	FailRapid(t, err)
	if !slices.Equal(got, want) {
		t.Fatalf("by the index of column %d, value %q, spec %+v:\n got %q\nwant %q", x.Column, value, spec, got, want)
	}
	snapshot := s.E.NewSnapshot()
	got, err = FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(context.Background(), spec, nil) }, spec)
	FailRapid(t, errors.Join(err, snapshot.Close()))
	if !slices.Equal(got, want) {
		t.Fatalf("by a scan for column %d, value %q, spec %+v:\n got %q\nwant %q", x.Column, value, spec, got, want)
	}
}

// audit looks for the entry of each cell.
func (s *indexTwin) audit(t *rapid.T) {
	missing, err := missingEntries(s.E)
	if FailRapid(t, err); len(missing) > 0 {
		t.Fatalf("cells without an entry: %q", missing)
	}
}

// missingEntries names the cells of the test table that no index entry leads to.
func missingEntries(e *storage.Engine) (missing []string, err error) {
	rows, err := FindAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return e.Read(context.Background(), spec, nil) }, storeapi.ReadSpec{Storage: TestTable, Range: Everything, Now: TestNow})
	for _, x := range e.Tables.Load().Indexes {
		for _, f := range rows {
			cell, ok := row.View(f.Row).Find(x.Column)
			if !ok || cell.Kind != row.Live {
				continue
			}
			key := append(x.AppendTerm(nil, cell.Value), keys.MarkerRow)
			key = append(key, keys.AppendPrefix(nil, TestTable, TokenOf([]byte(f.Key)), []byte(f.Key))[keys.StorageBytes:]...)
			key = append(key, f.Clustering...)
			_, closer, got := e.DB.Get(key)
			if errors.Is(got, pebble.ErrNotFound) {
				missing = append(missing, f.Key+"/"+f.Clustering)
				continue
			}
			err = errors.Join(err, got, closer.Close())
		}
	}
	return missing, err
}

// TestIndexAgainstTwin writes anything to a table whose indexes come and go, and asks by them.
func TestIndexAgainstTwin(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &indexTwin{TwinState: TwinState{T: t, FS: fs, E: OpenRapid(t, fs), Disk: Twin{}, Memory: Twin{}}}
		defer func() { FailRapid(t, s.E.Close()) }()
		t.Repeat(map[string]func(*rapid.T){
			"":               s.audit,
			"write":          s.Write,
			"write more":     s.Write,
			"find":           s.find,
			"find again":     s.find,
			"change indexes": s.change,
			"flush":          s.Flush,
			"compact":        s.Compact,
			"reopen":         s.reopen,
			"delete range":   s.DeleteRange,
		})
	})
}

// Whatever the order of its writes and deletions, a row has the entry of what they add up to.
func TestIndexOfWholeRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &TwinState{T: t, FS: fs, E: OpenRapid(t, fs), Disk: Twin{}, Memory: Twin{}}
		defer func() { FailRapid(t, s.E.Close()) }()
		s.Write(t)
		FailRapid(t, SetIndexes(s.E, PairIndex))
		t.Repeat(map[string]func(*rapid.T){"write": s.Write, "": func(t *rapid.T) {
			FailRapid(t, s.E.Indexes.Audit(context.Background(), PairIndex.ID, false, func(found storeapi.Audited) {
				if found.Missing != nil {
					t.Fatalf("rows without their entry: %v", found.Missing)
				}
			}))
		}})
	})
}

func TestAReadByIndexEndsIfItsTableIsDroppedMeanwhile(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	defer func() { Check(t, e.Close()) }()
	if err := SetIndexes(e, LengthIndex); err != nil {
		t.Fatal(err)
	}
	dropped := e.Table(TestTable)
	if err := e.SetTables(nil, LengthIndex.ID); err != nil {
		t.Fatal(err)
	}
	spec := &storeapi.ReadSpec{Storage: TestTable, Range: Everything, Match: &storeapi.Match{Index: LengthIndex.ID}}
	if _, _, err := e.ReadWhole(t.Context(), e.DB, dropped, spec, nil); !errors.Is(err, storeapi.ErrDropped) {
		t.Errorf("got %v, want ErrDropped", err)
	}
}

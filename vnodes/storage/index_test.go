package storage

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
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// lengthIndex and valueIndex are indexes of the test table: one whose terms stand for several values, one whose terms are long.
var (
	valueIndex = storeapi.Index{ID: 20, Table: testTable, Column: 1, Term: func(dst, value []byte) []byte {
		return append(append(dst, value...), bytes.Repeat([]byte{0}, 2*storeapi.MaxTermBytes)...)
	}}
	lengthIndex = storeapi.Index{ID: 21, Table: testTable, Column: 2, Term: func(dst, value []byte) []byte { return append(dst, byte(len(value))) }}
)

// setIndexes gives the test table some indexes, and builds them.
func setIndexes(e *Engine, indexes ...storeapi.Index) error {
	highest := max(lengthIndex.ID, e.tables.Load().highest)
	for _, x := range indexes {
		highest = max(highest, x.ID)
	}
	err := e.SetTables(map[row.StorageID]TableKind{testTable: OnDisk, memoryTable: InMemory}, highest, indexes...)
	for _, x := range e.tables.Load().indexes {
		if err := (&build{owner: &e.Indexes, x: x}).run(context.Background()); err != nil {
			panic(err)
		}
	}
	return err
}

// found is a row as an index gives it.
type found struct{ key, clustering, header, row string }

// findAll reads the pages of a spec to the end.
func findAll(read func(*storeapi.ReadSpec) ([]byte, error), spec storeapi.ReadSpec) (rows []found, err error) {
	for range 10_000 {
		page, err := read(&spec)
		if err != nil {
			return nil, err
		}
		var r row.PageReader
		for r.Reset(page); ; {
			event, err := r.Next()
			if err != nil {
				return nil, err
			}
			if event == row.PageEnd {
				break
			}
			if event == row.PageRow {
				rows = append(rows, found{string(r.Key), string(r.Clustering), string(r.HeaderBytes), string(r.Row)})
			}
		}
		if spec.After = r.Stop(); spec.After == nil {
			return rows, nil
		}
	}
	return nil, errors.New("the pages don't end")
}

// indexTwin is a twin whose table has indexes, now and then.
type indexTwin struct {
	twinState
	indexes []storeapi.Index
	created row.StorageID
}

func (s *indexTwin) change(t *rapid.T) {
	all := []storeapi.Index{valueIndex, lengthIndex}
	if rapid.Bool().Draw(t, "new ones") {
		s.indexes = nil
		for _, x := range all[:rapid.IntRange(0, 2).Draw(t, "indexes")] {
			s.created++
			x.ID += 2 * s.created
			s.indexes = append(s.indexes, x)
		}
	}
	failRapid(t, setIndexes(s.e, s.indexes...))
	failRapid(t, s.e.Dropper.dropAbsent())
}

func (s *indexTwin) reopen(t *rapid.T) {
	s.twinState.reopen(t)
	failRapid(t, setIndexes(s.e, s.indexes...))
}

// find asks by an index, and compares with all rows looked at one by one.
func (s *indexTwin) find(t *rapid.T) {
	spec := drawSpec(t)
	drawAfter(t, &spec)
	spec.Storage, spec.NoRows, spec.Count, spec.PartitionRows = testTable, false, false, 0
	if len(s.indexes) == 0 || spec.OneRow() {
		return
	}
	x := s.indexes[rapid.IntRange(0, len(s.indexes)-1).Draw(t, "index")]
	value := []byte(rapid.SampledFrom([]string{"", "x", "yy", "zz", "none"}).Draw(t, "value"))
	whole := spec
	whole.RowLimit, whole.ByteLimit, whole.WorkLimit = 0, 0, 0
	all, err := findAll(func(s2 *storeapi.ReadSpec) ([]byte, error) { return s.disk.read(withLargePages(*s2)), nil }, whole)
	failRapid(t, err)
	want := slices.DeleteFunc(all, func(f found) bool {
		cell, ok := row.View(f.row).Find(x.Column)
		return !ok || !cell.LiveAt(testNow) || !bytes.Equal(x.Term(nil, cell.Value), x.Term(nil, value))
	})
	spec.Match = &storeapi.Match{Index: x.ID, Value: value}
	got, err := findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return s.e.Read(context.Background(), spec, nil) }, spec)
	failRapid(t, err)
	if !slices.Equal(got, want) {
		t.Fatalf("by the index of column %d, value %q, spec %+v:\n got %q\nwant %q", x.Column, value, spec, got, want)
	}
	snapshot := s.e.NewSnapshot()
	got, err = findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return snapshot.Read(context.Background(), spec, nil) }, spec)
	failRapid(t, errors.Join(err, snapshot.Close()))
	if !slices.Equal(got, want) {
		t.Fatalf("by a scan for column %d, value %q, spec %+v:\n got %q\nwant %q", x.Column, value, spec, got, want)
	}
}

// audit looks for the entry of each cell.
func (s *indexTwin) audit(t *rapid.T) {
	missing, err := missingEntries(s.e)
	if failRapid(t, err); len(missing) > 0 {
		t.Fatalf("cells without an entry: %q", missing)
	}
}

// missingEntries names the cells of the test table that no index entry leads to.
func missingEntries(e *Engine) (missing []string, err error) {
	rows, err := findAll(func(spec *storeapi.ReadSpec) ([]byte, error) { return e.Read(context.Background(), spec, nil) }, storeapi.ReadSpec{Storage: testTable, Range: everything, Now: testNow})
	for _, x := range e.tables.Load().indexes {
		for _, f := range rows {
			cell, ok := row.View(f.row).Find(x.Column)
			if !ok || cell.Kind != row.Live {
				continue
			}
			key := append(x.appendTerm(nil, cell.Value), keys.MarkerRow)
			key = append(key, keys.AppendPrefix(nil, testTable, tokenOf([]byte(f.key)), []byte(f.key))[keys.StorageBytes:]...)
			key = append(key, f.clustering...)
			_, closer, got := e.db.Get(key)
			if errors.Is(got, pebble.ErrNotFound) {
				missing = append(missing, f.key+"/"+f.clustering)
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
		s := &indexTwin{twinState: twinState{t: t, fs: fs, e: openRapid(t, fs), disk: twin{}, memory: twin{}}}
		defer func() { failRapid(t, s.e.Close()) }()
		t.Repeat(map[string]func(*rapid.T){
			"":               s.audit,
			"write":          s.write,
			"write more":     s.write,
			"find":           s.find,
			"find again":     s.find,
			"change indexes": s.change,
			"flush":          s.flush,
			"compact":        s.compact,
			"reopen":         s.reopen,
			"delete range":   s.deleteRange,
		})
	})
}

// pairIndex finds a row that exists by the values of both its columns.
var pairIndex = storeapi.Index{ID: 22, Table: testTable, ReadsRows: true,
	Term: func(dst, value []byte) []byte { return append(dst, value...) },
	Values: func(_, _ []byte, v row.View, now int64) [][]byte {
		if len(v) == 0 || !v.LiveAt(now) {
			return nil
		}
		first, _ := v.Find(1)
		second, _ := v.Find(2)
		return [][]byte{slices.Concat(first.Value, []byte("/"), second.Value)}
	}}

// Whatever the order of its writes and deletions, a row has the entry of what they add up to.
func TestIndexOfWholeRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	rapid.Check(t, func(t *rapid.T) {
		fs := disk.Crashable()
		s := &twinState{t: t, fs: fs, e: openRapid(t, fs), disk: twin{}, memory: twin{}}
		defer func() { failRapid(t, s.e.Close()) }()
		s.write(t)
		failRapid(t, setIndexes(s.e, pairIndex))
		t.Repeat(map[string]func(*rapid.T){"write": s.write, "": func(t *rapid.T) {
			failRapid(t, s.e.Indexes.Audit(context.Background(), pairIndex.ID, false, func(found storeapi.Audited) {
				if found.Missing != nil {
					t.Fatalf("rows without their entry: %v", found.Missing)
				}
			}))
		}})
	})
}

func TestAReadByIndexEndsIfItsTableIsDroppedMeanwhile(t *testing.T) {
	e := openTest(t, disk.Crashable())
	defer func() { check(t, e.Close()) }()
	if err := setIndexes(e, lengthIndex); err != nil {
		t.Fatal(err)
	}
	dropped := e.table(testTable)
	if err := e.SetTables(nil, lengthIndex.ID); err != nil {
		t.Fatal(err)
	}
	spec := &storeapi.ReadSpec{Storage: testTable, Range: everything, Match: &storeapi.Match{Index: lengthIndex.ID}}
	if _, _, err := e.readWhole(t.Context(), e.db, dropped, spec, nil); !errors.Is(err, storeapi.ErrDropped) {
		t.Errorf("got %v, want ErrDropped", err)
	}
}

package migrate

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestSnapshotReplacesNoOtherElementsOfAList(t *testing.T) {
	db := nodetest.Start(t)
	options := Options{To: session.Options{Hosts: db.Hosts()}, Only: []string{"formats.wide"}}
	imports := func() error {
		_, err := RunFolder(t.Context(), options, "../sstable/testdata/da.snapshot")
		return err
	}
	for range 2 {
		if err := imports(); err != nil {
			t.Fatal(err)
		}
	}
	const row = " WHERE a = 1 AND b = 'b' AND c = 3"
	db.Exec("UPDATE formats.wide SET l = l + [8]" + row)
	if err := imports(); err != nil {
		t.Fatalf("the table has all elements of the files: %v", err)
	}
	db.Exec("DELETE l[2] FROM formats.wide" + row)
	db.Exec("UPDATE formats.wide USING TIMESTAMP 1790000000000003 SET l = l + [9]" + row) // as from another node's files
	if err := imports(); err == nil || !strings.Contains(err.Error(), "cannot be merged") {
		t.Errorf("got %v, want a refusal", err)
	}
	db.Exec("DELETE l[2] FROM formats.wide" + row) // fails unless the element is still there
}

func TestATombstoneExcusesOnlyItsOwnElementOfAList(t *testing.T) {
	table := oneColumn(types.NewList(types.VarcharType, false))
	column := len(table.Columns) - 1
	cell := func(place byte, value string, time int64) sstable.Cell {
		c := sstable.Cell{Column: column, Path: []byte{3: place, 6: 0x10, 15: 0}, Time: time}
		if value != "" {
			c.Value = []byte(value)
		}
		return c
	}
	a, b, other, later := cell(1, "a", 10), cell(2, "b", 10), cell(3, "other", 10), cell(4, "later", 30)
	noB, newB := cell(2, "", 20), cell(2, "new", 20)
	type list = []sstable.Cell
	for _, test := range []struct {
		name         string
		files, table list
		conflicts    bool
	}{
		{"the deleted element", list{a, b, noB}, list{a, b}, false},
		{"an overwritten element", list{a, b, newB}, list{a, b}, false},
		{"a later element", list{a, b, noB}, list{a, later}, false},
		{"a later element beside only a tombstone", list{noB}, list{later}, false},
		{"another element", list{a, b, noB}, list{a, other}, true},
		{"an element that may be another", list{a, noB}, list{a, other}, true},
		{"an equal element, and two replicas", list{a, b, b, noB}, list{a, b, b}, true},
		{"the deleted element in a list that stays", list{a, b, noB}, list{a, b, later}, true},
		{"only a tombstone", list{noB}, list{a, b}, true},
	} {
		e := &entry{deleted: sstable.None, ranges: sstable.None, row: newMergedRow()}
		e.row.cells = test.files
		e.row.reconcile(table)
		have := &cells.Row{}
		for _, c := range test.table {
			have.Cells = append(have.Cells, cells.Cell{Column: column, Value: c.Value, Time: c.Time})
		}
		l := listCheck{m: &migration{o: &Options{}}, t: &source{Table: table}}
		want := cmp.Or(l.m.liveRow(table, e, 0), &cells.Row{})
		if got := l.conflicts(e, column, want, have, 0); got != test.conflicts {
			t.Errorf("%s: the lists conflict: %v", test.name, got)
		}
	}
}

func TestIndexesWithTextOptionsAreCreatedFirst(t *testing.T) {
	const table, exact = "CREATE TABLE ks.t (k int PRIMARY KEY, v text)", "CREATE INDEX a ON ks.t (v)"
	const folded = "CREATE CUSTOM INDEX b ON ks.t (v) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}"
	got := inCreationOrder([]string{table, exact, folded})
	if !slices.Equal(got, []string{table, folded, exact}) {
		t.Errorf("got %q", got)
	}
}

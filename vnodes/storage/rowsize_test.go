package storage

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/limits"
)

func TestLargestRow(t *testing.T) {
	fs := disk.Crashable()
	e := openTest(t, fs)
	defer func() { check(t, e.Close()) }()
	small, large := partition(testTable, "other"), partition(testTable, "k")
	expect := func(when string, want int) {
		t.Helper()
		if got := e.LargestRow(&small); got != want {
			t.Errorf("%s: %d bytes, want %d", when, got, want)
		}
	}
	expect("before the first read", limits.Mutation)
	apply(t, e, insert(testTable, "other", "a", 1, "1"))
	readAll(t, e, small)
	expect("with small rows", 0)
	apply(t, e, cell(0, 1, 3*largeRow/2))
	expect("after a large write", 2*largeRow)
	apply(t, e, cell(1, 1, largeRow))
	large.Count = true // the page is small, and the row is read all the same
	if _, err := e.Read(t.Context(), &large, nil); err != nil {
		t.Fatal(err)
	}
	expect("after a read of the row that has grown", 3*largeRow)

	apply(t, e, insert(testTable, "other", "a", 2, "2"))
	check(t, e.Close())
	e = openTest(t, fs)
	readAll(t, e, small)
	expect("after a restart", 3*largeRow)
}

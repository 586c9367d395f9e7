package purging_test

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	. "github.com/nodedb/nodedb/vnodes/storage/storetest"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestFreeingChangesNoRead(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := OpenRapid(rt, disk.Crashable())
		defer func() { FailRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{TestTable, MemoryTable}).Draw(rt, "table")
		for range 10 {
			m := DrawMutation(rt)
			m.Storage = id
			FailRapid(rt, ApplyErr(e, m))
		}
		size := rapid.SampledFrom([]int64{1, 1000}).Draw(rt, "size")
		for key, expiry := range map[string]int64{"expired": TestNow, "live": TestNow + 1} {
			var b row.Builder
			b.Add(row.Cell{Column: row.Marker, Timestamp: 1, Expiry: expiry, TTL: 1})
			b.Add(row.Cell{Column: 1, Timestamp: 1, Expiry: expiry, TTL: 1, Value: make([]byte, size)})
			m := row.Mutation{Storage: id, Token: TokenOf([]byte(key)), Key: []byte(key), Rows: []row.Entry{{Fragment: b.Append(nil)}}}
			FailRapid(rt, ApplyErr(e, m))
		}
		read := func(now int64) []ReadRow {
			return ReadAll(t, e, storeapi.ReadSpec{Storage: id, Range: Everything, Now: now})
		}
		sweep := func(upTo int64) int64 {
			census, err := e.Sweep(t.Context(), id, row.Purge{Horizon: row.NoDeletion, FreeUpTo: upTo}, TestNow*1e6, 0, Unpaced)
			FailRapid(rt, err)
			return census.Freed
		}
		written := read(TestNow)
		e.HideExpired(id, func() int64 { return TestNow })
		shown := read(TestNow)
		if !slices.Equal(liveCells(shown, nil), liveCells(written, nil)) || !slices.Equal(read(TestNow+100), shown) {
			rt.Fatal("a read hides a live value")
		}
		sweep(0)
		sweep(0) // finds nothing, so its census is reused
		if !slices.Equal(read(0), written) {
			rt.Fatal("a value is gone before a sweep may free it")
		}
		freesAll := sizes.Current() == "" // of several zones, a sweep skips those with little to free
		if freed := sweep(TestNow); freesAll && freed < size || !slices.Equal(read(TestNow), shown) {
			rt.Fatalf("%d bytes are freed; before %q, after %q", freed, shown, read(TestNow))
		}
		for _, r := range read(TestNow - 1) {
			untouched := !freesAll && slices.Contains(written, r)
			if r.Key == "expired" && !untouched && row.View(r.Row).LiveAt(TestNow-1) {
				rt.Fatal("a slow clock sees the row without its value")
			}
		}
	})
}

func TestTheRowCacheKeepsNoReadersTime(t *testing.T) {
	e := OpenTest(t, disk.Crashable())
	e.HideExpired(TestTable, func() int64 { return TestNow })
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: 1, Expiry: TestNow, TTL: 1, Value: []byte("the value")})
	key := []byte("k")
	if err := ApplyErr(e, row.Mutation{Storage: TestTable, Token: TokenOf(key), Key: key, Rows: []row.Entry{{Fragment: b.Append(nil)}}}); err != nil {
		t.Fatal(err)
	}
	spec := storeapi.ReadSpec{Storage: TestTable, Token: TokenOf(key), Key: key, Slices: []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}}
	for _, spec.Now = range []int64{TestNow, TestNow, TestNow - 1, TestNow - 1, TestNow} {
		page, err := e.Read(t.Context(), &spec, nil)
		if shown := bytes.Contains(page, []byte("the value")); err != nil || shown != (spec.Now < TestNow) {
			t.Errorf("%d s before the expiry, the value is shown: %v; %v", TestNow-spec.Now, shown, err)
		}
	}
}

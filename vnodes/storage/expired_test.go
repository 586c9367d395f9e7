package storage

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestFreeingChangesNoRead(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		e := openRapid(rt, disk.Crashable())
		defer func() { failRapid(rt, e.Close()) }()
		id := rapid.SampledFrom([]row.StorageID{testTable, memoryTable}).Draw(rt, "table")
		for range 10 {
			m := drawMutation(rt)
			m.Storage = id
			failRapid(rt, applyErr(e, m))
		}
		size := rapid.SampledFrom([]int64{1, 1000}).Draw(rt, "size")
		for key, expiry := range map[string]int64{"expired": testNow, "live": testNow + 1} {
			var b row.Builder
			b.Add(row.Cell{Column: row.Marker, Timestamp: 1, Expiry: expiry, TTL: 1})
			b.Add(row.Cell{Column: 1, Timestamp: 1, Expiry: expiry, TTL: 1, Value: make([]byte, size)})
			m := row.Mutation{Storage: id, Token: tokenOf([]byte(key)), Key: []byte(key), Rows: []row.Entry{{Fragment: b.Append(nil)}}}
			failRapid(rt, applyErr(e, m))
		}
		read := func(now int64) []readRow {
			return readAll(t, e, storeapi.ReadSpec{Storage: id, Range: everything, Now: now})
		}
		sweep := func(upTo int64) int64 {
			census, err := e.Sweep(t.Context(), id, row.Purge{Horizon: row.NoDeletion, FreeUpTo: upTo}, testNow*1e6, 0, unpaced)
			failRapid(rt, err)
			return census.Freed
		}
		written := read(testNow)
		e.HideExpired(id, func() int64 { return testNow })
		shown := read(testNow)
		if !slices.Equal(liveCells(shown, nil), liveCells(written, nil)) || !slices.Equal(read(testNow+100), shown) {
			rt.Fatal("a read hides a live value")
		}
		sweep(0)
		sweep(0) // finds nothing, so its census is reused
		if !slices.Equal(read(0), written) {
			rt.Fatal("a value is gone before a sweep may free it")
		}
		freesAll := sizes.Current() == "" // of several zones, a sweep skips those with little to free
		if freed := sweep(testNow); freesAll && freed < size || !slices.Equal(read(testNow), shown) {
			rt.Fatalf("%d bytes are freed; before %q, after %q", freed, shown, read(testNow))
		}
		for _, r := range read(testNow - 1) {
			untouched := !freesAll && slices.Contains(written, r)
			if r.key == "expired" && !untouched && row.View(r.row).LiveAt(testNow-1) {
				rt.Fatal("a slow clock sees the row without its value")
			}
		}
	})
}

func TestTheRowCacheKeepsNoReadersTime(t *testing.T) {
	e := openTest(t, disk.Crashable())
	e.HideExpired(testTable, func() int64 { return testNow })
	var b row.Builder
	b.Add(row.Cell{Column: 1, Timestamp: 1, Expiry: testNow, TTL: 1, Value: []byte("the value")})
	key := []byte("k")
	if err := applyErr(e, row.Mutation{Storage: testTable, Token: tokenOf(key), Key: key, Rows: []row.Entry{{Fragment: b.Append(nil)}}}); err != nil {
		t.Fatal(err)
	}
	spec := storeapi.ReadSpec{Storage: testTable, Token: tokenOf(key), Key: key, Slices: []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}}
	for _, spec.Now = range []int64{testNow, testNow, testNow - 1, testNow - 1, testNow} {
		page, err := e.Read(t.Context(), &spec, nil)
		if shown := bytes.Contains(page, []byte("the value")); err != nil || shown != (spec.Now < testNow) {
			t.Errorf("%d s before the expiry, the value is shown: %v; %v", testNow-spec.Now, shown, err)
		}
	}
}

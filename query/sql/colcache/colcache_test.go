package colcache

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

func testKey(i int) Key {
	return Key{Table: 1, Tokens: vnodes.Range{Start: vnodes.Token(i), End: vnodes.Token(i + 1)}}
}

func TestGoldenBlockHeader(t *testing.T) {
	const path = "../../../testdata/sql/block-header.txt"
	h := Header{
		Key: Key{7, 9, vnodes.Range{Start: -1, End: 5}, "after"}, Written: 1000,
		State: State{Rows: 3, Next: []byte("next"), Version: 12, From: math.MinInt64, Until: 2000},
	}
	b := appendHeader(nil, &h, []Column{{`"v"`, []byte("abc")}, {`"w"`, []byte("de")}})
	got := fmt.Sprintf("%x\n%x\n", b[:len(blockMagic)+4], b[blockFilePrefix+8:]) // without what sql.Semantics changes
	if want, err := os.ReadFile(path); err != nil || got != string(want) {
		t.Errorf("%s should be (%v):\n%s", path, err, got)
	}
	again, f, err := parseHeader(b[blockFilePrefix:])
	if err != nil || fmt.Sprint(again) != fmt.Sprint(h) || f.bytes != int64(len(b)+5) || f.columns[1].at != f.bytes-2 {
		t.Errorf("read as %v, %v: %v", again, f, err)
	}
	for n := range len(b) - blockFilePrefix {
		if _, cut, err := parseHeader(b[blockFilePrefix:][:n]); err == nil && len(cut.columns) == 2 {
			t.Errorf("%d bytes pass for the header", n)
		}
	}
}

func TestALargeScanKeepsMostOfTheMemoryCache(t *testing.T) {
	const room, scanned = 100, 300
	c := &Memory[int]{Limit: room}
	defer c.Clear()
	scan := func(from, to int) (hits int) {
		for i := from; i < to; i++ {
			if c.Get(testKey(i)) != nil {
				hits++
			}
			c.Put(testKey(i), &i, 1)
		}
		return hits
	}
	scan(0, scanned)
	if hits := scan(0, scanned); hits < room*3/4 || c.Bytes() > c.Limit {
		t.Errorf("%d hits in %d bytes", hits, c.Bytes())
	}
	for range 100 {
		scan(1000, 1020)
	}
	if hits := scan(1000, 1020); hits < 20 {
		t.Errorf("a small table that is read often has %d hits", hits)
	}
}

func TestFilesMakeWayOnlyWhenUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDisk(DiskOptions{
			FS: disk.Memory(), Dir: "columns", Bytes: 4 * minFileCharge, Spare: func() (uint64, bool) { return 0, false },
		}, slog.New(slog.DiscardHandler))
		d.Load()
		store := func(i int) { d.Store(Header{Key: testKey(i)}, []Column{{"v", []byte(strconv.Itoa(i))}}) }
		expect := func(want string) {
			t.Helper()
			var got []byte
			for _, b := range d.All() {
				got = append(got, d.Read(b, []string{"v"})[0]...)
			}
			slices.Sort(got)
			if names, _ := d.FS.List("columns"); string(got) != want || len(names) != len(want) {
				t.Errorf("blocks %q in the files %v, want %q", got, names, want)
			}
		}
		for i := range 6 {
			store(i)
		}
		expect("0123")
		time.Sleep(evictAfter)
		for _, b := range d.All() {
			if b.Key.Tokens.Start != 1 {
				b.Touch()
			}
		}
		store(6)
		expect("0236")
	})
}

func TestSumsReplaceOnlyThoseOfTheSameInterval(t *testing.T) {
	d := NewDisk(DiskOptions{
		FS: disk.Memory(), Dir: "columns", Bytes: 1 << 20, Spare: func() (uint64, bool) { return 0, false },
	}, slog.New(slog.DiscardHandler))
	d.Load()
	rows, p := testKey(1), rowkey.PartitionOf(2, []byte("long"))
	for _, from := range []byte{2, 1, 0, 1} {
		in := rowkey.Interval{From: p.Row([]byte{from}), To: p.Whole().To}
		sums := SumsKey(rows.Table, rows.Epoch, in)
		if got := sums.Interval(nil); got != in || sums.Tokens != rows.Tokens {
			t.Errorf("the sums of %q have the interval %q in %v", in, got, sums.Tokens)
		}
		d.Store(Header{Key: sums}, nil)
		d.Store(Header{Key: rows}, nil)
	}
	if names, _ := d.FS.List("columns"); len(names) != 4 {
		t.Errorf("the files are %v, want those of the rows and of three intervals", names)
	}
}

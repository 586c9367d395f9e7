package distributed

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func testKey(i int) blockKey {
	return blockKey{table: 1, tokens: vnodes.Range{Start: vnodes.Token(i), End: vnodes.Token(i + 1)}}
}

func TestGoldenBlockHeader(t *testing.T) {
	const path = "../../../testdata/sql/block-header.txt"
	h := blockHeader{
		key: blockKey{7, 9, vnodes.Range{Start: -1, End: 5}, "after"}, id: 11, written: 1000,
		blockState: blockState{rows: 3, next: []byte("next"), version: 12, from: math.MinInt64, until: 2000},
	}
	b := appendBlockHeader(nil, &h, []encodedColumn{{`"v"`, []byte("abc")}, {`"w"`, []byte("de")}})
	got := fmt.Sprintf("%x\n%x\n", b[:len(blockMagic)+4], b[blockFilePrefix+8:]) // without what sql.Semantics changes
	if want, err := os.ReadFile(path); err != nil || got != string(want) {
		t.Errorf("%s should be (%v):\n%s", path, err, got)
	}
	again, f, err := parseBlockHeader(b[blockFilePrefix:])
	if err != nil || fmt.Sprint(again) != fmt.Sprint(h) || f.bytes != int64(len(b)+5) || f.columns[1].at != f.bytes-2 {
		t.Errorf("read as %v, %v: %v", again, f, err)
	}
	for n := range len(b) - blockFilePrefix {
		if _, cut, err := parseBlockHeader(b[blockFilePrefix:][:n]); err == nil && len(cut.columns) == 2 {
			t.Errorf("%d bytes pass for the header", n)
		}
	}
}

func TestALargeScanKeepsMostOfTheMemoryCache(t *testing.T) {
	const room, scanned = 100, 300
	c := &blocks{most: room * columnOverhead}
	defer c.clear()
	scan := func(from, to int) (hits int) {
		for i := from; i < to; i++ {
			if c.get(testKey(i)) != nil {
				hits++
			}
			c.put(testKey(i), &block{})
		}
		return hits
	}
	scan(0, scanned)
	if hits := scan(0, scanned); hits < room*3/4 || c.bytes() > c.most {
		t.Errorf("%d hits in %d bytes", hits, c.bytes())
	}
	for range 100 {
		scan(1000, 1020)
	}
	if hits := scan(1000, 1020); hits < 20 {
		t.Errorf("a small table that is read often has %d hits", hits)
	}
}

// tended is a runner with nothing but the files of one table.
type tended struct {
	*Runner
	table        *schema.Table
	spare        atomic.Uint64
	changed, cut atomic.Int64 // the block whose rows were written to, or replaced
}

type fixedCluster struct {
	view.Cluster
	view *view.View
}

func (c fixedCluster) View() *view.View { return c.view }

func startTended(t *testing.T, files int64) *tended {
	catalog := schema.Empty()
	for i, change := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: schema.CreateTable, Keyspace: "ks", Name: "t", Columns: []schema.ColumnDef{{Name: "k", Type: "int", Kind: schema.PartitionKey}}},
	} {
		var err error
		if catalog, _, err = catalog.Apply(change, uint64(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	c := &tended{}
	c.table, _ = catalog.Table("ks", "t")
	c.spare.Store(1 << 40)
	c.changed.Store(-1)
	c.cut.Store(-1)
	o := Options{Cluster: fixedCluster{view: &view.View{Catalog: catalog}}, Now: time.Now, Logger: slog.New(slog.DiscardHandler)}
	o.Changed = func(_ row.StorageID, _ uint64, in vnodes.Range) (tokens []vnodes.Token, _ uint64, known bool) {
		if int64(in.Start) == c.changed.Load() {
			tokens = append(tokens, in.End)
		}
		return tokens, 1, int64(in.Start) != c.cut.Load()
	}
	o.Disk = DiskOptions{FS: disk.Memory(), Dir: "columns", Bytes: files * minFileCharge}
	o.Disk.Spare = func() (uint64, bool) { return c.spare.Load(), true }
	c.Runner = &Runner{Options: o, disk: newBlockDisk(o.Disk, o.Logger), life: t.Context()}
	c.running.Go(c.tendBlockFiles)
	t.Cleanup(c.running.Wait)
	return c
}

func (c *tended) store(i int, until int64) {
	h := blockHeader{key: testKey(i), blockState: blockState{until: until}, written: time.Now().Unix()}
	h.key.table, h.key.epoch = c.table.Storage, c.table.Epoch
	c.disk.store(h, []encodedColumn{{"v", []byte(strconv.Itoa(i))}})
}

// expect checks which blocks can be read, after some virtual time.
func (c *tended) expect(t *testing.T, after time.Duration, want string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []byte
	for _, b := range c.disk.all() {
		got = append(got, c.disk.read(b, []string{"v"})[0]...)
	}
	slices.Sort(got)
	if names, _ := c.disk.FS.List("columns"); !bytes.Equal(got, []byte(want)) || len(names) != len(want) {
		t.Errorf("blocks %q in the files %v, want %q", got, names, want)
	}
}

func TestFilesMakeWayOnlyWhenUnusedOrTheDiskFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTended(t, 4)
		for i := range 6 {
			c.store(i, math.MaxInt64)
		}
		c.expect(t, 0, "0123")
		time.Sleep(evictAfter)
		for _, b := range c.disk.all() {
			if b.key.tokens.Start != 1 {
				b.touch()
			}
		}
		c.store(6, math.MaxInt64)
		c.expect(t, 0, "0236")
		c.spare.Store(0)
		c.expect(t, 2*diskLook, "")
		c.store(7, math.MaxInt64)
		c.expect(t, 0, "")
	})
}

func TestFilesWithDeletedRowsDoNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTended(t, 10)
		for i := range 3 {
			c.store(i, math.MaxInt64)
		}
		c.store(3, time.Now().Add(time.Hour).Unix())
		c.changed.Store(1)
		c.cut.Store(2)
		c.expect(t, 2*sweepEvery, "013")
		c.expect(t, time.Hour, "01")
		c.expect(t, patchedFor, "0")
	})
}

func TestSumsReplaceThoseOfAnEarlierPurge(t *testing.T) {
	d := newBlockDisk(DiskOptions{
		FS: disk.Memory(), Dir: "columns", Bytes: 1 << 20, Spare: func() (uint64, bool) { return 0, false },
	}, slog.New(slog.DiscardHandler))
	d.load()
	rows, sums := testKey(1), testKey(1)
	d.store(blockHeader{key: rows}, nil)
	for horizon := range uint64(3) {
		sums.after = sumsKey(horizon)
		d.store(blockHeader{key: sums}, nil)
	}
	if names, _ := d.FS.List("columns"); len(names) != 2 || d.find(rows) == nil || d.find(sums) == nil {
		t.Errorf("the files are %v, want those of the rows and of the last sums", names)
	}
}

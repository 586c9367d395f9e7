package distributed

import (
	"bytes"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func testKey(i int) colcache.Key {
	return colcache.Key{Table: 1, Tokens: vnodes.Range{Start: vnodes.Token(i), End: vnodes.Token(i + 1)}}
}

// unknownBlock has a version that the store doesn't know.
const unknownBlock = 4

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

func startTended(t *testing.T) *tended {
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
	o.Changed = func(_ row.StorageID, _ uint64, in rowkey.Interval) (list []rowkey.Interval, _ uint64, known bool) {
		if int64(in.From.Token()) == c.changed.Load() {
			list = append(list, rowkey.PartitionOf(in.To.Token(), []byte("k")).Whole())
		}
		if int64(in.From.Token()) == c.cut.Load() {
			list = append(list, in)
		}
		return list, 1, in.From.Token() != unknownBlock
	}
	o.Disk = colcache.DiskOptions{FS: disk.Memory(), Dir: "columns", Bytes: 1 << 20}
	o.Disk.Spare = func() (uint64, bool) { return c.spare.Load(), true }
	c.Runner = &Runner{Options: o, disk: colcache.NewDisk(o.Disk, o.Logger), life: t.Context()}
	c.running.Go(c.tendBlockFiles)
	t.Cleanup(c.running.Wait)
	return c
}

func (c *tended) store(i int, until int64) {
	h := colcache.Header{Key: testKey(i), State: colcache.State{Until: until}, Written: time.Now().Unix()}
	h.Key.Table, h.Key.Epoch = c.table.Storage, c.table.Epoch
	c.disk.Store(h, []colcache.Column{{Selector: "v", Data: []byte(strconv.Itoa(i))}})
}

// expect checks which blocks can be read, after some virtual time.
func (c *tended) expect(t *testing.T, after time.Duration, want string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	var got []byte
	for _, b := range c.disk.All() {
		got = append(got, c.disk.Read(b, []string{"v"})[0]...)
	}
	slices.Sort(got)
	if names, _ := c.disk.FS.List("columns"); !bytes.Equal(got, []byte(want)) || len(names) != len(want) {
		t.Errorf("blocks %q in the files %v, want %q", got, names, want)
	}
}

func TestFilesWithDeletedRowsDoNotLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTended(t)
		for i := range 3 {
			c.store(i, math.MaxInt64)
		}
		c.store(3, time.Now().Add(time.Hour).Unix())
		c.store(unknownBlock, math.MaxInt64)
		c.changed.Store(1)
		c.cut.Store(2)
		c.expect(t, 2*sweepEvery, "013")
		c.expect(t, patchedFor, "03")
		c.expect(t, time.Hour, "0")
	})
}

func TestFilesAreDeletedWhenTheDiskFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTended(t)
		c.store(0, math.MaxInt64)
		c.expect(t, 0, "0")
		c.spare.Store(0)
		c.expect(t, 2*diskLook, "")
		c.store(1, math.MaxInt64)
		c.expect(t, 0, "")
	})
}

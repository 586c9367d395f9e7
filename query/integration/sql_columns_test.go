package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const columnsDir = "data/columns"

// restart stops the node, lets meanwhile change its files, and starts it with some other settings.
func (c *sqlClient) restart(meanwhile func(), settings ...string) {
	c.t.Helper()
	if c.stop(); meanwhile != nil {
		meanwhile()
	}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		c.noError(c.Config.Set(name, value))
	}
	n, err := node.Start(c.t.Context(), node.Options{
		Config: c.Config, FS: c.FS, Progress: func(string) {}, Fatal: func(err error) { c.t.Error(err) },
		Logger: slog.New(slog.DiscardHandler),
	})
	c.noError(err)
	c.Node, c.stop = n, sync.OnceFunc(func() { _ = n.Close(context.Background()) })
	c.t.Cleanup(c.stop)
}

func (c *sqlClient) noError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// cacheMetric returns a metric of the columnar cache.
func (c *sqlClient) cacheMetric(name string) float64 {
	value, ok := c.Engine().SQL().Disk.Metrics.Value("nodedb_sql_columnar_cache_" + name)
	if !ok {
		c.t.Fatalf("no metric %s", name)
	}
	return value
}

func (c *sqlClient) columnFiles() []string {
	names, _ := c.FS.List(columnsDir) // none without the directory
	slices.Sort(names)
	return names
}

// startWithColumns starts a node with two tables of the same rows: t, and plain, which has no columnar cache.
func startWithColumns(t *testing.T, rows int, settings ...string) *sqlClient {
	c := startSQL(t, 1, 1, settings...)[0]
	const columns = "(k int, c int, v int, f double, d decimal, s text, b blob, PRIMARY KEY (k, c))"
	c.must("CREATE TABLE t %s", columns)
	c.must("CREATE TABLE plain %s WITH column_blocks = false", columns)
	c.both(fmt.Sprintf("INSERT INTO @ (k, c, v, f, d, s, b) SELECT n / 4, n, nullif(n %% 7, 3), n %% 50, n * 0.25, "+
		"'s' || n %% 5, convert_to(md5(n::text), 'UTF8') FROM generate_series(1, %d) n", rows))
	return c
}

// both runs a statement on both tables, whose name it has as @.
func (c *sqlClient) both(text string) {
	c.t.Helper()
	c.must("%s", strings.ReplaceAll(text, "@", "t"))
	c.must("%s", strings.ReplaceAll(text, "@", "plain"))
}

// compare checks some columns of t, and returns the bytes that this wrote to the cache's files.
func (c *sqlClient) compare(columns string) (written float64) {
	c.t.Helper()
	before := c.cacheMetric("written_bytes_total")
	const text = "SELECT k, c, %s FROM %s x ORDER BY k + 0, c"
	if c.must(text, columns, "t") != c.must(text, columns, "plain") {
		c.t.Fatalf("%s: the cached rows differ from the table's", columns)
	}
	return c.cacheMetric("written_bytes_total") - before
}

func TestColumnsOnDiskOutliveTheProcess(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startWithColumns(t, 8000)
	if c.compare("v") == 0 || c.compare("f, d, s") != 0 {
		t.Error("the first query must store all short columns")
	}
	first := c.columnFiles()
	if c.compare("b") == 0 || len(c.columnFiles()) != len(first) {
		t.Error("files with the blob column must replace the others")
	}
	c.both("UPDATE @ SET v = 100, s = 'new' WHERE k = 5 AND c = 21")
	c.restart(nil)
	c.both("DELETE FROM @ WHERE k = 9")
	if c.compare("v, b") != 0 || c.compare("f, d, s") != 0 || c.cacheMetric("read_bytes_total") == 0 {
		t.Error("after a restart and two writes, all columns must come from the files")
	}
	c.both("ALTER TABLE @ DROP v")
	c.both("ALTER TABLE @ ADD v int")
	c.compare("v")
	c.restart(nil, "sql_columnar_cache_disk_size=0")
	if c.compare("v, s"); len(c.columnFiles()) > 0 {
		t.Errorf("the cache is off, and has the files %v", c.columnFiles())
	}
}

func TestColumnsOnDiskFollowRandomChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, rnd := startWithColumns(t, 6000), rand.New(rand.NewPCG(1, 2))
	c.params.HasNow, c.params.NowSeconds = true, c.Host.Wall().Unix()
	for range 60 {
		switch k := rnd.IntN(1500); rnd.IntN(7) {
		case 0:
			c.restart(nil)
		case 1:
			c.params.NowSeconds += 600
		case 2:
			c.both(fmt.Sprintf("UPDATE @ USING TTL 1000 SET v = -1, b = 0x00 WHERE k = %d AND c = %d", k, 4*k))
		case 3: // as many rows as before, but others
			c.both(fmt.Sprintf("DELETE FROM @ WHERE k = %d AND c = %d", k, 4*k+1))
			c.both(fmt.Sprintf("INSERT INTO @ (k, c, s, b) VALUES (%d, %d, 'moved', 0x01)", k, 4*k+5))
		case 4:
			c.both(fmt.Sprintf("INSERT INTO @ (k, c, v) SELECT n, 0, n FROM generate_series(%d, %d) n", k, k+rnd.IntN(300)))
		}
		c.compare([]string{"v", "s", "b", "f, d", "v, b"}[rnd.IntN(5)])
	}
}

func TestADamagedColumnFileIsAMiss(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startWithColumns(t, 8000)
	c.compare("v, f, d, s")
	c.restart(func() {
		for i, name := range c.columnFiles() {
			f, err := c.FS.Open(columnsDir + "/" + name)
			c.noError(err)
			data, err := io.ReadAll(f)
			c.noError(err)
			c.noError(f.Close())
			if at := len(data) * i / 32; i%4 == 0 {
				data = data[:at]
			} else {
				data[at] ^= 4
			}
			f, err = c.FS.Create(columnsDir+"/"+name, "test")
			c.noError(err)
			_, err = f.Write(data)
			c.noError(err)
			c.noError(f.Close())
		}
	})
	if c.compare("v, f, d, s") == 0 || c.cacheMetric("file_errors_total") == 0 {
		t.Error("the damage must be counted, and the blocks stored again")
	}
}

func TestColumnFilesOfARolledBackStoreAreNotUsed(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startWithColumns(t, 8000)
	c.compare("v")
	var old *disk.MemFS
	c.restart(func() {
		var err error
		old, err = disk.Cut{Keep: 100}.Clone(c.FS.(*disk.MemFS))
		c.noError(err)
	})
	const overwrite = "INSERT INTO @ (k, c, v) SELECT n, 4 * n, %d FROM generate_series(1, 1000) n"
	c.both(fmt.Sprintf(overwrite, 1))
	c.compare("v")
	c.restart(func() {
		c.noError(old.RemoveAll(columnsDir))
		_, err := vfs.Clone(c.FS, old, columnsDir, columnsDir)
		c.noError(err)
		c.FS = old
	})
	c.both(fmt.Sprintf(overwrite, 2)) // as many writes as the files have seen
	c.compare("v")
}

func TestColumnFilesStayWithinTheirLimitAndGoWithTheirRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := startWithColumns(t, 8000, "sql_columnar_cache_disk_size=512KiB")
	c.compare("v")
	if bytes := c.cacheMetric("disk_bytes"); bytes == 0 || bytes > 512<<10 {
		t.Errorf("%v bytes on disk", bytes)
	}
	for _, statement := range []string{"ALTER TABLE t DROP s", "TRUNCATE t", "DROP TABLE t"} {
		c.restart(nil, "sql_columnar_cache_disk_size=1GiB")
		c.must("INSERT INTO t (k, c) SELECT n, n FROM generate_series(1, 8000) n")
		if c.must("SELECT count(*) FROM t x WHERE v + 0 > 0"); len(c.columnFiles()) == 0 {
			t.Fatal("no files")
		}
		c.must("%s", statement)
		c.restart(nil) // a node sweeps when it starts, and finishes that before it stops
		if c.stop(); len(c.columnFiles()) > 0 {
			t.Errorf("%s leaves the files %v", statement, c.columnFiles())
		}
	}
}

func TestABlockOutlivesItsExpiredCells(t *testing.T) {
	c := startWithColumns(t, 0)
	c.params.HasNow, c.params.NowSeconds = true, c.Host.Wall().Unix()
	c.both("INSERT INTO @ (k, c, v) SELECT 1, n, n FROM generate_series(1, 5000) n")
	for i := range 3 {
		c.both(fmt.Sprintf("UPDATE @ USING TTL %d SET v = -1 WHERE k = 1 AND c = %d", 1000+10*i, i+1))
	}
	if c.params.NowSeconds += 995; c.compare("v") == 0 {
		t.Error("the block must be stored although its cells expire soon")
	}
	c.restart(nil)
	for _, seconds := range []int64{10, 10, -20, 30, -10} {
		c.params.NowSeconds += seconds
		c.compare("v")
	}
	// Each step passes one expiry for every 10 seconds.
	if built, reread := c.cacheMetric("built_rows_total"), c.cacheMetric("reread_rows_total"); built > 0 || reread > 8 {
		t.Errorf("%v rows were read for new blocks, and %v for 8 expiries", built, reread)
	}
}

// Each batch keeps the sum of its partition at 0. The write before it makes a scan read only one of its rows again.
func TestAScanSeesNoPartOfABatch(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) { scanBesideBatches(t, nodes) })
	}
}

func scanBesideBatches(t *testing.T, nodes int) {
	c := startSQL(t, nodes, nodes)[0]
	c.params.Level = consistency.Quorum
	c.must("CREATE TABLE t (k int, c int, v int, w int, PRIMARY KEY (k, c))")
	c.must("INSERT INTO t (k, c, v) SELECT n / 200, n %% 200, 0 FROM generate_series(0, 399) n")
	var writers sync.WaitGroup
	var done atomic.Bool
	for k := range 2 {
		writers.Go(func() {
			for n := 1; !done.Load(); n++ {
				set := func(column string, value, row int) string {
					return fmt.Sprintf("UPDATE t SET %s = %d WHERE k = %d AND c = %d;", column, value, k, row+n%20)
				}
				_, single := c.rest(set("w", n, 0), nil)
				_, batch := c.rest("BEGIN UNLOGGED BATCH "+set("v", n, 0)+set("v", -n, 100)+" APPLY BATCH", nil)
				if err := errors.Join(single, batch); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := 0; i < testscale.Count(300, 300, 30000)/nodes && !t.Failed(); i++ {
		if rows, err := c.rest("SELECT sum(v) FROM t x GROUP BY k + 0", nil); lines(rows) != "0\n0" {
			t.Errorf("on %d nodes, the partitions have the sums %v: %v", nodes, rows, err)
		}
	}
	done.Store(true)
	writers.Wait()
}

package imports

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const tableID = "-0123456789abcdef0123456789abcdef"

// folderCase is a folder to fill, and a node to import it into.
type folderCase struct {
	*testing.T
	dir  string
	node *localcluster.Node
}

func (c folderCase) imports(status int, output string, flags ...string) {
	c.Helper()
	e2e.Operate(c.T, status, "(?s)"+output, append([]string{"import", c.dir, c.node.Address}, flags...)...)
}

func (c folderCase) has(cql string, rows ...string) {
	c.Helper()
	e2e.WantRows(c.T, e2e.Ask(c.T, c.node, consistency.One, cql), rows)
}

func (c folderCase) remove(path string) {
	c.Helper()
	if err := os.RemoveAll(path); err != nil {
		c.Fatal(err)
	}
}

func TestImportFolderCases(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	node := e2e.StartCluster(t, 1).Nodes[0]
	for name, run := range map[string]func(folderCase){
		"every SSTable is read or named": importEverySSTable,
		"ScyllaDB":                       importScylla,
		"future timestamps":              importFuture,
		"future timestamps kept":         importFutureKept,
		"another partitioner":            importOtherPartitioner,
		"types of Cassandra 3":           importTypesTwice,
		"ranges and verify":              importRanges,
		"lists leave other columns":      importListOnly,
	} {
		t.Run(name, func(t *testing.T) { run(folderCase{t, filepath.Join(t.TempDir(), "prod[1]"), node}) })
	}
}

func importEverySSTable(c folderCase) {
	const table = "/disks/t" + tableID
	first, second := c.dir+"/disk1"+table+"/snapshots/monday", c.TempDir()
	putSchema(c.T, first, "disks.t", "v int")
	putFile(c.T, first+"/manifest.json", `{"files": ["me-1-big-Data.db", "me-2-big-Data.db", ".by_v/me-7-big-Data.db"]}`)
	handmade{dir: first}.write(c.T, rowsAt(1))
	handmade{dir: first + "/.by_v", generation: "7"}.write(c.T, rowsAt(7))
	c.imports(1, "me-2-big-Data.db, which is missing")

	handmade{dir: second + table + "/snapshots/monday", generation: "2"}.write(c.T, rowsAt(2))
	if err := os.Symlink(second, c.dir+"/disk2"); err != nil {
		c.Fatal(err)
	}
	handmade{dir: c.dir + "/disk1/system/local" + tableID + "/snapshots/monday"}.write(c.T, rowsAt(8))
	c.imports(0, `by_v: skipped.*internal keyspaces: system\b`)
	c.has("SELECT c FROM disks.t", "1", "2")

	handmade{dir: c.dir + "/disk1" + table, generation: "3"}.write(c.T, rowsAt(3))
	c.imports(1, "no schema.cql says.*me-3-big-Data.db")
	c.imports(0, "2 rows read", "--snapshot", "monday")
	c.imports(64, "has no keyspace or table disks.other", "--snapshot", "monday", "--only", "disks.other")
	e2e.Operate(c.T, 1, "is in a subdirectory", "nodetool", "refresh", "disks", "t", c.dir+"/disk1"+table, e2e.HostFlag(c.node))
}

func importScylla(c folderCase) {
	putFile(c.T, c.dir+"/t/schema.cql", `CREATE TABLE scylla.t (k int, c int, a set<int>, b int, d int, PRIMARY KEY (k, c))
WITH ID = 3c6a1be0-695c-11f0-92a0-bcaee570fab9 AND CLUSTERING ORDER BY (c ASC) AND comment = 'this AND that'
    AND caching = {'keys': 'ALL', 'rows_per_partition': 'ALL'} AND compaction = {'class': 'IncrementalCompactionStrategy'}
    AND compression = {'sstable_compression': 'org.apache.cassandra.io.compress.LZ4Compressor'} AND gc_grace_seconds = 77
    AND speculative_retry = '99.0PERCENTILE' AND cdc = {'enabled': 'true'} AND paxos_grace_seconds = 864000
    AND tombstone_gc = {'mode': 'timeout', 'propagation_delay_in_seconds': '3600'};`)
	columns := []string{"a", marshalPackage + "SetType(" + intClass + ")", "b", intClass, "d", intClass}
	handmade{dir: c.dir + "/t", columns: columns}.write(c.T, func(h *handmade) { h.row(1, writtenAt, 0b101, intValue(5)) })
	putSchema(c.T, c.dir+"/paxos", `scylla."t$paxos"`, "v int")
	putSchema(c.T, c.dir+"/log", "scylla.t_scylla_cdc_log", `"cdc$stream_id" blob`)
	handmade{dir: c.dir + "/log", partitioner: "CDCPartitioner"}.write(c.T, rowsAt(1))
	c.imports(0, `t_scylla_cdc_log: skipped.*t\$paxos: skipped.*tombstone_gc`)
	c.has("SELECT b, d FROM scylla.t", "null|5")
	c.has("SELECT table_name, comment, gc_grace_seconds FROM system_schema.tables WHERE keyspace_name = 'scylla'", "t|this AND that|77")
}

func importFuture(c folderCase) {
	putSchema(c.T, c.dir, "future.t", "v int")
	handmade{dir: c.dir}.write(c.T, func(h *handmade) {
		h.row(1, writtenAt, 0, intValue(1))
		h.row(2, writtenAt*1000, 0, intValue(2))
		h.row(3, writtenAt, 0, intValue(3))
		h.row(4, writtenAt*1000, 0, intValue(4))
	})
	handmade{dir: c.dir, generation: "2"}.write(c.T, func(h *handmade) { h.deleteRange(4, 4, writtenAt+5) })
	c.imports(2, "k = 1, c = 2: not imported.*--future-timestamps clamp.*2 written.*2 rows were rejected")
	c.has("SELECT c FROM future.t", "1", "3")
	e2e.Operate(c.T, 1, "keep the files", "nodetool", "refresh", "future", "t", c.dir, e2e.HostFlag(c.node))
	c.imports(3, "2 differ", "--verify")
	c.imports(0, "were clamped", "--future-timestamps", "clamp")
	c.has("SELECT c, writetime(v) FROM future.t WHERE k = 1 AND c IN (2, 4)", "2|1700000000000000", "4|1700000000000006")
	c.imports(0, " 0 differ", "--verify", "--future-timestamps", "clamp")
}

func importFutureKept(c folderCase) {
	putSchema(c.T, c.dir, "kept.t", "v int")
	handmade{dir: c.dir}.write(c.T, func(h *handmade) {
		h.row(1, writtenAt, 0, intValue(1))
		h.row(2, writtenAt*1000, 0, intValue(2))
		h.row(3, 1<<62+1, 0, intValue(3))
	})
	c.imports(2, "c = 3: not imported.*2 written.*1 rows were rejected", "--future-timestamps", "keep")
	client := e2e.Dial(c.T, c.node)
	e2e.Exec(c.T, client, "UPDATE kept.t SET v = 9 WHERE k = 1 AND c IN (1, 2)")
	c.has("SELECT v FROM kept.t", "9", "2")
	c.has("SELECT writetime(v) FROM kept.t WHERE k = 1 AND c = 2", "1700000000000000000")
	e2e.Exec(c.T, client, "UPDATE kept.t SET v = 8 WHERE k = 1 AND c = 2 IF EXISTS")
	c.has("SELECT v FROM kept.t", "9", "8")

	// The node's clock has not followed, and other connections are still refused.
	soon := time.Now().Add(time.Hour).UnixMicro()
	e2e.Exec(c.T, client, "INSERT INTO kept.t (k, c, v) VALUES (2, 1, 1)",
		fmt.Sprintf("DELETE FROM kept.t USING TIMESTAMP %d WHERE k = 2", soon))
	c.has("SELECT v FROM kept.t WHERE k = 2")
	c.imports(2, "2 rows were rejected")
}

func importOtherPartitioner(c folderCase) {
	putSchema(c.T, c.dir, "ordered.t", "v int")
	handmade{dir: c.dir, partitioner: "RandomPartitioner"}.write(c.T, rowsAt(1))
	c.imports(1, "me-1-big-Data.db.*RandomPartitioner")
	c.has("SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = 'ordered'")
}

func importTypesTwice(c folderCase) {
	for _, table := range []string{"a", "b"} {
		putFile(c.T, filepath.Join(c.dir, table, "schema.cql"), "CREATE TYPE old.place(zip int);\n"+
			"CREATE TABLE old."+table+" (k int, c int, v frozen<set<int>>, p frozen<place>, PRIMARY KEY (k, c))")
		set := string(intValue(1)) + string(intValue(4)) + string(intValue(9))
		columns := []string{"v", marshalPackage + "FrozenType(" + marshalPackage + "SetType(" + intClass + "))"}
		handmade{dir: filepath.Join(c.dir, table), columns: columns}.write(c.T, func(h *handmade) {
			h.row(1, writtenAt, 0, withLength(nil, set))
		})
	}
	c.imports(0, "2 tables")
	c.has("SELECT v FROM old.b", "{9}")

	e2e.Exec(c.T, e2e.Dial(c.T, c.node), "ALTER TABLE old.b DROP v")
	c.imports(1, "has a column v")
}

func importRanges(c folderCase) {
	putSchema(c.T, c.dir, "ranges.t", "v int")
	handmade{dir: c.dir}.write(c.T, rowsAt(1, 2, 3, 4, 5, 6, 7, 8))
	c.imports(0, "8 written")
	c.remove(c.dir + "/me-1-big-Data.db")
	handmade{dir: c.dir, generation: "2"}.write(c.T, func(h *handmade) {
		h.deleteRange(2, 4, writtenAt+1)
		h.deleteRange(7, 7, writtenAt-1)
	})
	handmade{dir: c.dir, generation: "3"}.write(c.T, func(h *handmade) {
		h.row(3, writtenAt+2, 0, intValue(33))
		h.deleteRange(4, 5, writtenAt)
	})
	c.imports(3, "c = 3: .v: source 33.* 8 differ", "--verify")
	c.imports(0, "me-1-big-Data.db is missing.*1 written")
	c.has("SELECT v FROM ranges.t", "1", "33", "6", "7", "8")
}

func importListOnly(c folderCase) {
	putSchema(c.T, c.dir, "lists.t", "v int, l list<int>")
	handmade{dir: c.dir}.write(c.T, rowsAt(1))
	c.imports(0, "1 written")
	columns := []string{"l", marshalPackage + "ListType(" + intClass + ")"}
	handmade{dir: c.dir, columns: columns}.write(c.T, func(h *handmade) {
		h.put([]byte{0x24, 0}, intValue(1))
		element := withLength([]byte{1, 0x08}, strings.Repeat("\x10", 16))
		h.body(writtenAt+1, withLength(element, string(intValue(7))))
	})
	for range 2 {
		c.imports(0, "1 written")
		c.has("SELECT v, l FROM lists.t", "1|[7]")
	}
}

// A keyspace whose name only resembles a server's own is imported, and what is left out is named.
func TestImportKeyspacesLikeSystem(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	client := e2e.Dial(t, from)
	for _, name := range []string{"systems", "dse_orders", "cfs"} {
		e2e.Exec(t, client, "CREATE KEYSPACE "+name+" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
			"CREATE TABLE "+name+".t (k int PRIMARY KEY)", "INSERT INTO "+name+".t (k) VALUES (1)")
	}
	e2e.Operate(t, 0, "(?s)internal keyspaces: cfs, system.*2 tables, 2 rows", "import", from.Address, to.Address)
	e2e.Operate(t, 0, "1 tables, 1 rows", "import", from.Address, to.Address, "--only", "cfs")
}

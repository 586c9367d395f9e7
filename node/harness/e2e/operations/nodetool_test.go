package operations

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestNodetool(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 2)
	a, b := c.Nodes[0], c.Nodes[1]
	e2e.StockShop(t, a, 2)
	for _, v := range []struct {
		line   string
		status int
		says   string
	}{
		{"-p 7199 status shop", 0, `(?m)^UN  ` + b.Address + ` +[\d.]+ \w+ +16 +100.0% +\S{36} +rack1$`},
		{"status nothing", 1, "keyspace nothing does not exist"},
		{"ring", 0, `(.* Up +Normal .*\d\n){32}$`},
		{"info", 0, `Data Center +: datacenter1`},
		{"describecluster", 0, `\S{36}: \[` + a.Address + ", " + b.Address},
		{"gossipinfo", 0, "STATUS:NORMAL"},
		{"netstats", 0, "Mode: NORMAL"},
		{"compactionstats", 0, "pending tasks"},
		{"version", 0, "ReleaseVersion: 5"},
		{"toppartitions -k 3 shop t 100", 0, "writes by partition"},
		{"flush shop t n", 0, "^$"},
		{"tablestats shop.t", 0, `\(live\): [1-9]\d+\n.*\(estimate\): 20\n`},
		{"compact shop nothing", 1, "shop.nothing"},
		{"getendpoints -- shop t -1", 0, `^(127.*\n){2}$`},
		{"getendpoints shop t x", 1, "p: "},
		{"repair -full shop", 0, "shop.t, 0 rows"},
		{"snapshot shop -cf t -t mine", 0, "directory: mine"},
		{"snapshot -t mine", 1, "exists"},
		{"snapshot -t ../store", 1, "a name must have"},
		{"listsnapshots", 0, `time\nmine +shop +t .*\n$`},
		{"clearsnapshot", 64, "--all"},
		{"clearsnapshot --all", 0, "mine"},
		{"cleanup -j 2 shop", 0, "automatically"},
		{"refresh shop t", 1, "no SSTables.*upload/shop/t"},
		{"tablehistograms shop n", 0, `shop/n histograms\n.*\n.*\n50% +0.00 +[1-9]\d*.00 +NaN +\d\d+ +1\n`},
		{"tablehistograms shop.nothing", 1, "shop.nothing"},
		{"describering shop", 0, `(.*endpoints:\[127\S+, 127\S+\], rpc.*\n){32}`},
		{"proxyhistograms", 0, `Max +\S+ +[1-9]`},
		{"rebuild -ks shop", 0, "shop.t, 0 rows"},
		{"decommission -f", 1, "shop"},
		{"frobnicate", 64, "unknown command"},
	} {
		e2e.Operate(t, v.status, v.says, append([]string{"nodetool", "-h", a.Address}, strings.Fields(v.line)...)...)
	}
	e2e.Operate(t, 0, "Checks run", "doctor", a.Address)
	e2e.Operate(t, 0, "", "drain", e2e.HostFlag(b))
	<-b.Exited()
	e2e.Operate(t, 3, "fault +"+b.Address, "doctor", a.Address)
}

func TestTableHistograms(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := e2e.StartCluster(t, 1).Nodes[0]
	c := e2e.Dial(t, n)
	e2e.Exec(t, c, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE k.t (p int, c int, v text, PRIMARY KEY (p, c))")
	for i := range 9 { // one partition of several pages, and three small ones
		e2e.Exec(t, c, fmt.Sprintf("INSERT INTO k.t (p, c, v) VALUES (%d, %d, '%s')", min(i, 3), i, strings.Repeat("x", min(i/3, 1)*500_000)))
	}
	execPrepared(t, n, 5, "SELECT v FROM k.t WHERE p = 0 AND c = 0")
	h := e2e.AnswerAt[api.Histograms](t, n, "/v1/node/histograms?table=k.t").Tables[0]
	if h.Reads.Count != 5 || h.Writes.Count != 9 || h.Writes.Min == 0 || h.Bytes.Count != 4 || h.Bytes.P75 > 100 || h.Bytes.P95/1000 != 3000 || h.Cells.Max != 6*h.Cells.Min || h.Cells.Min != 1 {
		t.Errorf("got %+v", h)
	}
}

// Bare SSTables give the rows that an import of their snapshot gives.
func TestRefresh(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const snapshot = "../../../../query/client/sstable/testdata/snapshot"
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Operate(t, 0, "", "import", snapshot, n.Address)
	upload := filepath.Join(e2e.AnswerAt[api.Settings](t, n, "/v1/settings").Data, "upload", "files")
	for _, table := range []string{"every", "plain", "hits"} {
		schemas, _ := filepath.Glob(snapshot + "/" + table + "-*/snapshots/*/schema.cql")
		folder, all := filepath.Join(upload, table), "SELECT * FROM files."+table
		if err := errors.Join(os.CopyFS(folder, os.DirFS(filepath.Dir(schemas[0]))), os.Remove(folder+"/schema.cql")); err != nil {
			t.Fatal(err)
		}
		want := e2e.Ask(t, n, consistency.One, all)
		e2e.Exec(t, e2e.Dial(t, n), "TRUNCATE files."+table)
		e2e.Operate(t, 0, "Loaded [1-9]", "nodetool", "refresh", "files", table, e2e.HostFlag(n))
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, all), want)
	}
	e2e.Operate(t, 1, "already has counters", "refresh", "files", "hits", e2e.HostFlag(n))
	e2e.Operate(t, 1, "different primary key", "refresh", "files", "plain", upload+"/every", e2e.HostFlag(n))
	e2e.Operate(t, 1, "nothing", "refresh", "files", "nothing", upload+"/plain", e2e.HostFlag(n))
	e2e.Exec(t, e2e.Dial(t, n), "ALTER TABLE files.plain DROP v")
	e2e.Operate(t, 1, "has a column v", "refresh", "files", "plain", e2e.HostFlag(n))
}

func TestGeneratedFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	generate := func(what string) string { return e2e.Operate(t, 0, "(?s).+", "generate", what) }
	file := filepath.Join(t.TempDir(), "nodedb.yaml")
	for _, text := range []string{generate("config"), strings.ReplaceAll(generate("config"), "\n# ", "\n")} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := config.Load(file, nil, nil); err != nil || !reflect.DeepEqual(got.Values(), config.Default().Values()) {
			t.Errorf("the settings are not the defaults: %v", err)
		}
	}
	for _, what := range []string{"man", "bash", "zsh", "fish"} {
		e2e.Operate(t, 0, "from-cluster", "generate", what)
	}
}

package imports

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestUnload takes random rows of every type out by nodedb unload and brings them into another cluster by nodedb load: they are equal, and with --timestamps each cell has the write time and
// the end that it had.
func TestUnload(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	from, to := e2e.StartCluster(t, 1).Nodes[0], e2e.StartCluster(t, 1).Nodes[0]
	source, target := e2e.Dial(t, from), e2e.Dial(t, to)
	e2e.Exec(t, source, e2e.ImportSchema...)
	e2e.Exec(t, target, e2e.ImportSchema...)
	importChanges(t, source, 5, importRows(), 5000)()
	command := func(t *testing.T, args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), e2e.Binary(), args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	tables := []string{"shop.every", "shop.short", "shop.keys"}
	for _, run := range []struct {
		ending string
		times  []string
	}{{"csv", nil}, {"tsv.gz", nil}, {"json", nil}, {"parquet", nil}, {"csv.zst", []string{"--timestamps"}}, {"json", []string{"--timestamps"}}, {"parquet", []string{"--timestamps"}}} {
		t.Run(strings.Join(append([]string{run.ending}, run.times...), " "), func(t *testing.T) {
			for _, table := range tables {
				e2e.Exec(t, target, "TRUNCATE "+table)
				file := filepath.Join(t.TempDir(), "rows."+run.ending)
				command(t, append([]string{"unload", file, e2e.CQLHost(from), "--table", table}, run.times...)...)
				command(t, "load", file, e2e.CQLHost(to), "--table", table, "--max-rejects", "1")
				want, got := e2e.Ask(t, from, consistency.Quorum, "SELECT * FROM "+table), e2e.Ask(t, to, consistency.Quorum, "SELECT * FROM "+table)
				if len(want) == 0 {
					t.Fatalf("%s is empty", table)
				}
				e2e.WantRows(t, got, want)
			}
			if run.times != nil {
				if summary, status := importRun(t, nil, e2e.CQLHost(from), e2e.CQLHost(to), "--verify", "--only", strings.Join(tables, ",")); status != 0 {
					t.Errorf("cells differ: %v", summary)
				}
			}
		})
	}
}

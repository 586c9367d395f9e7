package imports

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestLoadSeries(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	const rows = 20_000
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE l WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")

	t.Run("CSV", func(t *testing.T) {
		e2e.Exec(t, e2e.Dial(t, n), "CREATE TABLE l.s (k int, at timestamp, v int, PRIMARY KEY (k, at)) WITH series = {}")
		var file strings.Builder
		file.WriteString("k,at,v\n")
		for i := range rows {
			fmt.Fprintf(&file, "%d,2024-01-01 00:00:%02d,2\n", i%500, i/500)
		}
		// A repeated key wins with a lower value, and the node refuses a point far ahead.
		file.WriteString("499,2024-01-01 00:00:39,1\n1,2999-01-01 00:00:00,2\n")
		out, status := runLoad(t, n, "l.s", "s.csv", []byte(file.String()), nil)
		if status != 2 || !strings.Contains(out, "20001 rows, 1 rejects") {
			t.Errorf("status %d: %s", status, out)
		}
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT count(*), sum(v) FROM l.s"), []string{"20000|39999"})
	})

	t.Run("an export file", func(t *testing.T) {
		file := "# DDL\nCREATE DATABASE one WITH NAME autogen\n# DML\n"
		for i, source := range [][2]string{{"one", "autogen"}, {"one", "week"}, {"two", "autogen"}} {
			file += fmt.Sprintf("# CONTEXT-DATABASE:%s\r\n# CONTEXT-RETENTION-POLICY:%s\n", source[0], source[1])
			file += fmt.Sprintf("m v=%di,s=\"\n# CONTEXT-DATABASE:quoted\n\" 1400000000\n", i)
		}
		load := func(flags ...string) (string, error) {
			args := append([]string{"load", e2e.WriteFile(t, "export.lp", []byte(file)), n.Address}, flags...)
			out, err := exec.CommandContext(e2e.Deadline(t, e2e.Wait), e2e.Binary(), args...).CombinedOutput()
			return string(out), err
		}
		if out, err := load(); err != nil || !strings.Contains(out, "all times are in 1970") {
			t.Errorf("%v: %s", err, out)
		}
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT a.v, b.v, c.v FROM one.m a, one_week.m b, two.m c"), []string{"0|1|2"})
		if out, err := load("--keyspace", "mixed"); err == nil || !strings.Contains(out, `database "two" follow those of "one"`) {
			t.Errorf("%v: %s", err, out)
		}
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT a.v, b.v FROM mixed.m a, mixed_week.m b"), []string{"0|1"})
	})

	t.Run("line protocol", func(t *testing.T) {
		var file strings.Builder
		file.WriteString("# a comment\n")
		for i := range rows { // of several requests
			fmt.Fprintf(&file, "m,k=%d v=2i,s=\"%0100d\n\" %d\n", i%500, i, 1_700_000_000+i)
		}
		file.WriteString("m v=oops\nm v=1i 1700000000")
		path := e2e.WriteFile(t, "m.lp.zst", zstded(t, file.String()))
		out, err := exec.CommandContext(e2e.Deadline(t, e2e.Wait), e2e.Binary(), "load", path, n.Address, "--keyspace", "l", "--precision", "s").CombinedOutput()
		exit, _ := errors.AsType[*exec.ExitError](err)
		if exit == nil || exit.ExitCode() != 2 || !strings.Contains(string(out), "l: 20001 rows, 1 rejects") ||
			!strings.Contains(string(out), "line 40002: unable to parse 'm v=oops'") {
			t.Errorf("%v: %s", err, out)
		}
		e2e.WantRows(t, e2e.Ask(t, n, consistency.One, "SELECT count(*), sum(v) FROM l.m"), []string{"20001|40001"})
	})
}

package clients

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestCopyOptionsOfCqlsh(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (p int PRIMARY KEY, at timestamp, v text)")
	file := filepath.Join(t.TempDir(), "rows.csv")
	if err := os.WriteFile(file, []byte("1,junk,02/03/2024 04.05,a\n2,junk,,b\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	from := "COPY k.t (p, extra, at, v) FROM '" + file + "' WITH SKIPCOLS = 'extra' AND "
	for _, c := range []struct {
		statement string
		fails     bool
		says      string
	}{
		{from + "DATETIMEFORMAT = '%Y' AND MAXPARSEERRORS = -1", true, "1 of 2 rows were rejected"},
		{from + "DATETIMEFORMAT = '%d/%m/%Y %H.%M' AND CHUNKSIZE = 10 AND NUMPROCESSES = 2", false, "2 rows"},
		{"COPY k.t TO STDOUT WITH DATETIMEFORMAT = '%F %T.%f%z' AND ENDTOKEN = '-4000000000000000000'", false,
			`(?m)^1,2024-03-02 04:05:00.000000\+0000,a\r?\n`},
		{"COPY k.t TO STDOUT WITH BEGINTOKEN = '-4000000000000000000'", false, `(?m)^1 rows written`},
		{"COPY k.t TO STDOUT WITH BOOLSTYLE = 'yes,no'", true, "only 'True,False' is supported"},
		{from + "MAXROWS = 1", true, "doesn't support MAXROWS"},
	} {
		status := 0
		if c.fails {
			status = 2
		}
		e2e.Operate(t, status, c.says, "shell", e2e.CQLHost(n), "-e", c.statement)
	}
}

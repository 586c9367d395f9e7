package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/unload"
)

func TestLoadSplitsAnEmptyOrderedTable(t *testing.T) {
	db := nodetest.Start(t, nodetest.Nodes(2))
	db.Exec(`CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE k.t (site text, n int, PRIMARY KEY ((site, n))) WITH ordered = true`)
	lines := []string{"site,n"}
	for n := 100; n < 900; n++ {
		lines = append(lines, fmt.Sprint("https://example.org/it's,", n))
	}
	path := filepath.Join(t.TempDir(), "t.csv")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"[the table was split in advance at 7 keys of the file]", "[]"} { // then it is not empty
		summary, err := load.Run(t.Context(), load.Options{Hosts: db.Hosts(), Table: "k.t", File: path, SplitFrom: 1})
		if err != nil || fmt.Sprint(summary.Notes) != want {
			t.Fatalf("%+v, %v; want the notes %s", summary, err, want)
		}
	}
	if got := unloaded(t, db, unload.Options{Keyspace: "k", Table: "t"}); got != strings.Join(lines, " ") {
		t.Errorf("the table has %s", got)
	}
}

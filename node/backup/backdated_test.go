package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestRestoreToATimeNamesWritesBelowPurgedDeletions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := &cluster{t, nodetest.Start(t, nodetest.Setting("purge_interval", "100ms")).Nodes[0]}
	d := Destination{destination.Folder(t.TempDir())}
	const (
		deleteRow = "DELETE FROM %s WHERE p = 1 AND c = 1"
		backfill  = "INSERT INTO %s (p, c, v, m) VALUES (1, 1, 1, {1: 1}) USING TIMESTAMP 100"
		static    = "UPDATE %s USING TIMESTAMP 100 SET s = 1 WHERE p = 1"
		rewrite   = "INSERT INTO %s (p, c, v, m) VALUES (1, 1, 2, {1: 2})"
	)
	cases := map[string]struct {
		before, after []string // the purge
		missing       bool
	}{
		"row":          {[]string{deleteRow}, []string{backfill}, true},
		"cell":         {[]string{"DELETE v FROM %s WHERE p = 1 AND c = 1"}, []string{backfill}, true},
		"collection":   {[]string{"DELETE m FROM %s WHERE p = 1 AND c = 1"}, []string{backfill}, true},
		"some_rows":    {[]string{"DELETE FROM %s WHERE p = 1 AND c > 0"}, []string{backfill}, true},
		"statics":      {[]string{"DELETE FROM %s WHERE p = 1"}, []string{static}, true},
		"other_row":    {[]string{"DELETE FROM %s WHERE p = 1 AND c = 2"}, []string{backfill, static}, false},
		"newer_value":  {[]string{rewrite}, []string{backfill}, false},
		"rewritten":    {[]string{deleteRow}, []string{backfill, rewrite}, false},
		"deleted":      {[]string{deleteRow}, []string{backfill, deleteRow}, false},
		"old_deletion": {nil, []string{backfill, "DELETE FROM %s USING TIMESTAMP 200 WHERE p = 1"}, false},
	}
	run := func(name string, statements ...string) {
		for _, statement := range statements {
			c.exec(fmt.Sprintf(statement, "ks."+name))
		}
	}
	take := func() string {
		s, err := d.Take(t.Context(), c.remote(), TakeOptions{})
		must(t, err)
		return s.ID
	}
	c.exec(oneReplica)
	for name := range cases {
		run(name, "CREATE TABLE %s (p int, c int, s int STATIC, v int, m map<int, int>, PRIMARY KEY (p, c))"+withLog)
	}
	deletionsInLog := take()
	for name, test := range cases {
		run(name, test.before...)
		run(name, "DELETE FROM %s WHERE p = 9")
	}
	deletionsInBackup := take()
	for name := range cases {
		run(name, "ALTER TABLE %s WITH gc_grace_seconds = 0")
	}
	for name, test := range cases {
		c.await("a purge", func() bool {
			return c.node.MetadataState().Horizons.Of(c.table("ks."+name).Storage).Agreed != row.NoDeletion
		})
		run(name, test.after...)
	}
	c.archive(d)
	for i, id := range []string{deletionsInLog, deletionsInBackup} {
		as := fmt.Sprint("back", i)
		s, _, err := d.Restore(t.Context(), c.remote(), RestoreOptions{ReadOptions: ReadOptions{ID: id}, To: "latest", As: as})
		must(t, err)
		for name, test := range cases {
			if strings.Contains(strings.Join(s.Missing, "\n"), as+"."+name+" ") != test.missing {
				t.Errorf("%s.%s: the restore lacks %q", as, name, s.Missing)
			}
		}
	}
}

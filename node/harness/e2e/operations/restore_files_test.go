package operations

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A node backs up by its settings. That is restored into a cluster with other ranges, as files, and is on all replicas after a kill.
func TestScheduledBackupRestoredAsFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	place := filepath.Join(t.TempDir(), "nightly backups")
	from, to := e2e.NewCluster(t, 1, map[string]string{"backup-destination": place, "num-tokens": "1"}), e2e.NewCluster(t, 3, map[string]string{"num-tokens": "1"})
	e2e.Start(t, from, from.Nodes...)
	e2e.Start(t, to, to.Nodes...)
	a, b := from.Nodes[0], to.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, a), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int, c bigint, gone int, s int STATIC, v blob, PRIMARY KEY (p, c))")
	insert := e2e.AtQuorum(t, a, "INSERT INTO k.t (p, c, v, gone, s) VALUES (?, ?, ?, 1, 2)")
	e2e.ForBulkRows(t, 4000, func(row [][]byte) error {
		_, err := insert(types.AppendInt32(nil, int32(row[1][0]%40)), row[0], row[1])
		return err
	})
	e2e.Exec(t, e2e.Dial(t, a), "ALTER TABLE k.t DROP gone", "DELETE FROM k.t WHERE p = 1 AND c > 2000")
	var soon []string
	for i := range 30 {
		soon = append(soon, time.Now().Add(time.Duration(i)*2*time.Second).UTC().Format(time.TimeOnly))
	}
	e2e.Operate(t, 0, "", "settings", "--local", "backup_at="+strings.Join(soon, ","), e2e.HostFlag(a))
	e2e.Eventually(t, func() string {
		return e2e.Not(strings.Contains(e2e.ReadLog(t, a), "scheduled backup completed"), "a backup")
	})
	e2e.Operate(t, 0, "", "settings", "--local", "backup_at="+soon[0], e2e.HostFlag(a))

	e2e.Exec(t, e2e.Dial(t, b), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", "2", 1))
	e2e.Operate(t, 0, "Restored", "restore", place, e2e.HostFlag(b))
	var inFiles uint64
	for _, n := range e2e.AnswerAt[api.Space](t, b, "/v1/tables").Tables[0].Nodes {
		inFiles += n.DiskBytes
	}
	if want := uint64(2 * 3200 * e2e.BulkRowBytes); inFiles < want {
		t.Errorf("%d bytes are in files, want %d", inFiles, want)
	}
	e2e.Kill(t, to.Nodes...)
	e2e.Start(t, to, to.Nodes...)
	copies := 0
	for _, n := range to.Nodes {
		copies += e2e.Replica(t, n, "k", "t").Rows
	}
	if want := 2 * e2e.Replica(t, a, "k", "t").Rows; copies != want {
		t.Errorf("the replicas have %d rows, want %d", copies, want)
	}
	const all = "SELECT p, c, s, v, writetime(v) FROM k.t"
	e2e.WantRows(t, e2e.Ask(t, b, consistency.One, all), e2e.Ask(t, a, consistency.One, all))
	e2e.Operate(t, 0, "All files are intact", "backup", "verify", place)
}

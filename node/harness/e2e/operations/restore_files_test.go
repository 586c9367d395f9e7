package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A node backs up by its settings. That is restored into a cluster with other ranges, as files, and is on all replicas after a kill.
func TestScheduledBackupRestoredAsFiles(t *testing.T) {
	place := filepath.Join(t.TempDir(), "nightly backups")
	from, to := newCluster(t, 1, map[string]string{"backup-place": place, "num-tokens": "1"}), newCluster(t, 3, map[string]string{"num-tokens": "1"})
	start(t, from, from.Nodes...)
	start(t, to, to.Nodes...)
	a, b := from.Nodes[0], to.Nodes[0]
	exec1(t, dial(t, a), "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int, c bigint, gone int, s int STATIC, v blob, PRIMARY KEY (p, c))")
	insert := atQuorum(t, a, "INSERT INTO k.t (p, c, v, gone, s) VALUES (?, ?, ?, 1, 2)")
	forBulkRows(t, 4000, func(row [][]byte) error {
		_, err := insert(types.AppendInt32(nil, int32(row[1][0]%40)), row[0], row[1])
		return err
	})
	exec1(t, dial(t, a), "ALTER TABLE k.t DROP gone", "DELETE FROM k.t WHERE p = 1 AND c > 2000")
	var soon []string
	for i := range 30 {
		soon = append(soon, time.Now().Add(time.Duration(i)*2*time.Second).UTC().Format(time.TimeOnly))
	}
	operate(t, 0, "", "settings", "backup_at="+strings.Join(soon, ","), hostFlag(a))
	eventually(t, func() string { return not(strings.Contains(readLog(t, a), "scheduled backup completed"), "a backup") })
	operate(t, 0, "", "settings", "backup_at="+soon[0], hostFlag(a))

	exec1(t, dial(t, b), "CREATE KEYSPACE k"+strings.Replace(simpleRF3, "3", "2", 1))
	operate(t, 0, "Restored", "restore", place, hostFlag(b))
	var inFiles uint64
	for _, n := range answerAt[node.Space](t, b, "/v1/tables").Tables[0].Nodes {
		inFiles += n.DiskBytes
	}
	if want := uint64(2 * 3200 * bulkRowBytes); inFiles < want {
		t.Errorf("%d bytes are in files, want %d", inFiles, want)
	}
	kill(t, to.Nodes...)
	start(t, to, to.Nodes...)
	copies := 0
	for _, n := range to.Nodes {
		copies += replica(t, n, "k", "t").Rows
	}
	if want := 2 * replica(t, a, "k", "t").Rows; copies != want {
		t.Errorf("the replicas have %d rows, want %d", copies, want)
	}
	const all = "SELECT p, c, s, v, writetime(v) FROM k.t"
	wantRows(t, ask(t, b, consistency.One, all), ask(t, a, consistency.One, all))
	operate(t, 0, "All files are intact", "backup", "verify", place)
}

package operations

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// otherDisk returns an empty directory, on another file system than t.TempDir if the machine has one.
func otherDisk(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "nodedb-e2e-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// filesWith counts the SSTables in a store's or snapshot's directory, and those that contain a text.
func filesWith(t *testing.T, dir, text string) (all, with int) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(content, []byte(text)) {
			with++
		}
	}
	return len(paths), with
}

// TestTablespaceThroughItsLife follows a table on a second disk through a move, a backup, encryption, a restart without
// the disk, and the disk's loss. The second node has no such disk.
func TestTablespaceThroughItsLife(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const secret, rows = "a-secret-in-plain-text", 50
	c, cold := e2e.NewCluster(t, 2, nil), filepath.Join(otherDisk(t), "cold")
	a, b := c.Nodes[0], c.Nodes[1]
	data, store := filepath.Join(a.Dir, "data"), filepath.Join(cold, "store")
	if err := os.Mkdir(cold, 0o700); err != nil {
		t.Fatal(err)
	}
	a.Flags = map[string]string{"tablespaces": "cold=" + cold}
	e2e.Start(t, c, a, b)
	client := e2e.Dial(t, a)
	e2e.Exec(t, client, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}",
		"CREATE TABLE k.t (p int PRIMARY KEY, v text) WITH compression = {'enabled': false}")
	for p := range rows {
		e2e.Ask(t, a, consistency.All, fmt.Sprintf("INSERT INTO k.t (p, v) VALUES (%d, '%s')", p, secret))
	}
	e2e.Operate(t, 0, "", "nodetool", "flush", e2e.HostFlag(a))
	e2e.Operate(t, 0, "Tablespace cold is not configured on "+b.Address, "shell", a.Address, "-e", "ALTER TABLE k.t WITH tablespace = 'cold'")
	e2e.Eventually(t, func() string {
		var all api.Tablespaces
		err := a.GetJSON(e2e.Deadline(t, e2e.Wait), "/v1/tablespaces", &all)
		for _, s := range all.Tablespaces {
			if s.Name == "cold" && s.State == "ok" && s.Bytes > 0 {
				return ""
			}
		}
		return fmt.Sprint(all, err)
	})
	if _, plain := filesWith(t, store, secret); plain == 0 {
		t.Fatal("the rows are not in the tablespace")
	}
	e2e.Operate(t, 0, b.Address+".*cold.*missing.*k.t", "tablespaces", a.Address)
	wantRows := func(table string, level consistency.Level) {
		t.Helper()
		if got := e2e.Ask(t, a, level, "SELECT v FROM "+table); len(got) != rows || got[0] != secret {
			t.Fatalf("%s has %d rows", table, len(got))
		}
	}

	backups := t.TempDir()
	e2e.Operate(t, 0, "", "snapshot", "-t", "s", e2e.HostFlag(a))
	e2e.Operate(t, 0, "1 table", "backup", backups, e2e.HostFlag(a))
	e2e.Operate(t, 0, "Rows written: 50", "restore", backups, "k.t", "--as", "k.copy", e2e.HostFlag(a))
	wantRows("k.copy", consistency.All)
	e2e.Operate(t, 0, "tablespace = 'cold'", "shell", a.Address, "-e", "DESCRIBE TABLE k.copy")

	// A key must not be recorded as being in use while some files are out of reach.
	e2e.Kill(t, a)
	key := "--encryption-key-command=echo " + strings.Repeat("ab", 32)
	if err := errors.Join(os.Rename(cold, cold+".away"), os.Mkdir(cold, 0o700)); err != nil {
		t.Fatal(err)
	}
	e2e.Operate(t, 1, "tablespace cold is missing from "+cold, "start", "--listen", a.Address, "--data", data, "--tablespaces", "cold="+cold, key)
	e2e.Operate(t, 1, "tablespace cold is missing", "scrub", "--data", data, "--repair")
	if err := errors.Join(os.Remove(cold), os.Rename(cold+".away", cold)); err != nil {
		t.Fatal(err)
	}
	_, a.Flags["encryption-key-command"], _ = strings.Cut(key, "=")
	e2e.Start(t, c, a)
	wantRows("k.t", consistency.All)
	e2e.Kill(t, a)
	for _, dir := range []string{store, filepath.Join(cold, "snapshots", "s")} {
		if all, plain := filesWith(t, dir, secret); all == 0 || plain > 0 {
			t.Errorf("%d of %d files in %s are not encrypted", plain, all, dir)
		}
	}
	e2e.Operate(t, 0, " 0 damaged", "scrub", "--data", data, key)

	if err := errors.Join(os.RemoveAll(cold), os.Mkdir(cold, 0o700)); err != nil {
		t.Fatal(err)
	}
	e2e.Operate(t, 0, "(?s)DAMAGED.*k.t, tokens", "scrub", "--data", data, key, "--repair", "--lost-tablespace", "cold")
	e2e.Start(t, c, a)
	e2e.Eventually(t, func() string { // ALL fails until the node has rebuilt the ranges
		_, err := e2e.TryAsk(t, a, consistency.All, "SELECT v FROM k.t WHERE v = '' ALLOW FILTERING")
		return e2e.Not(err == nil, fmt.Sprint(err))
	})
	e2e.Kill(t, b)
	wantRows("k.t", consistency.One)
}

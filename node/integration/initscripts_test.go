package integration

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/disk"
)

const keyspace = "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};\n"

func write(t *testing.T, dir, name, text string) {
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// No statement here may run twice: it would fail, because what it creates exists.
func TestScriptsRunOnceAndContinueAtAFailure(t *testing.T) {
	dir, fs := t.TempDir(), disk.Memory()
	start := func() (tables int, err error) {
		c, err := config.Load("", config.Ephemeral(), map[string]string{"init_scripts": dir, "data": "data"})
		if err != nil {
			t.Fatal(err)
		}
		n, err := node.Start(t.Context(), node.Options{Config: c, FS: fs, Logger: slog.New(slog.DiscardHandler), Progress: func(string) {}})
		if err != nil {
			return 0, err
		}
		return n.MetadataState().Catalog.Keyspaces["k"].Tables.Len(), n.Close(context.Background())
	}
	const script = "\ufeffUSE k;\r\nCREATE TABLE a (k int PRIMARY KEY);\r\nCREATE TABLE b (k mistake PRIMARY KEY)"
	write(t, dir, "1.cql", keyspace)
	write(t, dir, "2.CQL", script)
	write(t, dir, "README.md", "no CQL")
	if _, err := start(); err == nil || !strings.Contains(err.Error(), "2.CQL: line 3") {
		t.Fatal(err)
	}
	write(t, dir, "2.CQL", strings.Replace(script, "mistake", "int", 1))
	for range 2 {
		if tables, err := start(); tables != 2 || err != nil {
			t.Fatal(tables, err)
		}
		write(t, dir, "3.cql", "CREATE TABLE k.too_late (k int PRIMARY KEY)")
	}
}

func TestANodeThatJoinsRunsNoScript(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "1.cql", keyspace)
	nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("init_scripts", dir)).Exec("USE k")
}

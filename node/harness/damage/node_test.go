package damage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

var quiet = slog.New(slog.DiscardHandler)

// readings read all rows, in CQL and through the columnar cache.
var readings = []string{"SELECT * FROM k.t", "SELECT * FROM k.cold", "SELECT v % 3, sum(v) FROM k.t GROUP BY 1 ORDER BY 1"}

func startNode(t *testing.T, fs disk.FS, c *config.Config) (*node.Node, error) {
	return node.Start(t.Context(), node.Options{
		Config: c, FS: fs, Logger: quiet, Progress: func(string) {}, Fatal: func(error) {}, Host: node.Host{MinStoredRows: 1},
	})
}

func execute(t *testing.T, n *node.Node, statements ...string) (rows []byte, _ error) {
	for _, text := range statements {
		params := &query.Params{Level: consistency.One, Timestamp: query.NoTimestamp}
		result, err := n.Engine().Query(t.Context(), &query.Session{Internal: true}, text, params)
		if err != nil {
			return nil, err
		}
		rows = append(rows, result.Rows...)
	}
	return rows, nil
}

func insertRows(t *testing.T, n *node.Node, from int) {
	for i := from; i < from+10; i++ {
		must(execute(t, n, fmt.Sprintf("INSERT INTO k.cold (k, v) VALUES (%d, %[1]d)", i),
			fmt.Sprintf("INSERT INTO k.t (k, v) VALUES (%d, %[1]d) IF NOT EXISTS", i)))
	}
}

// addHints adds the files that a node has for a peer that is down.
func addHints(t *testing.T, raw disk.FS, c *config.Config) {
	fs, peer := must(security.DataFS(t.Context(), raw, c, quiet)), vnodes.HostID{1}
	store, done := must(hints.Open(hints.Options{FS: fs, Dir: dataDir + "/hints", Logger: quiet})), make(chan error, 1)
	store.Add(peer, []byte("a mutation"), func(err error) { done <- err })
	must(0, errors.Join(<-done, store.Close()))
	progress := []byte{0: 1, 16: 0} // version 1, and nothing delivered
	progress = binary.LittleEndian.AppendUint32(progress, crc32.Checksum(progress, crc32.MakeTable(crc32.Castagnoli)))
	must(0, write(fs, dataDir+"/hints/"+peer.String()+".progress", progress))
}

// usedNode runs a node twice, and returns what a stop and a kill leave of it.
func usedNode(t *testing.T, c *config.Config) (stopped, killed subject) {
	mem, historySaved := disk.Crashable(), make(chan struct{})
	saved := sync.OnceFunc(func() { close(historySaved) })
	fs := disk.Watch(mem, func(op disk.Op) error {
		if op.Kind == "rename" && op.Phase == disk.After && strings.HasPrefix(op.Name, dataDir+"/history/") {
			saved()
		}
		return nil
	})
	must(0, disk.MakeDir(fs, coldDir))
	n := must(startNode(t, fs, c))
	must(execute(t, n, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE k.t (k int PRIMARY KEY, v int)", "CREATE TABLE k.cold (k int PRIMARY KEY, v int) WITH tablespace = 'cold'"))
	insertRows(t, n, 0)
	must(n.TakeSnapshot(t.Context(), "kept", 0))
	must(execute(t, n, readings...))
	<-historySaved
	older := afterKill(mem)
	must(0, n.Close(t.Context()))

	n = must(startNode(t, fs, c))
	insertRows(t, n, 10)
	want := must(execute(t, n, readings...))
	killed = subject{sound: afterKill(mem), older: older, dirs: []string{dataDir, coldDir}, sample: !testscale.AtLeast(testscale.Campaign)}
	killed.run = func(t *testing.T, fs disk.FS) outcome {
		n, err := startNode(t, fs, c)
		if err != nil {
			return outcome{start: err}
		}
		defer func() { _ = n.Close(context.Background()) }() // a stopped engine repeats its error
		got, err := execute(t, n, readings...)
		if err == nil && !bytes.Equal(got, want) {
			t.Errorf("rows are lost or wrong without an error: got %x, want %x", got, want)
		}
		return outcome{read: err}
	}
	must(0, n.Close(t.Context()))
	stopped = killed
	stopped.sound = mem
	addHints(t, stopped.sound, c)
	addHints(t, killed.sound, c)
	return stopped, killed
}

func TestEachFileOfANode(t *testing.T) {
	testscale.Require(t, testscale.CI)
	key := filepath.Join(t.TempDir(), "key")
	must(0, os.WriteFile(key, bytes.Repeat([]byte("k"), 32), 0o600))
	for name, keyFile := range map[string]string{"plain": "", "encrypted": key} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := map[string]string{"data": dataDir, "tablespaces": "cold=" + coldDir, "encryption_key_file": keyFile}
			stopped, killed := usedNode(t, must(config.Load("", config.Ephemeral(), settings)))
			kinds := []Kind{
				SSTable, Manifest, ManifestMarker, FormatMarker, Options, Format, Witness, Seals, Lock, TablespaceRecord,
				TablespaceLabel, Hints, HintProgress, History, ColumnarCache, SnapshotMetadata, SnapshotFile,
				ManifestCopy, EntryCopy,
			}
			if keyFile != "" {
				kinds = append(kinds, Encryption)
			}
			t.Run("stop", func(t *testing.T) { stopped.damageEachFile(t, kinds...) })
			t.Run("kill", func(t *testing.T) { killed.damageEachFile(t, append(kinds, WAL)...) })
			t.Run("no store", func(t *testing.T) {
				fs := afterKill(stopped.sound)
				must(0, errors.Join(fs.RemoveAll(dataDir+"/store"), fs.RemoveAll(coldDir+"/store")))
				before := stopped.contents(fs)
				if got := stopped.run(t, fs); !errors.Is(got.start, storeapi.ErrCorrupt) || !maps.Equal(before, stopped.contents(fs)) {
					t.Errorf("want ErrCorrupt and unchanged files, got %v", got.start)
				}
			})
		})
	}
}

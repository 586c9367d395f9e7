package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestJoinsAndLeavesAreEvents(t *testing.T) {
	ring := func(states ...vnodes.NodeState) *vnodes.Ring {
		var nodes []vnodes.Node
		for i, state := range states {
			nodes = append(nodes, vnodes.Node{
				ID: vnodes.HostID{byte(i + 1)}, Address: fmt.Sprint("n", i), State: state, Tokens: []vnodes.Token{vnodes.Token(i)},
			})
		}
		return vnodes.NewRing(1, nodes)
	}
	const normal, leaving = vnodes.StateNormal, vnodes.StateLeaving
	before := view.New(1, ring(normal, vnodes.StateJoiningRead, leaving, leaving), schema.Empty())
	after := &metalog.State{Epoch: 2, Ring: ring(normal, normal, normal), Catalog: before.Catalog} // n2 stays after all
	var got []string
	for _, e := range metadataEvents(before, after, schema.Target{}) {
		got = append(got, e.Kind+" "+e.Subject)
	}
	if strings.Join(got, ", ") != "join n1, leave n3" {
		t.Errorf("got %q", got)
	}
}

func TestHistoryFollowsAChangeOfTheEncryptionKey(t *testing.T) {
	c := config.Default()
	c.Data, c.EncryptionKeyFile = t.TempDir(), filepath.Join(t.TempDir(), "keys")
	open := func(keys ...string) disk.FS {
		err := os.WriteFile(c.EncryptionKeyFile, []byte(strings.Join(keys, "\n")), 0o600)
		fs, openErr := security.DataFS(t.Context(), disk.Real(), c, slog.New(slog.DiscardHandler))
		if err = errors.Join(err, openErr, disk.MakeDir(disk.Real(), filepath.Join(c.Data, timeline.Folder))); err != nil {
			t.Fatal(err)
		}
		return fs
	}
	former, current := strings.Repeat("12", 32), strings.Repeat("34", 32)
	path := filepath.Join(c.Data, timeline.Folder, "metrics")
	f, err := open(former).Create(path, timeline.Folder)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.Write([]byte("shop.orders")); errors.Join(err, f.Close()) != nil {
		t.Fatal(err)
	}
	open(current, former)
	if f, err = open(current).Open(path); err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(f)
	raw, rawErr := os.ReadFile(path)
	if err = errors.Join(err, rawErr, f.Close()); err != nil || string(content) != "shop.orders" || bytes.Contains(raw, content) {
		t.Errorf("read %q, %v; on disk: %q", content, err, raw)
	}
}

package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// smallDisk has so much room beyond storage's reserve.
type smallDisk struct {
	disk.FS
	spare atomic.Uint64
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 256<<20 + d.spare.Load(), TotalBytes: 1 << 30}, nil
}

// heardLines is a log to wait on.
type heardLines chan string

func (h heardLines) Write(line []byte) (int, error) {
	h <- string(line)
	return len(line), nil
}

func (h heardLines) await(t *testing.T, text string) {
	t.Helper()
	for late := time.After(30 * time.Second); ; {
		select {
		case line := <-h:
			if strings.Contains(line, text) {
				return
			}
		case <-late:
			t.Fatalf("the log never said %q", text)
		}
	}
}

func TestAJoinWaitsForRoom(t *testing.T) {
	testscale.Require(t, testscale.CI)
	first, c, fs, log := startAlone(t), config.Default(), &smallDisk{FS: disk.Crashable()}, make(heardLines, 1000)
	if err := first.engine.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Data, c.Join = "data", []string{first.Endpoints().Peer}
	placeAt(c, fmt.Sprintf("127.231.%d.11", 1+os.Getpid()%250))
	n, err := startInstance(t.Context(), Options{Config: c, FS: fs, Logger: slog.New(slog.NewTextHandler(log, nil)), Progress: func(string) {}, Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close(context.Background()) }()
	log.await(t, "has room for only 0 B")
	if d := callAdmin(t, n, "doctor", "", "", nil); !strings.Contains(d.String(), "has room for only 0 B") {
		t.Errorf("the doctor finds %v", d)
	}
	fs.spare.Store(1 << 20)
	log.await(t, "to=normal")
	moreCopiesNeedRoom(t, first)
}

// moreCopiesNeedRoom: a node holds some megabytes of one keyspace, and the other has room for one.
func moreCopiesNeedRoom(t *testing.T, n *instance) {
	run := func(text string) error {
		_, err := n.Engine().Query(t.Context(), &query.Session{}, text, &query.Params{Level: consistency.One, Timestamp: exec.NoTimestamp})
		return err
	}
	const copies = " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
	err := errors.Join(run("CREATE TABLE k.t (k blob PRIMARY KEY, v blob)"), run(fmt.Sprintf("CREATE KEYSPACE small"+copies, 1)), run("CREATE TABLE small.t (k int PRIMARY KEY)"))
	place, _, _ := n.cluster.View().Placement("k")
	value := make([]byte, 100<<10)
	for i := range byte(100) {
		if _, _ = rand.Read(value); place.Replicas(vnodes.PartitionToken([]byte{i}), nil).Contains(n.cluster.self) {
			err = errors.Join(err, run(fmt.Sprintf("INSERT INTO k.t (k, v) VALUES (0x%02x, 0x%x)", i, value)))
		}
	}
	if err = errors.Join(err, n.engine.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	if err := run(fmt.Sprintf("ALTER KEYSPACE k"+copies, 2)); !strings.Contains(fmt.Sprint(err), "has room for") {
		t.Errorf("a second copy: %v", err)
	}
	if err := run(fmt.Sprintf("ALTER KEYSPACE small"+copies, 2)); err != nil {
		t.Error(err)
	}
}

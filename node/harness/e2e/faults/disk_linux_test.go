package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// reserve is what vnodes/storage keeps free, in bytes: writes are refused below it, and taken again a quarter above it.
const reserve = 256 << 20

// disk is a file system of a node's own, in memory, whose size can be changed: what is refused is room, not memory.
type disk struct {
	t   *testing.T
	dir string
}

// newDisk mounts a file system as a node's data directory, 1 GiB at first.
func newDisk(t *testing.T, n *localcluster.Node) *disk {
	t.Helper()
	d := &disk{t, filepath.Join(n.Dir, "data")}
	if err := os.MkdirAll(d.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", d.dir, "tmpfs", 0, "size=1g,mode=0755"); err != nil {
		t.Skipf("a full disk is shown on a small file system, and mounting one is refused (it takes root): %v", err)
	}
	t.Cleanup(func() {
		if n.Running() {
			if err := n.Kill(); err != nil {
				t.Error(err)
			}
		}
		if err := syscall.Unmount(d.dir, 0); err != nil {
			t.Errorf("umount %s: %v", d.dir, err)
		}
	})
	return d
}

// leave makes the disk so small, or large, that so many bytes are free.
func (d *disk) leave(free uint64) {
	d.t.Helper()
	var fs syscall.Statfs_t
	if err := syscall.Statfs(d.dir, &fs); err != nil {
		d.t.Fatal(err)
	}
	size := (fs.Blocks-fs.Bfree)*uint64(fs.Bsize) + free
	if err := syscall.Mount("tmpfs", d.dir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", size)); err != nil {
		d.t.Fatal(err)
	}
}

// TestAFullDiskRefusesOnlyWrites: something else fills the disk. Writes are refused with an error that names it, reads go on, the node lives; once space is free
// writes go on by themselves.
func TestAFullDiskRefusesOnlyWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began := begins()
	c := e2e.NewCluster(t, 1, nil)
	n := c.Nodes[0]
	d := newDisk(t, n)
	e2e.Start(t, c, n)
	client := e2e.Dial(t, n)
	e2e.Exec(t, client, "CREATE KEYSPACE f WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE f.t (k int PRIMARY KEY, v text)", "INSERT INTO f.t (k, v) VALUES (1, 'before')")
	pid := n.Pid()
	d.leave(reserve / 2)
	e2e.Eventually(t, func() string {
		_, err := client.Query(e2e.Deadline(t, e2e.Wait), "INSERT INTO f.t (k, v) VALUES (2, 'probe')", nil)
		return e2e.Not(err != nil, "a write that is refused")
	})
	_, err := client.Query(e2e.Deadline(t, e2e.Wait), "INSERT INTO f.t (k, v) VALUES (3, 'refused')", nil)
	if err == nil || !strings.Contains(err.Error(), "disk full") || !strings.Contains(err.Error(), d.dir) {
		t.Errorf("the write is answered: %v", err)
	}
	if got := e2e.Ask(t, n, consistency.One, "SELECT v FROM f.t WHERE k = 1"); len(got) != 1 || got[0] != "before" {
		t.Errorf("read: %v", got)
	}
	if got := e2e.Ask(t, n, consistency.One, "SELECT v FROM f.t WHERE k = 3"); len(got) != 0 {
		t.Errorf("the refused write is there: %v", got)
	}
	d.leave(2 * reserve)
	e2e.Eventually(t, func() string {
		_, err := client.Query(e2e.Deadline(t, e2e.Wait), "INSERT INTO f.t (k, v) VALUES (4, 'after')", nil)
		if err != nil {
			return err.Error()
		}
		return ""
	})
	if !n.Running() || n.Pid() != pid {
		t.Error("the node was restarted")
	}
	e2e.Kill(t, n)
	e2e.Start(t, c, n)
	if got := e2e.Ask(t, n, consistency.One, "SELECT v FROM f.t WHERE k = 4"); len(got) != 1 || got[0] != "after" {
		t.Errorf("after a restart: %v", got)
	}
	report(t, 7, began, "filled by others: refused with the directory's name, reads go on, writes go on once there is space")
}

// TestFullDiskGetsMissedWrites: a node coordinates writes that its own disk has no room for. It gets them as soon as there is room, by itself.
func TestFullDiskGetsMissedWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began := begins()
	c := e2e.NewCluster(t, 3, map[string]string{"anti-entropy-grace": "1s"})
	full := c.Nodes[0]
	d := newDisk(t, full)
	e2e.Start(t, c, c.Nodes...)
	client := e2e.Dial(t, full)
	e2e.Exec(t, client, "CREATE KEYSPACE f"+e2e.SimpleRF3, "CREATE TABLE f.t (k int PRIMARY KEY, v text)")
	d.leave(reserve / 2)
	e2e.AwaitLog(t, e2e.Deadline(t, e2e.Wait), full, "free disk space crossed the reserve threshold")
	for i := range 100 {
		if _, err := localcluster.Ask(e2e.Deadline(t, e2e.Wait), client, consistency.Quorum, fmt.Sprintf("INSERT INTO f.t (k, v) VALUES (%d, 'missed')", i)); err != nil {
			t.Fatal(err)
		}
	}
	if rows := e2e.Replica(t, full, "f", "t").Rows; rows > 0 {
		t.Fatalf("the node with the full disk has %d rows", rows)
	}
	d.leave(2 * reserve)
	e2e.Eventually(t, func() string {
		has, want := e2e.Replica(t, full, "f", "t"), e2e.Replica(t, c.Nodes[1], "f", "t")
		return e2e.Not(has.Digest == want.Digest && has.Rows == 100, fmt.Sprintf("it holds %d rows, another node %d", has.Rows, want.Rows))
	})
	report(t, 7, began, "filled by others, on the coordinator: 100 of 100 writes that it missed are there once there is space")
}

// TestANodeOutlivesFillingItsDisk: one of three disks is filled by the writes themselves. The cluster goes on at QUORUM, the node with the full disk lives and
// answers reads, and nothing acknowledged is lost.
func TestANodeOutlivesFillingItsDisk(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	began := begins()
	c := e2e.NewCluster(t, 3, nil)
	full := c.Nodes[2]
	d := newDisk(t, full)
	e2e.Start(t, c, c.Nodes...)
	w := newWorkload(t, c)
	d.leave(reserve + 8<<20)
	w.Nodes = c.Nodes[:2]
	w.Start(context.Background())
	ctx := e2e.Deadline(t, 2*e2e.Wait)
	e2e.AwaitLog(t, ctx, full, "free disk space crossed the reserve threshold")
	if err := w.AwaitAcked(ctx, 3000); err != nil {
		t.Fatal(err)
	}
	w.Stop()
	if !full.Running() {
		t.Fatalf("the node with the full disk ended: %s", e2e.ReadLog(t, full))
	}
	lost := e2e.Verify(t, c, w) // though the full node lacks rows, and can't be repaired
	d.leave(2 * reserve)
	lost += e2e.Verify(t, c, w)
	acked, unknown := w.Counts()
	report(t, 7, began, "filled by writes, one of three: %d acks, %d unknown, %d lost", acked, unknown, lost)
}

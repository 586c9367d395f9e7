package faults

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// limited gives a program that starts nodedb under a soft and a hard limit of open files.
func limited(t *testing.T, soft, hard int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nodedb")
	script := fmt.Sprintf("#!/bin/sh\nulimit -Sn %d && ulimit -Hn %d && exec %s \"$@\"\n", soft, hard, e2e.Binary())
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestConnectionsLeaveFilesForTheData: connections beyond what may be open are refused, at every listener, and the store still makes its files.
func TestConnectionsLeaveFilesForTheData(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	c := e2e.NewCluster(t, 1, nil)
	c.Binary = limited(t, 100, 200)
	n := c.Nodes[0]
	e2e.Start(t, c, n)
	client := e2e.Dial(t, n)
	e2e.Exec(t, client, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE k.t (k int PRIMARY KEY, v text)")
	var idle []net.Conn
	defer func() {
		for _, l := range idle {
			_ = l.Close()
		}
	}()
	for i := range 600 {
		port := []string{"native_transport_port", "http_port", "storage_port", "gossip_port"}[i%4]
		l, err := net.Dial("tcp", net.JoinHostPort(n.Address, strconv.Itoa(c.Port(port))))
		if err != nil {
			t.Fatal(err)
		}
		idle = append(idle, l)
	}
	e2e.AwaitLog(t, e2e.Deadline(t, e2e.Wait), n, "refused connections: too many open files")
	value := strings.Repeat("v", 64<<10)
	for i := range 160 { // through several logs: the first are small
		e2e.Exec(t, client, fmt.Sprintf("INSERT INTO k.t (k, v) VALUES (%d, '%s')", i, value))
	}
	if files := openFiles(t, n); !n.Running() || files > 200-40 {
		t.Errorf("the node has %d files open, of 200", files)
	}
	for _, l := range idle {
		_ = l.Close()
	}
	idle = nil
	e2e.Eventually(t, func() string {
		again, err := n.Dial(e2e.Deadline(t, e2e.Wait))
		if err != nil {
			return err.Error()
		}
		return e2e.Not(again.Close() == nil, "a connection")
	})
}

// openFiles is how many files a node has open.
func openFiles(t *testing.T, n *localcluster.Node) int {
	t.Helper()
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid()))
	if err != nil {
		t.Fatal(err)
	}
	return len(files)
}

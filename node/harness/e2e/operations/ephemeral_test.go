package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestEphemeralNodePrintsItsPortsAndLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.CommandContext(e2e.Deadline(t, e2e.Wait), e2e.Binary(), "start", "--ephemeral")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "TMPDIR="+dir)
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		t.Fatal("it doesn't start", err)
	}
	var ports struct {
		Host string
		CQL  int `json:"cql_port"`
		HTTP int `json:"http_port"`
	}
	if err := json.NewDecoder(out).Decode(&ports); err != nil {
		t.Fatal(err)
	}
	e2e.Operate(t, 0, "1 row", "shell", fmt.Sprintf("%s:%d", ports.Host, ports.CQL), "-e", `CREATE KEYSPACE k WITH replication =
		{'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE TABLE k.t (k int PRIMARY KEY); INSERT INTO k.t (k) VALUES (1); SELECT * FROM k.t`)
	t.Setenv("NODEDB_HTTP_PORT", fmt.Sprint(ports.HTTP))
	e2e.Operate(t, 0, "^ok", "health")
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil || cmd.Wait() != nil {
		t.Fatal("it doesn't stop with status 0", err)
	}
	e2e.Operate(t, 1, "no node answers", "health", "--live")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Error(left, err)
	}
}

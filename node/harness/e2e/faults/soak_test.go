package faults

import (
	"bufio"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/bench/soak"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// runSoak runs nodedb bench soak, and checks that it leaves no node and no data behind. With interrupt, the command gets
// a Ctrl-C at its first fault.
func runSoak(t *testing.T, duration time.Duration, interrupt bool, flags ...string) (report soak.Report, status int) {
	data, prefix := t.TempDir(), e2e.NewPrefix()
	cmd := exec.CommandContext(t.Context(), e2e.Binary(), "bench", "soak", "--json", "--duration", duration.String(),
		"--rate", "2", "--addresses", prefix, "--data", data, "--output", t.TempDir())
	cmd.Args = append(cmd.Args, flags...)
	cmd.Env = append(os.Environ(), "NODEDB_SECURE=true") // the nodes must not inherit it
	var stdout strings.Builder
	cmd.Stdout = &stdout
	progress, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		t.Log(lines.Text())
		if interrupt && strings.Contains(lines.Text(), "kill node") {
			if err := cmd.Process.Signal(os.Interrupt); err != nil {
				t.Error(err)
			}
		}
	}
	_ = cmd.Wait() // the caller checks the status
	if err := json.Unmarshal([]byte(stdout.String()), &report); err != nil {
		t.Fatal(err, stdout.String())
	}
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if conn, err := net.Dial("tcp", prefix+".1:28181"); err == nil {
		t.Error("node 1 is still running", conn.Close())
	}
	return report, cmd.ProcessState.ExitCode()
}

func TestSoak(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	report, status := runSoak(t, testscale.Count(soak.MinDuration, soak.MinDuration, 2*time.Hour), false)
	if status != 0 || !report.Passed || !report.Restored {
		t.Errorf("status %d: %+v", status, report)
	}
	for _, name := range []string{"plots.svg", "samples.jsonl", "events.log", "report.json"} {
		if info, err := os.Stat(filepath.Join(report.Output, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s is missing or empty: %v", name, err)
		}
	}
}

func TestSoakWithAFill(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	report, status := runSoak(t, soak.MinDuration, false, "--fill", "256MiB")
	if status != 0 || !report.Restored || report.Operations == 0 || report.P99 == 0 || report.Amplification < 1 {
		t.Errorf("status %d: %+v", status, report)
	}
}

func TestSoakCleansUpWhenInterrupted(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	report, status := runSoak(t, soak.MinDuration, true)
	if status != 1 || report.Passed || report.Error != soak.ErrInterrupted.Error() {
		t.Errorf("status %d: %+v", status, report)
	}
}

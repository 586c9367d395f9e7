package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestMonitoring checks the generated alerts and dashboard against a node that has every metric.
func TestMonitoring(t *testing.T) {
	testscale.Require(t, testscale.CI)
	dir := t.TempDir()
	e2e.Operate(t, 0, "", "cert", "ca", "--dir", dir)
	e2e.Operate(t, 0, "", "cert", "node", "--dir", dir, "127.0.0.1")
	c := e2e.NewCluster(t, 1, map[string]string{
		"backup-destination": filepath.Join(dir, "backups"), "tls-ca": filepath.Join(dir, "ca.pem"),
		"tls-cert": filepath.Join(dir, "127.0.0.1.pem"), "tls-key": filepath.Join(dir, "127.0.0.1.key"),
	})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int PRIMARY KEY)",
		"INSERT INTO k.t (p) VALUES (1)")
	page := e2e.MetricsPage(t, n)
	alerts, dashboard := e2e.Operate(t, 0, "(?s).+", "generate", "alerts"), e2e.Operate(t, 0, "(?s).+", "generate", "dashboard")
	manual, err := os.ReadFile("../../../../docs/operating/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\b(nodedb|process)_\w+`).FindAllString(alerts+dashboard+string(manual), -1) {
		if !regexp.MustCompile(`(?m)^(# TYPE )?`+name+`[ {]`).MatchString(page) && !strings.HasPrefix(name, "nodedb_traces_") {
			t.Errorf("the node has no metric %s", name)
		}
	}
	for _, name := range regexp.MustCompile(`Nodedb\w+`).FindAllString(alerts, -1) {
		if !strings.Contains(string(manual), "`"+name+"`") {
			t.Errorf("the manual does not describe the alert %s", name)
		}
	}
	t.Run("promtool", func(t *testing.T) { checkWithPromtool(t, page, alerts, dashboard) })

	t.Run("the commit log before the first flush", func(t *testing.T) {
		const size = "nodedb_storage_commit_log_bytes"
		if out := e2e.Operate(t, 0, "(?s).+", "status", strings.TrimPrefix(e2e.HostFlag(n), "--host=")); strings.Contains(out, "older release") {
			t.Errorf("the status is\n%s", out)
		}
		before := e2e.CounterOf(t, n, size)
		e2e.Exec(t, e2e.Dial(t, n), "INSERT INTO k.t (p) VALUES (2)")
		if after := e2e.CounterOf(t, n, size); after <= before {
			t.Errorf("a write took the commit log from %v to %v bytes", before, after)
		}
	})

	t.Run("commit log and data", func(t *testing.T) {
		e2e.Operate(t, 0, "", "flush", e2e.HostFlag(n))
		status, err := n.Status(e2e.Deadline(t, e2e.Wait))
		if err != nil {
			t.Fatal(err)
		}
		if s := status.Nodes[0]; s.DataBytes == 0 || s.LogBytes == 0 || s.DataBytes+s.LogBytes > s.LoadBytes || s.Unreported {
			t.Errorf("the sizes are %+v", s)
		}
	})

	t.Run("a restart keeps the age of the backup", func(t *testing.T) {
		const done = "nodedb_backup_done_timestamp_seconds"
		var soon []string
		for i := range 30 {
			soon = append(soon, time.Now().Add(time.Duration(i)*2*time.Second).UTC().Format(time.TimeOnly))
		}
		e2e.Operate(t, 0, "", "settings", "--local", "backup_at="+strings.Join(soon, ","), e2e.HostFlag(n))
		e2e.Eventually(t, func() string {
			return e2e.Not(strings.Contains(e2e.ReadLog(t, n), "scheduled backup completed"), "a backup")
		})
		before := e2e.CounterOf(t, n, done)
		e2e.Kill(t, n)
		e2e.Start(t, c, n)
		after := e2e.CounterOf(t, n, done)
		least := time.Since(time.Unix(int64(after), 0)).Seconds()
		if age := e2e.CounterOf(t, n, "nodedb_backup_age_seconds"); before == 0 || after < before || age < least {
			t.Errorf("the backup of %v is shown as of %v, with the age %v", before, after, age)
		}
	})
}

func checkWithPromtool(t *testing.T, page, alerts, dashboard string) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed")
	}
	var board struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(dashboard), &board); err != nil {
		t.Fatal(err)
	}
	queries := "groups:\n- name: dashboard\n  rules:\n" // as recording rules, so that promtool parses them
	for i, p := range board.Panels {
		queries += fmt.Sprintf("  - {record: panel%d, expr: %q}\n", i, strings.ReplaceAll(p.Targets[0].Expr, "$__rate_interval", "1m"))
	}
	tests, err := os.ReadFile("testdata/alerts_test.yml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string]string{"alerts.yml": alerts, "dashboard.yml": queries, "tests.yml": string(tests)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range []string{"check rules alerts.yml dashboard.yml", "test rules tests.yml", "check metrics"} {
		cmd := exec.CommandContext(e2e.Deadline(t, time.Minute), "promtool", strings.Fields(line)...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(page)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", line, err, out)
		}
	}
}

func TestBackupAgeCountsTheBackupCommand(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const age = "nodedb_backup_age_seconds"
	c := e2e.NewCluster(t, 1, nil)
	e2e.Start(t, c, c.Nodes...)
	n, destination := c.Nodes[0], t.TempDir()
	e2e.Operate(t, 1, "", "backup", destination, e2e.HostFlag(n)) // there is no table yet
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k"+strings.Replace(e2e.SimpleRF3, "3", "1", 1), "CREATE TABLE k.t (p int PRIMARY KEY)")
	e2e.Operate(t, 0, "", "backup", destination, "k.t", e2e.HostFlag(n))
	if strings.Contains(e2e.MetricsPage(t, n), "\n"+age) {
		t.Error("a failed backup or a backup of one table counts")
	}
	e2e.Operate(t, 0, "", "backup", destination, e2e.HostFlag(n))
	e2e.Kill(t, n)
	e2e.Start(t, c, n)
	if !strings.Contains(e2e.MetricsPage(t, n), "\n"+age) || e2e.CounterOf(t, n, "nodedb_backup_done_timestamp_seconds") != 0 {
		t.Error("the backup has no age after a restart, or it counts as scheduled")
	}
}

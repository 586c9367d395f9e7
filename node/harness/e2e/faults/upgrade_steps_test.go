package faults

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

const stepsScript = "testdata/upgrade-steps.sh"

var (
	stepFunction = regexp.MustCompile(`(?ms)^step_(\w+)\(\) \{\n(.*?)^\}$`)
	literalText  = regexp.MustCompile("`([^`]+)`|\"([^\"]+)\"")
)

// upgradeRows returns the cells of the newest "Before you upgrade" of the changelog.
func upgradeRows(t *testing.T) (rows [][]string) {
	_, section, _ := strings.Cut(readText(t, e2e.Repository+"/CHANGELOG.md"), "### Before you upgrade\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, table, _ := strings.Cut(section, "|---|\n")
	for line := range strings.Lines(strings.TrimSpace(table)) {
		rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
	}
	return rows
}

// Each row has a function of the script, in the same order, which uses all code and messages that the row advises.
func TestEachUpgradeStepHasAScript(t *testing.T) {
	rows, functions := upgradeRows(t), stepFunction.FindAllStringSubmatch(readText(t, stepsScript), -1)
	if len(rows) == 0 || len(rows) != len(functions) {
		t.Fatalf("the changelog has %d upgrade steps, and %s has %d", len(rows), stepsScript, len(functions))
	}
	for i, cells := range rows {
		for _, m := range literalText.FindAllStringSubmatch(strings.Join(cells[1:], " "), -1) {
			if text := m[1] + m[2]; !strings.Contains(functions[i][2], text) {
				t.Errorf("step_%s doesn't use %q of the row %.40q", functions[i][1], text, cells[0])
			}
		}
	}
}

// TestReleasedUpgradeSteps puts a node of the last release into the state of each row, upgrades it, and takes the step.
func TestReleasedUpgradeSteps(t *testing.T) {
	needRelease(t)
	for tool, debian := range map[string]string{"ip": "iproute2", "psql": "postgresql-client", "openssl": "openssl"} {
		e2e.Needs(t, tool, debian)
	}
	e2e.NeedsRight(t, "a network namespace", "unshare", "-n", "ip", "link", "set", "lo", "up")
	t.Parallel()
	script, err := filepath.Abs(stepsScript)
	if err != nil {
		t.Fatal(err)
	}
	for _, function := range stepFunction.FindAllStringSubmatch(readText(t, stepsScript), -1) {
		t.Run(function[1], func(t *testing.T) {
			t.Parallel()
			// The end of the script's namespace of processes ends its nodes.
			cmd := exec.CommandContext(e2e.Deadline(t, 3*time.Minute), "unshare", "--net", "--pid", "--kill-child", "bash", script, function[1])
			cmd.Dir = t.TempDir()
			cmd.Env = append(os.Environ(), "HOME="+cmd.Dir, "OLD_BINARY="+*upgradeFrom, "NEW_BINARY="+e2e.Binary())
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

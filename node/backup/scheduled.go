package backup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/security"
)

// Scheduled is node.Options.Backup for nodedb's own binary. It runs the command as a process of its own, which yields to the node and can't take its memory.
func Scheduled(ctx context.Context, c *config.Config) (summary string, err error) {
	return runScheduled(ctx, c, "--keep", fmt.Sprint(c.BackupKeep), "--exclude-down",
		"--unless-since", lastDue(c, time.Now()).Format(time.RFC3339),
		fmt.Sprintf("--trust-destination=%t", c.BackupTrustDestination))
}

// lastDue returns the latest time of backup_at that has passed.
func lastDue(c *config.Config, now time.Time) time.Time {
	for due := now.Add(-24 * time.Hour); ; {
		next, _ := c.NextBackup(due) // the times were validated
		if next.IsZero() || next.After(now) {
			return due
		}
		due = next
	}
}

// maxSummary bounds the characters of a command's output that the node logs.
const maxSummary = 8000

// progressLine matches what a meter prints.
var progressLine = regexp.MustCompile(`(?m)^.*: [\d.]+ \w*B( of [\d.]+ \w*B)?\n`)

// ScheduledLogs is node.Options.ArchiveLogs, as Scheduled is node.Options.Backup.
func ScheduledLogs(ctx context.Context, c *config.Config) (summary string, err error) {
	return runScheduled(ctx, c, "--log-only")
}

func runScheduled(ctx context.Context, c *config.Config, flags ...string) (summary string, err error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	args := append([]string{"backup", "--host", c.LocalHost(), "--http-port", fmt.Sprint(c.HTTPPort)}, flags...)
	cmd := exec.CommandContext(ctx, self, append(args, "--", c.BackupPlace)...)
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 5*time.Second
	cmd.Env = append(os.Environ(), fmt.Sprint("NODEDB_ALLOW_INSECURE=", c.AllowInsecure))
	if c.ClientEncryption == "required" || c.ClientEncryption == "optional" && c.TLSCA+c.CAKey != "" {
		f := security.CommandFiles(ctx, c)
		cmd.Env = append(cmd.Env, "NODEDB_CA_KEY="+f.CAKey, "NODEDB_TLS_CA="+f.CA, "NODEDB_TLS_CERT="+f.Cert, "NODEDB_TLS_KEY="+f.Key,
			"NODEDB_TLS_NODE_NAMES="+strings.Join(f.NodeNames, ","))
	}
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	if err = cmd.Start(); err == nil {
		yield(cmd.Process.Pid)
		err = cmd.Wait()
	}
	summary = strings.Join(strings.Fields(progressLine.ReplaceAllString(out.String(), "")), " ")
	if text := []rune(summary); len(text) > maxSummary {
		summary = string(text[:maxSummary/2]) + " … " + string(text[len(text)-maxSummary/2:])
	}
	if err != nil {
		return "", fmt.Errorf("%s (%w)", summary, err)
	}
	return summary, nil
}

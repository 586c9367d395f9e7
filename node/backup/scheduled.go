package backup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/config"
)

// Scheduled is node.Options.Backup for nodedb's own binary. It runs the command as a process of its own, which yields to the node and can't take its memory.
func Scheduled(ctx context.Context, c *config.Config) (summary string, err error) {
	return runScheduled(ctx, c, "--keep", fmt.Sprint(c.BackupKeep))
}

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
	if c.ClientEncryption != "none" && c.TLSCA != "" {
		cmd.Env = append(os.Environ(), "NODEDB_TLS_CA="+c.TLSCA, "NODEDB_TLS_CERT="+c.TLSCert, "NODEDB_TLS_KEY="+c.TLSKey)
	}
	out, err := cmd.CombinedOutput()
	summary = strings.TrimSpace(string(out))
	if summary = summary[strings.LastIndexByte(summary, '\n')+1:]; err != nil { // progress comes before it
		return "", fmt.Errorf("%s (%w)", summary, err)
	}
	return summary, nil
}

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOrderOfPrecedence(t *testing.T) {
	file := filepath.Join(t.TempDir(), "nodedb.yaml")
	if err := os.WriteFile(file, []byte("backup_keep: 1\nlog_level: warn\nspan_size: 1MiB\nsecure: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	start, err := Load(file, []string{"NODEDB_LOG_LEVEL=error", "NODEDB_SPAN_SIZE=2MiB"}, map[string]string{
		"span_size": "3MiB", "auto_snapshot": "true", "ignore_cluster_settings": "backup_keep",
	})
	if err != nil {
		t.Fatal(err)
	}
	c := NewCurrent(start, nil)
	want := func(name, text string, source Source, unused string) {
		t.Helper()
		got := c.Values()[name]
		if got.Text != text || got.Source != source || !strings.Contains(got.Unused, unused) || unused == "" && got.Unused != "" {
			t.Errorf("%s is %+v", name, got)
		}
	}
	c.Follow(2, map[string]string{"auto_snapshot": "false", "backup_keep": "9", "trace_probability": "7"})
	c.Follow(1, nil)
	want("purge", "on", FromDefault, "")
	want("authorizer", "CassandraAuthorizer", FromFile, "")
	want("log_level", "error", FromVariable, "")
	want("span_size", "3MiB", FromFlag, "")
	want("auto_snapshot", "false", FromCluster, "")
	want("backup_keep", "1", FromFile, "ignore_cluster_settings")
	want("trace_probability", "0", FromDefault, "from 0 to 1")
	if err := c.SetOnNode("auto_snapshot", "on"); err != nil {
		t.Fatal(err)
	}
	want("auto_snapshot", "true", FromNode, "changed on the node")
	if err := c.ResetOnNode("auto_snapshot"); err != nil {
		t.Fatal(err)
	}
	want("auto_snapshot", "false", FromCluster, "")
	c.Follow(3, nil)
	want("auto_snapshot", "true", FromFlag, "")
}

func TestWhatTheClusterMayHave(t *testing.T) {
	for setting, want := range map[string]string{
		"max_hint_window=60m": "1h0m0s", "max_hint_window=3": "expected a duration", "log_levl=warn": "did you mean",
		"listen=::": "node's own", "http_port=80": "node's own", "data=/": "node's own", "rack=r": "node's own",
		"otlp_headers=a=b": "secret", "ca_key=k": "secret", "request_memory=1MiB": "needs a restart",
		"backup_at=" + strings.Repeat("03:00,", 1000): "at most 4096 bytes",
	} {
		name, value, _ := strings.Cut(setting, "=")
		if got := fmt.Sprint(Default().ForCluster(name, value)); !strings.Contains(got, want) {
			t.Errorf("%.40s: got %s, want %s", setting, got, want)
		}
	}
	for _, name := range append(ownSettings, secretSettings...) {
		if k, ok := Lookup(name); !ok || k.Live() {
			t.Errorf("%s is unknown, or live", name)
		}
	}
}

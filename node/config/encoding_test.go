package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSettingsAsWindowsSavesThem(t *testing.T) {
	const text = "# settings\r\ncluster_name: shop\r\n"
	path := filepath.Join(t.TempDir(), "nodedb.yaml")
	for _, raw := range []string{"\uFEFF" + text, "\xFF\xFE" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"} {
		if err := os.WriteFile(path, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := Load(path, nil, nil); err != nil || c.ClusterName != "shop" {
			t.Errorf("%q: %v", raw, err)
		}
	}
}

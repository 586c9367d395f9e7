package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLayersOverrideEachOther(t *testing.T) {
	file := filepath.Join(t.TempDir(), "nodedb.yaml")
	text := "# a comment\ncluster_name: from-file\nnum_tokens: 32\njoin: [10.0.0.1, 10.0.0.2]\nwrite_request_timeout: 750ms\ncache_size: 64MiB\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(file, []string{"NODEDB_NUM_TOKENS=64", "NODEDB_RACK=r7", "HOME=/"}, map[string]string{"rack": "r9"})
	if err != nil {
		t.Fatal(err)
	}
	if c.ClusterName != "from-file" || c.NumTokens != 64 || c.Rack != "r9" || c.HTTPPort != 8181 {
		t.Errorf("layers: got %+v", c)
	}
	if strings.Join(c.Join, " ") != "10.0.0.1 10.0.0.2" || time.Duration(c.WriteRequestTimeout) != 750*time.Millisecond || c.CacheSize != 64<<20 {
		t.Errorf("values: got %+v", c)
	}
}

func TestBadSettingsNameTheirPlace(t *testing.T) {
	for _, tc := range []struct{ name, yaml, env, flag, want string }{
		{"unknown key", "cluster_name: a\nnum_token: 4\n", "", "", `line 2: "num_token" is not a setting; did you mean "num_tokens"?`},
		{"wrong value", "\nnum_tokens: many\n", "", "", `line 2: num_tokens: expected a whole number, got "many"`},
		{"twice", "rack: a\nrack: b\n", "", "", `[2:1] mapping key "rack" already defined`},
		{"half-written", "cluster_name: a\nrack:\n", "", "", "line 2: rack: expected a value"},
		{"not a mapping", "just words\n", "", "", "line 1: expected lines of the form"},
		{"nested", "rack:\n  a: b\n", "", "", "line 1: rack: expected a value"},
		{"variable", "", "NODEDB_HTTP_PORT=x", "", `variable NODEDB_HTTP_PORT: http_port: expected a whole number`},
		{"flag", "", "", "-1", "num_tokens: expected 1 to 1024, or 0 to use weight, got -1"},
		{"absurd weight", "weight: 1000\n", "", "", `weight: expected 0, or 0.0625 to 64 (1 is normal, 2 is twice the data), got "1000"`},
		{"weight below 0", "weight: -1\n", "", "", `got "-1"`},
		{"sizes", "cache_size: 12 parsecs\n", "", "", `line 1: cache_size: expected a size such as`},
		{"durations", "max_hint_window: 0s\n", "", "", `line 1: max_hint_window: expected a duration`},
		{"listen", "listen: 0.0.0.0:9042\n", "", "", "without a port"},
		{"advertise", "advertise: 0.0.0.0\n", "", "", "not an address that others can connect to"},
		{"advertised port", "advertise: a:65535\n", "", "", "advertised gossip port"},
		{"ports", "http_port: 9042\n", "", "", "native_transport_port and http_port are both 9042"},
		{"too soon", "paxos_purge_grace_period: 10s\n", "", "", "paxos_purge_grace_period: expected 1m or more, got 10s"},
		{"choice", "commitlog_sync: never\n", "", "", `line 1: commitlog_sync: expected batch or periodic, got "never"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "c.yaml")
			if err := os.WriteFile(file, []byte(tc.yaml), 0o600); err != nil {
				t.Fatal(err)
			}
			flags := map[string]string{}
			if tc.flag != "" {
				flags["num_tokens"] = tc.flag
			}
			_, err := Load(file, []string{tc.env}, flags)
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("want an error with %q, got %v", tc.want, err)
			}
		})
	}
}

func TestMistypedVariablesAreNoticed(t *testing.T) {
	got := Unknown([]string{"NODEDB_COMITLOG_SYNC=periodic", "NODEDB_RACK=r", "NODEDB_CONFIG=f", "HOME=/"})
	if strings.Join(got, " ") != "NODEDB_COMITLOG_SYNC" {
		t.Errorf("got %q", got)
	}
}

func TestEveryKeyIsDocumentedAndHasADefault(t *testing.T) {
	for _, k := range Keys() {
		if k.Name == "" || k.Help == "" {
			t.Errorf("setting %+v lacks its name or help", k)
		}
	}
	if err := Default().Validate(); err != nil {
		t.Errorf("the defaults don't validate: %v", err)
	}
}

func TestValuesInAnyCase(t *testing.T) {
	file := filepath.Join(t.TempDir(), "c.yaml")
	for word, want := range map[string]bool{"FALSE": false, "False": false, "no": false, "Off": false, "0": false, "True": true, "YES": true} {
		if err := os.WriteFile(file, []byte("sql_enabled: "+word+"\nlog_level: WARN\ncache_size: 64mib\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(file, nil, nil)
		if err != nil || c.SQLEnabled != want || c.LogLevel != "warn" || c.CacheSize != 64<<20 {
			t.Errorf("%s in a file: %+v, %v", word, c, err)
		}
		if c, err = Load("", []string{"NODEDB_SQL_ENABLED=" + word}, nil); err != nil || c.SQLEnabled != want {
			t.Errorf("%s in a variable: %v", word, err)
		}
		if c, err = Load("", nil, map[string]string{"sql_enabled": word}); err != nil || c.SQLEnabled != want {
			t.Errorf("%s in a flag: %v", word, err)
		}
	}
	if err := Default().Set("sql_enabled", "maybe"); err == nil {
		t.Error("maybe is accepted as a boolean")
	}
}

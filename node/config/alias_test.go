package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOlderNamesKeepWorking(t *testing.T) {
	sources := map[string]func(pairs ...string) (*Config, error){
		"file": func(pairs ...string) (*Config, error) {
			path := filepath.Join(t.TempDir(), "nodedb.yaml")
			if err := os.WriteFile(path, []byte(strings.ReplaceAll(strings.Join(pairs, "\n"), "=", ": ")), 0o600); err != nil {
				t.Fatal(err)
			}
			return Load(path, nil, nil)
		},
		"variables": func(pairs ...string) (*Config, error) {
			var environ []string
			for _, pair := range pairs {
				name, value, _ := strings.Cut(pair, "=")
				environ = append(environ, Key{Name: name}.Variable()+"="+value)
			}
			if unknown := Unknown(environ); unknown != nil {
				t.Errorf("reported as unknown: %v", unknown)
			}
			return Load("", environ, nil)
		},
		"flags": func(pairs ...string) (*Config, error) {
			flags := map[string]string{}
			for _, pair := range pairs {
				name, value, _ := strings.Cut(pair, "=")
				flags[name] = value
			}
			return Load("", nil, flags)
		},
	}
	for old, name := range map[string]string{
		"backup_place": "backup_destination", "join_without": "ignore_dead_nodes",
		"http_names": "http_allowed_hosts", "sql_block_cache_size": "sql_columnar_cache_size",
	} {
		for kind, load := range sources {
			for _, pairs := range [][]string{{old + "=2MiB"}, {name + "=2MiB"}, {old + "=2MiB", name + "=2MiB"}} {
				c, err := load(pairs...)
				if err != nil || c.Values()[old] != "2MiB" || c.Values()[name] != "2MiB" {
					t.Errorf("%s %v: not applied: %v", kind, pairs, err)
				}
			}
			if _, err := load(name+"=2MiB", old+"=3MiB"); err == nil || !strings.Contains(err.Error(), "older name "+old) {
				t.Errorf("%s: two values for %s: got %v", kind, name, err)
			}
		}
		c, err := Load("", []string{Key{Name: name}.Variable() + "=2MiB"}, map[string]string{old: "3MiB"})
		if err != nil || c.Values()[name] != "3MiB" {
			t.Errorf("the flag of %s does not override the variable of %s: %v", old, name, err)
		}
	}
}

package reference

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/feature"
)

// releases has the newest first.
var releases = []struct {
	name            string
	protocol        byte
	storage, backup string
	implicit        string // what waits by its RPC verb or metadata entry, and so is no feature.Feature
}{
	{"0.10.0", 20, "1 to 5", "1", ""},
	{"0.9.0", 19, "1 to 5", "1", ""},
	{"0.8.0", 18, "1 to 5", "1", ""},
	{"0.7.0", 17, "1 to 5", "1", ""},
	{"0.6.0", 16, "1 to 4", "1", "snapshots, locks, and transactions of more than 256 partitions; `whole_rows`; " +
		"rules of buckets; further access keys"},
	{"0.5.0", 15, "1 to 3", "1", "ordered and DynamoDB's tables; unique and global indexes; `COMBINEFUNC`; tablespaces"},
	{"0.4.0", 12, "1", "1", "`CREATE SCHEMA`; `json` columns; defaults, comments and SQL types of columns; " +
		"tables without a primary key; `RENAME`"},
	{"0.3.0", 11, "1", "1", "nothing"},
	{"0.2.0", 11, "1", "1", "indexes, views, functions, masks, `CHECK`, `COMPACT STORAGE`, lookup tables, roles; " +
		"changes of topology and replication; purging tombstones"},
	{"0.1.0", 1, "1", "", ""},
}

func releasesTable() string {
	p := newPage("")
	p.table("## Releases", "", "release", "protocol version", "storage format", "backup format",
		"what requires all nodes to run it")
	for i, r := range releases {
		var gated []string
		if r.implicit != "" {
			gated = append(gated, r.implicit)
		}
		for _, f := range feature.All {
			if f.In(r.protocol) && !f.In(releases[i+1].protocol) {
				gated = append(gated, f.Description)
			}
		}
		p.row(r.name, fmt.Sprint(r.protocol), r.storage, r.backup, strings.Join(gated, "; "))
	}
	return p.String()
}

func TestReleasesAreCurrent(t *testing.T) {
	const path = "../../../docs/operating/upgrades.md"
	const end = "\n<!-- The table is generated. To update: " + rewriteCommand + " -->\n"
	for _, f := range feature.All {
		if !f.In(releases[0].protocol) {
			t.Errorf("no release has %q: add one to releases", f.Description)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	old := strings.ReplaceAll(string(stored), "\r\n", "\n")
	before, rest, _ := strings.Cut(old, "\n## Releases\n")
	_, after, found := strings.Cut(rest, end)
	switch text := before + releasesTable() + end + after; {
	case !found:
		t.Fatalf("%s lacks the heading Releases, or %q after it", path, end)
	case *rewrite:
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	case text != old:
		t.Errorf("%s is stale; run %s\n%s", path, rewriteCommand, firstDifference(old, text))
	}
}

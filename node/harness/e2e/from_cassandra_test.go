package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/cluster"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const fromCassandra = "../../../docs/getting-started/from-cassandra.md"

// tableCommand is a command in a table of the page.
var tableCommand = regexp.MustCompile("`nodedb ([^`]+)`")

// pageWords splits a command as a shell does that knows no more than double quotes.
func pageWords(line string) (words []string) {
	for i, part := range strings.Split(line, `"`) {
		if i%2 == 1 {
			words = append(words, part)
		} else {
			words = append(words, strings.Fields(part)...)
		}
	}
	return words
}

// TestFromCassandra runs every command of the page that leads from Cassandra to nodedb, in its order, and asks for every metric that it names.
func TestFromCassandra(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(fromCassandra)
	if err != nil {
		t.Fatal(err)
	}
	source, client := importFrom(t)
	exec1(t, client, "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE shop.orders (id int PRIMARY KEY, what text)",
		"INSERT INTO shop.orders (id, what) VALUES (1, 'tea')", "CREATE TABLE shop.hits (id int PRIMARY KEY, n counter)", "UPDATE shop.hits SET n = n + 2 WHERE id = 1")
	c := newCluster(t, 3, nil)
	dir := t.TempDir()
	snapshot, err := filepath.Abs("../../../query/client/sstable/testdata/snapshot")
	if err != nil {
		t.Fatal(err)
	}
	here := strings.NewReplacer("/backup/monday", snapshot, "10.1.0.5", source, "10.0.0.1", c.Nodes[0].Address, "10.0.0.2", c.Nodes[1].Address, "10.0.0.3", c.Nodes[2].Address)
	ran := 0
	for i, block := range strings.Split(string(page), "```\n") {
		for _, line := range strings.Split(block, "\n") {
			if command, ok := strings.CutPrefix(line, "nodedb "); ok && i%2 == 1 {
				command, _, _ = strings.Cut(command, " #")
				runOfPage(t, dir, pageWords(here.Replace(command)))
				ran++
			}
			for _, m := range tableCommand.FindAllStringSubmatch(line, -1) {
				if words := pageWords(here.Replace(m[1])); len(words) > 1 && words[0] != "remove" && words[0] != "decommission" { // TestElastic does these
					runOfPage(t, dir, words)
					ran++
				}
			}
		}
	}
	if ran < 14 {
		t.Errorf("%d commands were found in %s", ran, fromCassandra)
	}
	names := regexp.MustCompile("nodedb_[a-z_]+").FindAllString(string(page), -1)
	wantMetrics(t, c.Nodes[0], slices.DeleteFunc(names, schema.IsInternalKeyspace))
}

// runOfPage runs a command to its end. Nodes are left running; what follows is stopped once it has brought everything.
func runOfPage(t *testing.T, dir string, words []string) {
	t.Helper()
	switch line := strings.Join(words, " "); {
	case words[0] == "start":
		startOfPage(t, dir, words)
	case strings.Contains(line, "--follow"):
		importFollow(t, func() {}, words[1:]...)
	default:
		run := func() string {
			cmd := exec.CommandContext(t.Context(), binary, words...)
			cmd.Dir = dir
			if out, err := cmd.CombinedOutput(); err != nil {
				return line + ": " + err.Error() + "\n" + string(out)
			}
			return ""
		}
		if words[0] == "status" { // whoever types it does so until the nodes are there
			eventually(t, run)
		} else if failed := run(); failed != "" {
			t.Error(failed)
		}
	}
}

func startOfPage(t *testing.T, dir string, words []string) {
	t.Helper()
	for i, word := range words {
		if word == "--data" {
			words[i+1] = filepath.Join(dir, words[i-1])
		}
	}
	cmd := exec.Command(binary, words...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func wantMetrics(t *testing.T, n *cluster.Node, names []string) {
	t.Helper()
	_, text := httpDo(t, n, "GET", "/metrics", "")
	for _, name := range names {
		if !strings.Contains(text, "\n"+name+" ") && !strings.Contains(text, "\n"+name+"{") {
			t.Errorf("the page names the metric %s, which isn't there", name)
		}
	}
}

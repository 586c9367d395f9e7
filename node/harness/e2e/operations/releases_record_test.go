package operations

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/template"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

var (
	recordVersion = flag.String("record-version", "", "the version of the release that TestRecordRelease records")
	recordBinary  = flag.String("record-binary", "", "the binary of that release")
	recordInto    = flag.String("record-into", "", "the folder that receives its data directories, backup and answers")
)

// recordedPrefix has the addresses that the stored nodes remember, and contact first. No other test listens there.
const recordedPrefix = "127.41.0"

// TestRecordRelease is the part of testdata/releases/make that runs a release's binary.
func TestRecordRelease(t *testing.T) {
	if *recordBinary == "" {
		t.Skip("testdata/releases/make runs this test")
	}
	if *recordVersion != firstRelease {
		recordBackup(t)
	}
	c := writeRelease(t, 3)
	e2e.Kill(t, c.Nodes[:2]...)
	for _, n := range c.Nodes {
		mustDo(t, os.CopyFS(filepath.Join(*recordInto, filepath.Base(n.Dir), "data"), os.DirFS(filepath.Join(n.Dir, "data"))))
	}

	// The release answers from the same files as later builds will.
	e2e.Start(t, c, c.Nodes...)
	awaitHints(t, c)
	blocks := recordedBlocks(readText(t, releasesFolder+"/questions.txt"))
	askAll(t, c, blocks, func(t *testing.T, n *localcluster.Node, s *step, answer []string, err error) {
		if n.Index > 1 {
			compareAnswer(t, n, s, answer, err)
			return
		}
		s.answer = answer
	})
	var text strings.Builder
	fmt.Fprintf(&text, "# The answers of release %s. Never edit this file.\n", *recordVersion)
	for _, b := range blocks {
		fmt.Fprintf(&text, "\n%s\n", b.heading)
		for _, s := range b.steps {
			fmt.Fprintln(&text, strings.Join(append([]string{s.request}, s.answer...), "\n"+answerMark))
		}
	}
	mustDo(t, os.WriteFile(filepath.Join(*recordInto, "answers.txt"), []byte(text.String()), 0o644))
}

// recordBackup backs up a cluster of one node, which keeps the backup small.
func recordBackup(t *testing.T) {
	n := writeRelease(t, 1).Nodes[0]
	unencrypted := "--no-encryption"
	if *recordVersion == "0.2.0" {
		unencrypted = "--plain"
	}
	runRelease(t, n, "backup", filepath.Join(*recordInto, "backup"), unencrypted)
	e2e.Kill(t, n)
}

// writeRelease starts a cluster of the release, and plays write.txt through its first node.
func writeRelease(t *testing.T, nodes int) *localcluster.Cluster {
	c := e2e.NewClusterAt(t, recordedPrefix, nodes, nil)
	c.Binary, c.Env = *recordBinary, releaseSettings
	mustDo(t, c.CheckFree())
	e2e.Start(t, c, c.Nodes...)
	script, err := template.ParseFiles(releasesFolder + "/write.txt")
	mustDo(t, err)
	var text strings.Builder
	mustDo(t, script.Execute(&text, map[string]int{"Nodes": nodes}))
	for _, b := range recordedBlocks(text.String()) {
		switch {
		case b.protocol == "restart":
			mustDo(t, c.Stop())
			e2e.Start(t, c, c.Nodes...)
		case b.protocol == "nodedb":
			for _, s := range b.steps {
				for _, n := range c.Nodes {
					runRelease(t, n, strings.Fields(s.request)...)
				}
			}
		case b.has("hinted") && nodes > 1:
			writeHints(t, c, b)
		default:
			writeBlock(t, c.Nodes[0], b, consistency.All)
		}
	}
	return c
}

// writeHints kills the third node, and returns when the first has stored a hint for each write of a block.
func writeHints(t *testing.T, c *localcluster.Cluster, b *block) {
	const added = "nodedb_hints_added_total"
	first := c.Nodes[0]
	e2e.Kill(t, c.Nodes[2])
	e2e.AllUp(t, e2e.Deadline(t, e2e.Wait), first, 2)
	before := e2e.CounterOf(t, first, added)
	writeBlock(t, first, b, consistency.Quorum)
	e2e.Until(t, "the hints are stored", func() bool { return e2e.CounterOf(t, first, added) >= before+float64(len(b.steps)) })
}

func writeBlock(t *testing.T, n *localcluster.Node, b *block, level consistency.Level) {
	ask := connect(t, n, b, level)
	for _, s := range b.steps {
		if _, err := ask(s.request); err != nil {
			t.Errorf("%.200s: %v", s.request, err)
		}
	}
}

// runRelease runs a command of the release against one of its nodes.
func runRelease(t *testing.T, n *localcluster.Node, args ...string) {
	args = slices.Insert(args, 1, e2e.HostFlag(n))
	if out, err := exec.CommandContext(t.Context(), *recordBinary, args...).CombinedOutput(); err != nil {
		t.Fatalf("nodedb %q: %v\n%s", args, err, out)
	}
}

// recordedBlocks returns the blocks of a script that are meant for the release.
func recordedBlocks(script string) []*block {
	return slices.DeleteFunc(parseBlocks(script), func(b *block) bool {
		first, last, bounded := strings.Cut(b.releases, "-")
		return isOlder(*recordVersion, first) || bounded && isOlder(last, *recordVersion)
	})
}

func isOlder(version, than string) bool {
	numbers := func(text string) []int {
		n := make([]int, 3)
		_, _ = fmt.Sscanf(text, "%d.%d.%d", &n[0], &n[1], &n[2])
		return n
	}
	return slices.Compare(numbers(version), numbers(than)) < 0
}

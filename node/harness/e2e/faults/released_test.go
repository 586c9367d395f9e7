package faults

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

var upgradeSource = flag.String("upgrade-source", "", "`DIR` with the source of -upgrade-from, and its manual.test")
var upgradeFull = flag.Bool("upgrade-full", false, "play all transcripts and the manual in all lives")

// lives are the ways in which a node comes to run this release.
var lives = []string{"fresh", "upgraded", "held"}

// lives leaves out fresh nodes, which have their own release's transcripts.
func (s corpus) lives() []string {
	if *upgradeFull {
		return lives[1:]
	}
	return strings.Fields(s.short)
}

func needRelease(t *testing.T) {
	if *upgradeFrom == "" || *upgradeSource == "" {
		t.Skip("needs -upgrade-from and -upgrade-source")
	}
}

// releasedVersion returns the number of the last release, such as 0.9.0.
func releasedVersion(t *testing.T) string {
	out, err := exec.CommandContext(t.Context(), *upgradeFrom, "version").Output()
	m := regexp.MustCompile(`nodedb (\S+)`).FindStringSubmatch(string(out))
	if err != nil || m == nil {
		t.Fatalf("the last release does not print its version: %v\n%s", err, out)
	}
	return m[1]
}

// judgeDifferences returns a complaint for each difference of a group without a correction, and for each correction
// without a difference. The differences are descriptions by name. A group is CORPUS/LIFE.
func judgeDifferences(corrections, group, played string, differences map[string]string) (complaints []string) {
	left := maps.Clone(differences)
	for line := range strings.SplitSeq(corrections, "\n") {
		name, reason, _ := strings.Cut(line, " # ")
		name, ours := strings.CutPrefix(strings.Replace(name, "/*/", "/"+filepath.Base(group)+"/", 1), group+"/")
		parts := strings.Split(line+"/", "/")
		known := (parts[1] == "*" || slices.Contains(lives, parts[1])) &&
			(parts[0] == "manual" || slices.ContainsFunc(corpora, func(c corpus) bool { return c.name == parts[0] }))
		switch {
		case line == "" || line[0] == '#':
		case strings.TrimSpace(reason) == "":
			complaints = append(complaints, "this correction does not say what was wrong: "+line)
		case !known, ours && left[name] == "" && regexp.MustCompile(played).MatchString(name):
			complaints = append(complaints, "this correction matches no difference: "+line)
		case ours:
			delete(left, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(left)) {
		complaints = append(complaints, fmt.Sprintf("%s/%s\n%s", group, name, left[name]))
	}
	return complaints
}

func TestCorrectionsMatchDifferences(t *testing.T) {
	for corrections, want := range map[string]int{
		"# none": 1, "cql/held/a # why": 0, "cql/*/a # why": 0, "cql/fresh/a # why": 1,
		"cql/held/a": 2, "cql/held/b # why": 2, "cql/hold/a # why": 2, "x/held/a # why": 2,
	} {
		if got := judgeDifferences(corrections, "cql/held", ".", map[string]string{"a": "differs"}); len(got) != want {
			t.Errorf("%q: got %q, want %d complaints", corrections, got, want)
		}
	}
}

// wantCorrections judges the differences of a group. played matches the names of those that could have been found.
func wantCorrections(t *testing.T, group, played string, differences map[string]string) {
	file := "testdata/corrections-" + releasedVersion(t) + ".txt"
	if complaints := judgeDifferences(readText(t, file), group, played, differences); len(complaints) > 0 {
		t.Errorf("Keep the last release's answers, or say in %s why they were wrong:\n%s", file, strings.Join(complaints, "\n"))
	}
}

// TestReleasedTranscripts plays the last release's transcripts on that release, and on this one in each life.
func TestReleasedTranscripts(t *testing.T) {
	needRelease(t)
	t.Parallel()
	for _, s := range corpora {
		if len(s.lives()) > 0 {
			t.Run(s.name, s.compare)
		}
	}
}

// parallel makes an exception of the corpus with wrong passwords. They delay the next login,
// which would time out on a busy machine.
func (s corpus) parallel(t *testing.T) {
	if !strings.HasPrefix(s.name, "roles") {
		t.Parallel()
	}
}

func (s corpus) compare(t *testing.T) {
	s.parallel(t)
	scripts := s.scripts(t, *upgradeSource)
	if len(scripts) == 0 {
		t.Fatalf("the release has no such transcripts in %s", s.folders)
	}
	released := playLife(t, s, scripts, "released")
	released.must(released.Nodes[0].Kill())
	for _, life := range s.lives() {
		t.Run(life, func(t *testing.T) {
			s.parallel(t)
			p := playLife(t, s, scripts, life)
			differences := compareAnswers(scripts, released, p)
			if life == "held" {
				maps.Copy(differences, p.goBack(s, scripts))
			}
			wantCorrections(t, s.name+"/"+life, ".", differences)
		})
	}
}

// playLife restarts the node at the same steps in each life, so that sessions and sequences are alike.
func playLife(t *testing.T, s corpus, scripts []script, life string) *player {
	then := e2e.Binary()
	if life == "released" {
		then = *upgradeFrom
	}
	p := startPlayer(t, s, *upgradeFrom)
	n := p.Nodes[0]
	if life == "held" {
		p.Flags["hold-upgrade"] = "true"
		p.replace(then)
	}
	p.play(scripts, false)
	p.restart(n, then)
	p.must(n.Await(p.ctx, func(s api.Status) bool {
		return s.UpgradeHeld == (life == "held") && (s.ClusterVersion > p.from) == (life == "upgraded")
	}))
	p.play(scripts, true)
	t.Logf("%d scripts, %d steps", len(scripts), len(p.answers))
	return p
}

// goBack offers a held node this release's new and changed transcripts too. It then returns to the last release, and
// reports the tables and views that answer differently there.
func (p *player) goBack(s corpus, played []script) map[string]string {
	added := slices.DeleteFunc(s.added(p.t), func(own script) bool {
		return slices.ContainsFunc(played, func(old script) bool { return old.space == own.space })
	})
	p.borrowed = true
	p.play(added, false)
	p.play(added, true)
	all := slices.Concat(played, added)
	held := p.contents(all)
	delete(p.Flags, "hold-upgrade")
	p.restart(p.Nodes[0], *upgradeFrom)
	back, differences := p.contents(all), map[string]string{}
	p.t.Logf("%d more scripts; %d tables and views went back", len(added), len(held))
	for name, want := range held {
		if back[name] != want {
			differences[name+" back"] = contrast(want, back[name])
		}
	}
	return differences
}

// compareAnswers names each difference by its file, its step, and a digest of the new answer.
func compareAnswers(scripts []script, released, current *player) map[string]string {
	differences := map[string]string{}
	for _, s := range scripts {
		for i := range s.steps {
			step := &s.steps[i]
			if want, got := released.answers[step], current.answers[step]; got != want {
				name := fmt.Sprintf("%s:%d %s", s.file, i+1, digestOf(got))
				differences[name] = fmt.Sprintf("  %s> %.300q\n%s", step.conn, step.text, contrast(want, got))
			}
		}
	}
	return differences
}

// contrast shows two answers from shortly before their first difference.
func contrast(was, is string) string {
	same := 0
	for same < min(len(was), len(is)) && was[same] == is[same] {
		same++
	}
	from := max(0, same-60)
	return fmt.Sprintf("  was %.200q\n  is  %.200q", was[from:], is[from:])
}

// shortManual has the pages that are typed without -upgrade-full, by life.
var shortManual = map[string]string{
	"fresh":    "tutorial",
	"upgraded": "backup|load-and-unload|monitoring|disk-failures|repair-and-tombstones|nodetool|history",
	"held":     "views|postgresql-applications",
}

var failedPage = regexp.MustCompile(`(?m)^    --- FAIL: TestManual/(\S+).*((?:\n     .*)*)`)

// TestReleasedManual runs the last release's own TestManual on this release's nodes, through testdata/nodedb.sh.
func TestReleasedManual(t *testing.T) {
	needRelease(t)
	t.Parallel()
	wrapper := filepath.Join(t.TempDir(), "nodedb")
	if err := os.WriteFile(wrapper, []byte(readText(t, "testdata/nodedb.sh")), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, life := range lives {
		pages := "^(" + shortManual[life] + ")$"
		if *upgradeFull {
			pages = "."
		}
		t.Run(life, func(t *testing.T) {
			t.Parallel()
			binary := wrapper
			if life == "fresh" {
				binary = e2e.Binary()
			}
			cmd := exec.CommandContext(e2e.Deadline(t, 20*time.Minute), filepath.Join(*upgradeSource, "manual.test"),
				"-test.run=^TestManual$/"+pages, "-test.parallel=3")
			cmd.Dir = filepath.Join(*upgradeSource, "node/harness/e2e/manual")
			cmd.Env = append(os.Environ(), "NODEDB_TEST_SCALE=1", e2e.InNamespace+"="+binary,
				"LIFE="+life, "OLD_BINARY="+*upgradeFrom, "NEW_BINARY="+e2e.Binary())
			out, err := cmd.CombinedOutput()
			differences := map[string]string{}
			for _, page := range failedPage.FindAllStringSubmatch(string(out), -1) {
				differences[page[1]] = page[0]
			}
			if err != nil && (len(differences) == 0 || cmd.ProcessState.ExitCode() != 1) {
				t.Fatalf("%v\n%s", err, out)
			}
			wantCorrections(t, "manual/"+life, pages, differences)
		})
	}
}

// TestReleasedBackupCommands backs up this release's nodes with both releases' commands in turn, to one destination.
// Each release verifies and restores the other's backup.
func TestReleasedBackupCommands(t *testing.T) {
	needRelease(t)
	t.Parallel()
	from, destination := e2e.StartCluster(t, 2).Nodes[0], t.TempDir()
	e2e.StockShop(t, from, 2)
	e2e.Exec(t, e2e.Dial(t, from), "CREATE DATABASE app", "CREATE TABLE app.t (k serial PRIMARY KEY, v text UNIQUE)")
	run := func(binary string, args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(e2e.Deadline(t, 5*time.Minute), binary, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %q: %v\n%s", binary, args, err, out)
		}
	}
	binaries := []string{e2e.Binary(), *upgradeFrom}
	for i, writer := range binaries {
		reader, to := binaries[1-i], e2e.StartCluster(t, 1).Nodes[0]
		run(writer, "shell", e2e.CQLHost(from), "-e", fmt.Sprintf("INSERT INTO app.t (v) VALUES ('%d')", i))
		run(writer, "backup", destination, "--keep=1", e2e.HostFlag(from))
		run(reader, "backup", "verify", destination)
		run(reader, "restore", destination, e2e.HostFlag(to))
		for _, table := range []string{"shop.t", "shop.n", "app.t"} {
			query := "SELECT * FROM " + table
			e2e.WantRows(t, e2e.Ask(t, to, consistency.One, query), e2e.Ask(t, from, consistency.All, query))
		}
	}
}

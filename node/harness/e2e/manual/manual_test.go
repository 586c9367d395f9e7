package manual

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// scene is what a page needs beyond one node at 10.0.0.1 with the tables of furnish.
type scene struct {
	empty   bool                           // no node runs at first: the page starts its own
	setup   func(p *e2e.Typist)            // runs before the first command
	replace []string                       // pairs: words of the page, and what the test types in their place
	before  map[string]func(p *e2e.Typist) // by words of a command: what has happened when that command is typed
}

// scenes are by the page's path in the repository. The files manual_*_test.go fill it.
var scenes = map[string]scene{}

// elsewhere are the commands that need a container engine or a compiler, or are tests and measurements themselves.
// TestNetworks, TestClients and node/packaging/check run the former, node/demo plays the demo, and node/backup mounts a backup.
var elsewhere = regexp.MustCompile(`^(docker |kubectl |nodedb start --ephemeral|nodedb demo|nodedb backup mount|` +
	`(NODEDB_TEST_SCALE=\d+ )?go |pip |npm |mvn |sudo |\.ci/|node/|nodedb bench (limits|growth|volume|compare|soak))`)

var (
	useKeyspace = regexp.MustCompile(`(?m)^USE (\w+);`)
	optional    = regexp.MustCompile(`\b(psql|pg_dump|pg_restore|pgbench|openssl|jq|python3)\s`)
	hereDoc     = regexp.MustCompile(`<<'?(\w+)'?`)
)

// TestManual types the commands of the README and of every page in docs/, in their order. The language of a fenced
// block says what happens to it:
//
//	sh      each command runs in bash and has to succeed
//	sql     the statements run in nodedb shell
//	output  each line has to be in what the block before it printed
//
// Other blocks are syntax, settings or programs, and are not typed.
func TestManual(t *testing.T) {
	pages := []string{"README.md"}
	err := fs.WalkDir(os.DirFS(e2e.Repository), "docs", func(page string, _ fs.DirEntry, err error) error {
		if filepath.Ext(page) == ".md" {
			pages = append(pages, page)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for page := range scenes {
		if _, err := os.Stat(filepath.Join(e2e.Repository, page)); err != nil {
			t.Error("a scene has no page: ", err)
		}
	}
	for _, page := range pages {
		t.Run(strings.TrimSuffix(filepath.Base(page), ".md"), func(t *testing.T) {
			if filepath.Base(page) != "tutorial.md" {
				testscale.Require(t, testscale.CI)
			}
			t.Parallel()
			typePage(t, page)
		})
	}
}

func typePage(t *testing.T, page string) {
	text, err := os.ReadFile(filepath.Join(e2e.Repository, page))
	if err != nil {
		t.Fatal(err)
	}
	r := reader{t: t, scene: scenes[page], needs: programsOf(string(text)), keyspace: "ks"}
	if r.empty {
		r.keyspace = "system"
	}
	printed := ""
	for _, block := range e2e.FencedBlock.FindAllStringSubmatch(string(text), -1) {
		language, body := block[2], strings.ReplaceAll("\n"+block[3], "\n"+block[1], "\n")[1:]
		switch language {
		case "":
			t.Errorf("this block names no language:\n%s", body)
		case "sh":
			printed = ""
			for _, command := range splitCommands(body) {
				printed += r.enter(command)
			}
		case "sql":
			printed = r.enter("nodedb shell -f /dev/stdin <<'END_OF_BLOCK'\nUSE " + r.keyspace + ";\n" + body + "\nEND_OF_BLOCK")
			for _, use := range useKeyspace.FindAllStringSubmatch(body, -1) {
				r.keyspace = use[1]
			}
		case "output":
			wantPrinted(t, printed, body)
		default:
			if strings.Contains("\n"+body, "\nnodedb ") && page != "docs/reference/commands.md" {
				t.Errorf("this block has a command that no test would run; make it an sh block:\n%s", body)
			}
		}
	}
	if r.typist != nil {
		r.typist.AwaitStarts()
	}
}

// programsOf returns the programs that a page's typed commands use, and that a machine may lack.
func programsOf(text string) (programs []string) {
	for _, block := range e2e.FencedBlock.FindAllStringSubmatch(text, -1) {
		if block[2] != "sh" {
			continue
		}
		for _, command := range slices.DeleteFunc(splitCommands(block[3]), elsewhere.MatchString) {
			for _, found := range optional.FindAllStringSubmatch(command, -1) {
				programs = append(programs, found[1])
			}
		}
	}
	return programs
}

func TestNeedsComeFromCommands(t *testing.T) {
	page := "Use jq here.\n```sh\nA=b psql -c x | openssl md5  # or pgbench -i\ndocker run pg_dump x\n```\n"
	if got, want := programsOf(page), []string{"psql", "openssl"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// reader follows one page. It sets the scene when it meets the first command.
type reader struct {
	scene
	t        *testing.T
	needs    []string // programs without which the page is skipped
	typist   *e2e.Typist
	keyspace string // of the last USE
}

func (r *reader) enter(command string) (printed string) {
	if elsewhere.MatchString(command) {
		return ""
	}
	if r.typist == nil {
		r.typist = e2e.NewTypist(r.t, r.needs...)
		if !r.empty {
			r.typist.Enter("nodedb start --listen 10.0.0.1 --data 1")
			r.typist.Furnish()
		}
		if r.setup != nil {
			r.setup(r.typist)
		}
	}
	for words, happen := range r.before {
		if strings.Contains(command, words) {
			happen(r.typist)
		}
	}
	return r.typist.Enter(strings.NewReplacer(r.replace...).Replace(command))
}

// splitCommands returns the commands of an sh block without comments. A command goes on after a backslash, and to the
// end of a here-document.
func splitCommands(block string) (commands []string) {
	lines := strings.Split(block, "\n")
	for i := 0; i < len(lines); i++ {
		command, _, _ := strings.Cut(lines[i], "  #")
		for strings.HasSuffix(command, `\`) && i+1 < len(lines) {
			i++
			command = strings.TrimSuffix(command, `\`) + strings.TrimSpace(lines[i])
		}
		if end := hereDoc.FindStringSubmatch(command); end != nil {
			for lines[i] != end[1] && i+1 < len(lines) {
				i++
				command += "\n" + lines[i]
			}
		}
		if command = strings.TrimSpace(strings.TrimPrefix(command, "./")); command != "" && command[0] != '#' {
			commands = append(commands, command)
		}
	}
	return commands
}

// wantPrinted compares without regard to spacing. An ellipsis in a wanted line stands for any text.
func wantPrinted(t *testing.T, printed, want string) {
	t.Helper()
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	for line := range strings.Lines(want) {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(squeeze(line)), "…", ".*")
		if !regexp.MustCompile(pattern).MatchString(squeeze(printed)) {
			t.Errorf("the page shows %q, but the output was:\n%s", strings.TrimSpace(line), printed)
			return
		}
	}
}

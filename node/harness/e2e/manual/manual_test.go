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

// scene is the surroundings that a page tells its reader to have: files, further machines and outside programs. A scene
// creates no keyspace or table on the page's nodes, and cannot change a command.
type scene struct {
	setup  func(p *e2e.Typist) // runs before the page's first command
	before events
}

// events say, by words of a command, what has happened when that command is typed.
type events = map[string]func(*e2e.Typist)

const startEmptyNode = "nodedb start --listen 10.0.0.1 --data /var/lib/nodedb"

// scenes are by the page's path in the repository. The files manual_*_test.go fill it.
var scenes = map[string]scene{}

// elsewhere are the commands that need a container engine or a compiler, or are tests and measurements themselves.
// TestNetworks, TestClients and node/packaging/check run the former, node/demo plays the demo, and node/backup mounts a backup.
var elsewhere = regexp.MustCompile(`^(docker |kubectl |nodedb start --ephemeral|nodedb demo|nodedb backup mount|` +
	`(NODEDB_TEST_SCALE=\d+ )?go |pip |npm |mvn |sudo |\.ci/|node/|nodedb bench (limits|growth|volume|compare|soak))`)

var (
	continues = regexp.MustCompile(`\b[Cc]ontinues?\s+\[[^]]+\]\(([^)#]+\.md)\)`)
	optional  = regexp.MustCompile(`\b(psql|pg_dump|pg_restore|pgbench|openssl|jq|python3)\s`)
	hereDoc   = regexp.MustCompile(`<<'?(\w+)'?`)
)

// TestManual types the commands of the README and of every page in docs/, in their order. The language of a fenced
// block says what happens to it:
//
//	sh      each command runs in bash and has to succeed
//	sql     the statements run in a new nodedb shell
//	output  the block before it has to print these lines
//
// Other blocks are syntax, settings or programs, and are not typed.
//
// If a page says that it "continues [another page](page.md)", that page is typed first. Otherwise a page that starts no
// node gets an empty one.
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
			if name := filepath.Base(page); name != "tutorial.md" && name != "three-machines.md" {
				testscale.Require(t, testscale.CI)
			}
			t.Parallel()
			typePages(t, withEarlierPages(t, page))
		})
	}
}

// page is a file of the manual.
type page struct{ path, text string }

// withEarlierPages returns the pages that the one at path continues, and then that page itself.
func withEarlierPages(t *testing.T, path string) (pages []page) {
	for {
		text, err := os.ReadFile(filepath.Join(e2e.Repository, path))
		if err != nil {
			t.Fatal(err)
		}
		if slices.ContainsFunc(pages, func(p page) bool { return p.path == path }) {
			t.Fatal(path, " continues itself")
		}
		pages = slices.Insert(pages, 0, page{path, string(text)})
		link := continues.FindSubmatch(text)
		if link == nil {
			return pages
		}
		path = filepath.Join(filepath.Dir(path), string(link[1]))
	}
}

func typePages(t *testing.T, pages []page) {
	r := reader{t: t}
	for _, p := range pages {
		r.needs = append(r.needs, programsOf(p.text)...)
		r.startsNodes = r.startsNodes || slices.ContainsFunc(typedCommands(p.text), func(command string) bool {
			return strings.HasPrefix(command, "nodedb start")
		})
	}
	for _, p := range pages {
		r.follow(p)
	}
	if r.typist != nil {
		r.typist.AwaitStarts()
	}
}

func (r *reader) follow(p page) {
	r.scene = scenes[p.path]
	printed := ""
	for _, block := range e2e.FencedBlock.FindAllStringSubmatch(p.text, -1) {
		language, body := block[2], strings.ReplaceAll("\n"+block[3], "\n"+block[1], "\n")[1:]
		switch language {
		case "":
			r.t.Errorf("this block names no language:\n%s", body)
		case "sh":
			printed = ""
			for _, command := range splitCommands(body) {
				printed += r.enter(command)
			}
		case "sql":
			printed = r.enter("nodedb shell -f /dev/stdin <<'END_OF_BLOCK'\n" + body + "\nEND_OF_BLOCK")
		case "output":
			if line := missingLine(printed, body); line != "" {
				r.t.Errorf("%s shows %q, but the output was:\n%s", p.path, line, printed)
			}
		default:
			if strings.Contains("\n"+body, "\nnodedb ") && p.path != "docs/reference/commands.md" {
				r.t.Errorf("this block has a command that no test would run; make it an sh block:\n%s", body)
			}
		}
	}
}

// typedCommands returns the commands of a page's sh blocks that the test types.
func typedCommands(text string) (commands []string) {
	for _, block := range e2e.FencedBlock.FindAllStringSubmatch(text, -1) {
		if block[2] == "sh" {
			commands = append(commands, splitCommands(block[3])...)
		}
	}
	return slices.DeleteFunc(commands, elsewhere.MatchString)
}

// programsOf returns the programs that a page's typed commands use, and that a machine may lack.
func programsOf(text string) (programs []string) {
	for _, command := range typedCommands(text) {
		for _, found := range optional.FindAllStringSubmatch(command, -1) {
			programs = append(programs, found[1])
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

// reader follows a page, after the pages that it continues. It sets a page's scene when it meets the first command.
type reader struct {
	scene
	t           *testing.T
	needs       []string // programs without which the page is skipped
	startsNodes bool     // the pages start their own nodes
	typist      *e2e.Typist
}

func (r *reader) enter(command string) (printed string) {
	if elsewhere.MatchString(command) {
		return ""
	}
	if r.typist == nil {
		r.typist = e2e.NewTypist(r.t, r.needs...)
		if !r.startsNodes {
			r.typist.Enter(startEmptyNode)
		}
	}
	if r.setup != nil {
		r.setup(r.typist)
		r.setup = nil
	}
	for words, happen := range r.before {
		if strings.Contains(command, words) {
			happen(r.typist)
		}
	}
	return r.typist.Enter(command)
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

// missingLine returns the first line of shown that printed lacks, or "". It compares whole lines in their order, without
// regard to spacing. printed may have further lines, and an ellipsis in shown stands for any text.
func missingLine(printed, shown string) string {
	squeeze := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	rest := strings.Split(printed, "\n")
	for line := range strings.Lines(shown) {
		if line = squeeze(line); line == "" {
			continue
		}
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*") + "$")
		at := slices.IndexFunc(rest, func(s string) bool { return pattern.MatchString(squeeze(s)) })
		if at < 0 {
			return line
		}
		rest = rest[at+1:]
	}
	return ""
}

func TestOutputIsComparedByWholeLines(t *testing.T) {
	const printed = " id | item\n  1 | tea\n  2 | jam\n\n(2 rows)\n"
	for shown, want := range map[string]string{
		"id | item\n\n2 | jam\n": "",
		"… | tea\n":              "",
		"tea\n":                  "tea",
		"1 | tea 2 | jam\n":      "1 | tea 2 | jam",
		"2 | jam\n1 | tea\n":     "1 | tea",
	} {
		if got := missingLine(printed, shown); got != want {
			t.Errorf("%q: got %q, want %q", shown, got, want)
		}
	}
}

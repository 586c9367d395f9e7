package structure

import (
	"bytes"
	"flag"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var rewrite = flag.Bool("rewrite", false, "rewrite testdata/imports.golden")

const (
	module       = "github.com/nodedb/nodedb"
	maxFileLines = 800
	maxFuncLines = 70
)

// floors of the top level: a folder imports only folders on lower ones. What lies in one folder is one floor, whose order is the golden's to show.
var floors = map[string]int{"": 6, "node": 5, "query": 4, "coordinator": 3, "antientropy": 3, "gossip": 2, "hints": 2, "vnodes": 1}

// exempt lists what breaks a size limit, with its reason. It only shrinks.
var exempt = map[string]string{}

// source is one parsed file of the tree.
type source struct {
	path string // from the root
	pkg  string // folder from the root, "" for the root itself
	test bool
	raw  []byte
	file *ast.File
}

var positions = token.NewFileSet()

// parseTree reads the tree once for all tests, which must not change what it returns.
var parseTree = sync.OnceValues(func() (all []source, err error) {
	root := "../../.."
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(root, path)
		if d.IsDir() {
			if rel != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || d.Name() == "node_modules") {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(path, ".go") {
			return nil
		}
		raw, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(positions, path, raw, parser.ParseComments)
		if err != nil {
			return err
		}
		pkg := filepath.ToSlash(filepath.Dir(rel))
		if pkg == "." {
			pkg = ""
		}
		all = append(all, source{rel, pkg, strings.HasSuffix(path, "_test.go"), raw, file})
		return nil
	})
	return all, err
})

func load(t *testing.T) ([]source, *token.FileSet) {
	t.Helper()
	all, err := parseTree()
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 20 {
		t.Fatalf("only %d Go files found: is the test run from its folder?", len(all))
	}
	return all, positions
}

// tracked returns the files of the checkout that match git's patterns.
func tracked(t *testing.T, patterns ...string) []string {
	t.Helper()
	load(t) // it lists the folders, so that go test's cache notices a new file or a change in .git
	out, err := exec.Command("git", append([]string{"-C", "../../..", "ls-files", "-z"}, patterns...)...).Output()
	if err != nil {
		t.Skip("not a git checkout")
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

// own gives the nodedb packages a file imports.
func (s *source) own() []string {
	var out []string
	for _, imp := range s.file.Imports {
		path := strings.Trim(imp.Path.Value, `"`)
		if rest, ok := strings.CutPrefix(path, module+"/"); ok {
			out = append(out, rest)
		}
	}
	return out
}

func TestImportGraph(t *testing.T) {
	all, _ := load(t)
	edges := map[string]bool{}
	for i := range all {
		s := &all[i]
		for _, to := range s.own() {
			if to == s.pkg {
				continue
			}
			mark := ""
			if s.test {
				mark = " (test)"
			}
			edges[fmt.Sprintf("%s -> %s%s", name(s.pkg), to, mark)] = true
			if !s.test {
				checkFloor(t, s, to)
			}
		}
	}
	var lines []string
	for e := range edges {
		if strings.HasSuffix(e, " (test)") && edges[strings.TrimSuffix(e, " (test)")] {
			continue
		}
		lines = append(lines, e)
	}
	slices.Sort(lines)
	got := strings.Join(lines, "\n") + "\n"
	golden := "../../../testdata/imports.golden"
	if *rewrite {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("the import graph changed; if that is a decision, run: go test ./node/harness/structure -rewrite\n%s", differ(string(want), got))
	}
}

func name(pkg string) string {
	if pkg == "" {
		return "main"
	}
	return pkg
}

func checkFloor(t *testing.T, s *source, to string) {
	above, _, _ := strings.Cut(s.pkg, "/")
	below, _, _ := strings.Cut(to, "/")
	if above != below && floors[above] <= floors[below] {
		t.Errorf("%s: %s may not import %s: it stands on floor %d, and that on floor %d", s.path, name(s.pkg), to, floors[above], floors[below])
	}
}

func differ(want, got string) string {
	var b strings.Builder
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for _, l := range w {
		if !slices.Contains(g, l) {
			fmt.Fprintf(&b, "gone: %s\n", l)
		}
	}
	for _, l := range g {
		if !slices.Contains(w, l) {
			fmt.Fprintf(&b, "new:  %s\n", l)
		}
	}
	return b.String()
}

func TestEveryPackageHasOneDoc(t *testing.T) {
	all, _ := load(t)
	docs := map[string]int{}
	for i := range all {
		s := &all[i]
		if strings.HasSuffix(s.file.Name.Name, "_test") {
			continue
		}
		if _, ok := docs[s.pkg]; !ok {
			docs[s.pkg] = 0
		}
		if s.file.Doc == nil {
			continue
		}
		docs[s.pkg]++
		text := strings.Join(strings.Fields(s.file.Doc.Text()), " ")
		if s.pkg != "" && !strings.HasPrefix(text, "Package "+s.file.Name.Name+" ") {
			t.Errorf("%s: the package comment should begin with \"Package %s\"", s.path, s.file.Name.Name)
		}
		if s.pkg != "" && !strings.Contains(text, "Start reading at") {
			t.Errorf("%s: the package comment should say where to start reading", s.path)
		}
	}
	for pkg, n := range docs {
		if n != 1 {
			t.Errorf("package %s has %d package comments, want one", name(pkg), n)
		}
	}
}

func TestSizes(t *testing.T) {
	all, set := load(t)
	for i := range all {
		s := &all[i]
		if lines := bytes.Count(s.raw, []byte("\n")); lines > maxFileLines && exempt[s.path] == "" {
			t.Errorf("%s has %d lines, at most %d are allowed", s.path, lines, maxFileLines)
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || f.Body == nil || s.test {
				continue
			}
			lines := set.Position(f.End()).Line - set.Position(f.Pos()).Line + 1
			if lines > maxFuncLines && exempt[s.path+":"+f.Name.Name] == "" {
				t.Errorf("%s: %s has %d lines, at most %d are allowed", s.path, f.Name.Name, lines, maxFuncLines)
			}
		}
	}
}

func TestFormatted(t *testing.T) {
	testscale.Require(t, testscale.CI)
	all, _ := load(t)
	for i := range all {
		s := &all[i]
		out, err := format.Source(s.raw)
		if err != nil || !bytes.Equal(out, s.raw) {
			t.Errorf("%s is not gofmt-ed (%v)", s.path, err)
		}
	}
}

func TestVet(t *testing.T) {
	testscale.Require(t, testscale.CI)
	load(t) // go test's cache can't see what a subprocess reads
	cmd := exec.Command("go", "vet", "./...")
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("go vet: %v\n%s", err, out)
	}
}

func TestTopLevelIsTheUsers(t *testing.T) {
	allowed := []string{"main.go", "node", "gossip", "vnodes", "coordinator", "query", "hints", "antientropy", "testdata", "go.mod", "go.sum",
		"README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "LICENSE", "Dockerfile", "docs"}
	for _, path := range tracked(t) {
		top, _, _ := strings.Cut(path, "/")
		if !strings.HasPrefix(top, ".") && !slices.Contains(allowed, top) {
			t.Errorf("%s: %s does not belong at the top level", path, top)
		}
	}
}

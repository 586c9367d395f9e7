package structure

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strings"
	"testing"
)

// rawOutput lists the files that may write around vnodes/base/tty, each with the reason why that is safe.
var rawOutput = map[string]string{
	"node/admin/api/repair.go":      "the progress bar shows only numbers",
	"node/bench/limits.go":          "the child is nodedb, which escapes its own output",
	"node/security/encryption.go":   "the operator's key command inherits standard error",
	"query/client/shell/copy.go":    "the progress line shows only numbers",
	"query/client/load/progress.go": "the table's name is escaped for the progress bar",
	"query/client/shell/buffer.go":  "the user's text editor inherits the terminal",
	"query/client/shell/editor.go":  "the line editor gets only prompts and completions without control characters",
	"query/cql/udf/worker.go":       "standard output is a pipe to the node",
}

var (
	rawName = regexp.MustCompile(`^((os|syscall|unix)\.Std(out|err)|fmt\.Print(f|ln)?|tty\.Raw|` +
		`pb\.(New|Start)\w*|readline\.NewShell)$`)
	rawCall = regexp.MustCompile(`^(print|println|tty\.Sequence)$`) // A conversion can make any text a Sequence.
)

// dottedName returns the text of NAME or NAME.NAME. Any other node counts as an empty name.
func dottedName(node ast.Node) string {
	switch n := node.(type) {
	case *ast.Ident:
		return n.Name
	case *ast.SelectorExpr:
		return dottedName(n.X) + "." + n.Sel.Name
	}
	return ""
}

func rawWrites(file *ast.File) (uses []ast.Node) {
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.SelectorExpr:
			if rawName.MatchString(dottedName(n)) {
				uses = append(uses, n)
			}
		case *ast.CallExpr:
			if rawCall.MatchString(dottedName(n.Fun)) {
				uses = append(uses, n.Fun)
			}
		}
	}
	return uses
}

func TestOutputPassesThroughTTY(t *testing.T) {
	all, set := load(t)
	needed := map[string]bool{}
	for _, s := range all {
		if s.test || s.pkg == "vnodes/base/tty" || isIn(s.pkg, "node/harness") {
			continue
		}
		for _, use := range rawWrites(s.file) {
			if needed[s.path] = true; rawOutput[s.path] == "" {
				t.Errorf("%s: %s lets text control a terminal; use tty.Stdout, tty.Stderr and tty.Control",
					set.Position(use.Pos()), dottedName(use))
			}
		}
	}
	for path := range rawOutput {
		if !needed[path] {
			t.Errorf("%s needs no exception; remove it from rawOutput", path)
		}
	}
}

func TestRawWritesAreFound(t *testing.T) {
	const calls = "fmt.Println(v);f(os.Stderr);os.Stdout.Write(v);println(v);tty.Control(w,tty.Sequence(v));tty.Raw(w)"
	for call := range strings.SplitSeq(calls, ";") {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() { f(tty.Stdout); "+call+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(rawWrites(file)); got != 1 {
			t.Errorf("%s: found %d uses, want 1", call, got)
		}
	}
}

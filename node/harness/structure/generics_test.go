package structure

import (
	"bytes"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// storeUsers are the packages of the binary that may import vnodes/storage. The others take an interface, and the types
// of vnodes/storeapi. No package under query or coordinator belongs here.
var storeUsers = []string{
	"node", "node/admin", "node/backup", "node/backup/snapshot", "node/bench", "node/cli",
	"node/maintenance/healing", "node/maintenance/recheck", "node/maintenance/topology",
}

func TestFewPackagesImportTheStore(t *testing.T) {
	all, _ := load(t)
	for _, s := range all {
		if !s.test && slices.ContainsFunc(s.own(), isEngine) && !isIn(s.pkg, store) && !slices.Contains(storeUsers, s.pkg) {
			t.Errorf("%s may not import vnodes/storage: take an interface, and the types of vnodes/storeapi", s.path)
		}
	}
}

// maxRepeats bounds the packages outside the store that compile the methods of one generic type. The store's own packages
// all reach Pebble's.
const maxRepeats = 20

// genericMethod matches a symbol that is a method of a generic type. It skips the types of Go's own library, such as
// atomic.Pointer, whose import paths have no dot.
var genericMethod = regexp.MustCompile(`^(\w+\.\w+/[\w./-]+)\.(?:\(\*(\w+)\[|(\w+)\[.*\]\.[A-Za-z]\w*$)`)

// closure ends the name of a function literal.
var closure = regexp.MustCompile(`\.(func|deferwrap|gowrap)\d+$`)

// Go compiles all methods of a generic type again in each package that can reach the type through fields, signatures or
// inlined functions. This test reads what the compiler has written for the binary.
func TestGenericTypesAreCompiledInFewPackages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	load(t) // go test's cache can't see what a subprocess reads
	compiledIn := genericTypes(t)
	const pebbleTree = "github.com/cockroachdb/pebble/v2/internal/manifest.btree"
	if !slices.Contains(compiledIn[pebbleTree], "vnodes/storage") {
		t.Fatalf("vnodes/storage doesn't seem to compile %s: has the output of go tool nm changed?", pebbleTree)
	}
	for _, pkg := range compiledIn[pebbleTree] {
		if !isIn(pkg, "vnodes/storage") && !slices.Contains(storeUsers, pkg) {
			t.Errorf("%s compiles Pebble's generic types: keep the type that leads to the store behind an interface", pkg)
		}
	}
	for generic, packages := range compiledIn {
		packages = slices.DeleteFunc(packages, func(pkg string) bool { return isIn(pkg, "vnodes/storage") })
		if len(packages) > maxRepeats {
			t.Errorf("%d packages compile the methods of %s, and at most %d may (CONTRIBUTING.md, \"Build time\"): %v",
				len(packages), generic, maxRepeats, packages)
		}
	}
}

// genericTypes returns, for each generic type, the packages of nodedb whose archives have code of its methods.
func genericTypes(t *testing.T) map[string][]string {
	const format = `{{if .Module}}{{if .Module.Main}}{{.ImportPath}} {{.Export}}{{end}}{{end}}`
	packageOf := map[string]string{}
	for line := range strings.Lines(goOutput(t, "list", "-export", "-deps", "-f", format, module)) {
		pkg, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		packageOf[archive] = strings.TrimPrefix(pkg, module+"/")
	}
	compiledIn := map[string][]string{}
	nm := slices.AppendSeq([]string{"tool", "nm", "-sort", "none"}, maps.Keys(packageOf))
	for line := range strings.Lines(goOutput(t, nm...)) { // ARCHIVE: ADDRESS T SYMBOL, or ARCHIVE(OBJECT): …
		where, symbol, isCode := strings.Cut(strings.TrimSpace(line), " T ")
		if !isCode {
			continue
		}
		if match := genericMethod.FindStringSubmatch(symbol); match != nil && !closure.MatchString(symbol) {
			archive, _, _ := strings.Cut(where, ":\t")
			generic, pkg := match[1]+"."+match[2]+match[3], packageOf[strings.TrimSuffix(archive, "(_go_.o)")]
			if !slices.Contains(compiledIn[generic], pkg) {
				compiledIn[generic] = append(compiledIn[generic], pkg)
			}
		}
	}
	return compiledIn
}

func goOutput(t *testing.T, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return string(out)
}

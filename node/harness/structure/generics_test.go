package structure

import (
	"bufio"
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
		if !s.test && slices.Contains(s.own(), "vnodes/storage") && !slices.Contains(storeUsers, s.pkg) {
			t.Errorf("%s may not import vnodes/storage: take an interface, and the types of vnodes/storeapi", s.path)
		}
	}
}

// maxRepeats bounds the packages that compile the methods of one generic type.
const maxRepeats = 20

// genericMethod matches a line of go tool nm with the code of a method of a generic type. It skips the types of Go's
// own library, such as atomic.Pointer, whose import paths have no dot.
var genericMethod = regexp.MustCompile(`^\s*\w+ T (\w+\.\w+/[\w./-]+)\.(?:\(\*(\w+)\[|(\w+)\[.*\]\.[A-Za-z]\w*$)`)

// closure ends the name of a function literal.
var closure = regexp.MustCompile(`\.(func|deferwrap|gowrap)\d+$`)

// Go compiles all methods of a generic type again in each package that can reach the type through fields, signatures or
// inlined functions. This test reads what the compiler has written for the binary.
func TestGenericTypesAreCompiledInFewPackages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	load(t) // go test's cache can't see what a subprocess reads
	const format = `{{if .Module}}{{if .Module.Main}}{{.ImportPath}} {{.Export}}{{end}}{{end}}`
	compiledIn := map[string][]string{}
	for line := range strings.Lines(string(goOutput(t, "list", "-export", "-deps", "-f", format, module))) {
		pkg, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		for _, generic := range genericTypesIn(t, archive) {
			compiledIn[generic] = append(compiledIn[generic], strings.TrimPrefix(pkg, module+"/"))
		}
	}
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
		if len(packages) > maxRepeats {
			t.Errorf("%d packages compile the methods of %s, and at most %d may (CONTRIBUTING.md, \"Build time\"): %v",
				len(packages), generic, maxRepeats, packages)
		}
	}
}

// genericTypesIn returns the generic types whose methods have code in a package's archive.
func genericTypesIn(t *testing.T, archive string) []string {
	found := map[string]bool{}
	symbols := bufio.NewScanner(bytes.NewReader(goOutput(t, "tool", "nm", "-sort", "none", archive)))
	symbols.Buffer(nil, 1<<24)
	for symbols.Scan() {
		if !bytes.Contains(symbols.Bytes(), []byte(" T ")) { // much faster than the pattern
			continue
		}
		if match := genericMethod.FindStringSubmatch(symbols.Text()); match != nil && !closure.Match(symbols.Bytes()) {
			found[match[1]+"."+match[2]+match[3]] = true
		}
	}
	if err := symbols.Err(); err != nil {
		t.Fatal(err)
	}
	return slices.Collect(maps.Keys(found))
}

func goOutput(t *testing.T, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return out
}

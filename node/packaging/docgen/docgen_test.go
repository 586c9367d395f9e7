package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const checkout = "../../.."

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPackagedManualHasNoDeadLinks(t *testing.T) {
	t.Chdir(checkout)
	folder := t.TempDir()
	must(t, run("manual", folder))
	must(t, os.Remove(filepath.Join(folder, "ARCHITECTURE.md")))
	if err := run("links", folder); err == nil || !strings.Contains(err.Error(), "ARCHITECTURE.md") {
		t.Errorf("after a linked page was removed, got %v", err)
	}
}

func TestModulesRequireALicense(t *testing.T) {
	t.Chdir(checkout)
	env, err := readGoEnv()
	must(t, err)
	env.GOMODCACHE = t.TempDir()
	shipped := []string{"License.md", "NOTICE.txt", "PATENTS", "a/LICENSE_V8", "a/MIT-LICENSE", "licenses/BSD.txt"}
	files := slices.Concat(shipped, []string{"license.go", "testdata/LICENSE", "README.md"})
	some := &fstest.MapFile{Data: []byte("text")}
	cache := fstest.MapFS{"notice@v1/NOTICE": some, "nested@v1/a/LICENSE": some, "empty@v1/LICENSE": {}}
	for _, file := range files {
		cache["!good@v1/"+file] = &fstest.MapFile{Data: []byte("text of " + file)}
	}
	must(t, os.CopyFS(env.GOMODCACHE, cache))

	good := &debug.Module{Path: "Good", Version: "v1"}
	local := &debug.Module{Path: filepath.Join(env.GOMODCACHE, "!good@v1"), Version: "(devel)"}
	for _, m := range []*debug.Module{good, {Path: "forked", Replace: good}, {Path: "local", Replace: local}} {
		text, err := env.licenses(&debug.BuildInfo{Deps: []*debug.Module{m}})
		must(t, err)
		for _, file := range files {
			if got, want := strings.Contains(string(text), "text of "+file), slices.Contains(shipped, file); got != want {
				t.Errorf("%s of %s is shipped: %t, want %t", file, m.Path, got, want)
			}
		}
	}
	for _, name := range []string{"notice", "nested", "empty", "missing"} {
		_, err := env.licenses(&debug.BuildInfo{Deps: []*debug.Module{good, {Path: name, Version: "v1"}}})
		if err == nil || !strings.Contains(err.Error(), name+"@v1") {
			t.Errorf("module %s has no licence, but got %v", name, err)
		}
	}
}

// This test finds a missing licence when the dependency is added, and not at the next release.
func TestModulesAndEmbeddedFilesAreCredited(t *testing.T) {
	t.Chdir(checkout)
	const self = "github.com/nodedb/nodedb"
	_, err := os.Stat("go.mod") // Go's test cache now notices a new dependency.
	must(t, err)
	out, err := exec.Command("go", "list", "-deps", "-json=ImportPath,Module,EmbedFiles", ".").Output()
	must(t, err)
	known := []string{"query/sql/pgcatalog/layout.txt"} // nodedb's own work
	for _, e := range embedded {
		known = append(known, path.Dir(e.credit)+"/")
	}
	var info debug.BuildInfo
	seen := map[string]bool{"": true} // The standard library has no module.
	for packages := json.NewDecoder(strings.NewReader(string(out))); packages.More(); {
		var pkg struct {
			ImportPath string
			Module     debug.Module
			EmbedFiles []string
		}
		must(t, packages.Decode(&pkg))
		if pkg.Module.Path == self {
			for _, file := range pkg.EmbedFiles {
				file = strings.TrimPrefix(path.Join(pkg.ImportPath, file), self+"/")
				if !slices.ContainsFunc(known, func(prefix string) bool { return strings.HasPrefix(file, prefix) }) {
					t.Errorf("%s has no credit: add it to embedded, or to this test if it is nodedb's own work", file)
				}
			}
		} else if !seen[pkg.Module.Path] {
			seen[pkg.Module.Path] = true
			info.Deps = append(info.Deps, &pkg.Module)
		}
	}
	env, err := readGoEnv()
	must(t, err)
	text, err := env.licenses(&info)
	must(t, err)
	for _, want := range []string{"== Go ", "internal/arenaskl/LICENSE", "@codemirror/view", "Jacques Savoy", "CC0"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the licences lack %q", want)
		}
	}
}

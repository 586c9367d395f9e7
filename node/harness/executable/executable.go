// Package executable gives tests a nodedb binary of the source that they are part of. Start reading at Build.
package executable

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const module = "github.com/nodedb/nodedb"

// Build puts nodedb into a folder, and returns its path. The binary has the test's choice of sizes, and spoils buffers
// if the test does. Unlike go build, go run keeps what it has linked in the build cache, so the packages that need the
// binary share one link.
//
// If TestMain calls Build, each test that uses the binary must call WatchSources.
func Build(dir string) (string, error) {
	if err := WatchSources(); err != nil {
		return "", err
	}
	path, args := filepath.Join(dir, "nodedb"), []string{"run", "-exec", "cp"}
	var linked []string
	if choice := sizes.Current(); choice != "" {
		linked = append(linked, "-X="+module+"/vnodes/base/sizes.linked="+string(choice))
	}
	if buffers.Spoiling() {
		linked = append(linked, buffers.SpoilFlag)
	}
	if linked != nil {
		args = append(args, "-ldflags="+strings.Join(linked, " "))
	}
	out, err := exec.Command("go", append(args, module, path)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("building nodedb: %w\n%s", err, out)
	}
	return path, nil
}

// WatchSources keeps go test from repeating a cached pass after the binary's sources have changed. The cache knows only
// the files that the test's own process has looked at during m.Run.
func WatchSources() error {
	paths, err := sources()
	for _, path := range paths {
		_, _ = os.Stat(path) // the cache records a missing file too
	}
	return err
}

// sources returns this module's files that go into the binary, and their folders, whose times reveal a new file.
var sources = sync.OnceValues(func() (paths []string, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", "list", "-deps", "-json=Dir,Module,GoFiles,CgoFiles,IgnoredGoFiles,SFiles,EmbedFiles", module)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("listing nodedb's sources: %w\n%s", err, &stderr)
	}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		var p struct {
			Dir    string
			Module struct{ Path, GoMod string }

			GoFiles, CgoFiles, IgnoredGoFiles, SFiles, EmbedFiles []string
		}
		if err := list.Decode(&p); err != nil {
			return nil, fmt.Errorf("reading the list of nodedb's sources: %w", err)
		}
		if p.Module.Path != module {
			continue
		}
		paths = append(paths, p.Dir, p.Module.GoMod)
		for _, name := range slices.Concat(p.GoFiles, p.CgoFiles, p.IgnoredGoFiles, p.SFiles, p.EmbedFiles) {
			for ; name != "."; name = filepath.Dir(name) {
				paths = append(paths, filepath.Join(p.Dir, name))
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), nil
})

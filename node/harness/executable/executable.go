// Package executable gives tests a nodedb binary of the source that they are part of. Start reading at Build.
package executable

import (
	"fmt"
	"os/exec"
	"path/filepath"
)

// Build puts nodedb into a folder, and returns its path. Unlike go build, go run keeps what it has linked in the build
// cache, so the packages that need the binary share one link.
func Build(dir string) (string, error) {
	path := filepath.Join(dir, "nodedb")
	out, err := exec.Command("go", "run", "-exec", "cp", "github.com/nodedb/nodedb", path).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("building nodedb: %w\n%s", err, out)
	}
	return path, nil
}

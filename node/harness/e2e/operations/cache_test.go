package operations

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The test runs itself as go test would, and reads the log that tells go test when a cached pass is out of date.
func TestCachedPassDependsOnTheBinarysSources(t *testing.T) {
	testscale.Require(t, testscale.CI)
	binary := e2e.Binary()
	if os.Getenv(e2e.InNamespace) != "" {
		return
	}
	log := filepath.Join(t.TempDir(), "inputs")
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.testlogfile="+log)
	child.Env = append(os.Environ(), e2e.InNamespace+"="+binary) // so that it builds nothing
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	inputs, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"go.mod", "main.go", "node/backup", "node/console/pages", "query/sql/pgcatalog/layout.txt"} {
		if !strings.Contains(string(inputs), filepath.FromSlash("/"+path)+"\n") {
			t.Errorf("go test would not notice a change of %s", path)
		}
	}
}

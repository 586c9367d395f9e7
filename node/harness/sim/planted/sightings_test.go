package planted

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A sighting that names a moved package is not an error to TestPlanted, which then searches every suite, slowly.
func TestSightingsNameExistingSuites(t *testing.T) {
	raw, err := os.ReadFile("testdata/sightings")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[1] == "-" {
			continue
		}
		bug, folder := fields[0], fields[1]
		if tests, _ := filepath.Glob(filepath.Join(root, folder, "*_test.go")); len(tests) == 0 {
			t.Errorf("testdata/sightings: %s was caught in %s, which has no tests; correct the folder", bug, folder)
		}
	}
}

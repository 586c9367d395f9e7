package structure

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestPebblesInternalsStayInDirect keeps the code that depends on one release of Pebble behind direct's version check.
func TestPebblesInternalsStayInDirect(t *testing.T) {
	const direct = "vnodes/storage/direct"
	internals := regexp.MustCompile(`debug\.Stack\(|runtime\.(Stack|Callers?)\(|reflect\.(ValueOf|NewAt)\(|unsafe\.Pointer|` +
		`go:linkname|DebugCurrentVersion|sstable/(colblk|rowblk)"|` +
		`(Contains|Has\w+fix|Cut\w*|Index|Sscanf|MatchString|Submatch)\(\w+\.Error\(\)|= err\.Error\(\)\n.*strings\.|\.Error\(\) [!=]= "`)
	workaround := regexp.MustCompile(`Pebble \(?v?\d+\.\d+\.\d+`)
	design, err := os.ReadFile("../../../" + direct + "/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	all, _ := load(t)
	for _, s := range all {
		usesPebble := isIn(s.pkg, "vnodes/storage") || strings.HasPrefix(s.pkg, "vnodes/disk") ||
			bytes.Contains(s.raw, []byte(`"github.com/cockroachdb/pebble`))
		if s.test || s.pkg == direct || !usesPebble {
			continue
		}
		if found := internals.Find(s.raw); found != nil {
			t.Errorf("%s has %q: use Pebble's public interface, or move the code to %s", s.path, found, direct)
		}
		if workaround.Match(s.raw) && !bytes.Contains(design, []byte(filepath.Base(s.path)+"`")) {
			t.Errorf("%s names a release of Pebble: list the workaround and its test in %s/DESIGN.md", s.path, direct)
		}
	}
}

package budget

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestABugCrashesATest(t *testing.T) {
	const variable = "NODEDB_TEST_BUG"
	switch bug := os.Getenv(variable); bug {
	case "":
	case "panic":
		defer Recover(new(error), "testing")
		panic("boom")
	default:
		FailTestOnBug(errors.New(bug))
		return
	}
	for bug, crashes := range map[string]bool{
		"panic": true, "internal error: a write would be lost": true, "node 2: row: corrupt bytes": true,
		"remote error: tls: internal error": false,
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestABugCrashesATest$")
		child.Env = append(os.Environ(), variable+"="+bug)
		if out, err := child.CombinedOutput(); (err != nil) != crashes || strings.Contains(string(out), "met a bug") != crashes {
			t.Errorf("%s: got %v, %s", bug, err, out)
		}
	}
}

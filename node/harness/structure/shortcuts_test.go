package structure

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"testing"
)

// TestShortcutsChangeNoAnswer (query/cql/conformance) answers for the shortcuts that are not local.
func TestEachShortcutIsCompared(t *testing.T) {
	all, _ := load(t)
	list, err := os.ReadFile("../../../vnodes/base/fault/shortcut.go")
	if err != nil {
		t.Fatal(err)
	}
	isTested := func(pkg, text string) bool {
		return slices.ContainsFunc(all, func(s source) bool {
			return s.test && (pkg == "" || s.pkg == pkg) && bytes.Contains(s.raw, []byte(text))
		})
	}
	local := regexp.MustCompile(`(\w+) += newLocal\(`).FindAllStringSubmatch(string(list), -1)
	for _, match := range local {
		if call := "shortcuttest.Compare(t, fault." + match[1] + ","; !isTested("", call) {
			t.Errorf("no test compares the shortcut %s with its slow path; call %s …)", match[1], call)
		}
	}
	unswitched := regexp.MustCompile(`(?m)^//\t(\S+) +(Test\w+)`).FindAllStringSubmatch(string(list), -1)
	for _, match := range unswitched {
		if !isTested(match[1], "\nfunc "+match[2]+"(") {
			t.Errorf("shortcut.go names %s, but %s has no such test", match[2], match[1])
		}
	}
	if len(local) == 0 || len(unswitched) == 0 {
		t.Errorf("found %d local shortcuts, and %d without a switch", len(local), len(unswitched))
	}
}

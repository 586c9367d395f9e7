package structure

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// maxRecompiled bounds the packages that Go compiles again for the tests of one other package.
const maxRecompiled = 2

// A package with tests of its own is compiled again for them. If its external tests import a package that imports it, then
// so is everything in between. That costs every go test ./... minutes. The store's parts are tested in a whole engine, which
// costs a few seconds.
func TestTestsCompileFewPackagesAgain(t *testing.T) {
	all, _ := load(t)
	imports, external, hasInternal := map[string][]string{}, map[string][]string{}, map[string]bool{}
	for _, s := range all {
		switch {
		case !s.test:
			imports[s.pkg] = append(imports[s.pkg], s.own()...)
		case strings.HasSuffix(s.file.Name.Name, "_test"):
			external[s.pkg] = append(external[s.pkg], s.own()...)
		default:
			hasInternal[s.pkg] = true
		}
	}
	for tested := range hasInternal {
		reaches := map[string]bool{tested: true}
		var visit func([]string) bool
		visit = func(packages []string) (found bool) {
			for _, p := range packages {
				if _, seen := reaches[p]; !seen {
					reaches[p] = visit(imports[p])
				}
				found = found || reaches[p]
			}
			return found
		}
		visit(external[tested])
		maps.DeleteFunc(reaches, func(p string, found bool) bool { return !found || p == tested || isIn(tested, store) && isIn(p, store) })
		if len(reaches) > maxRecompiled {
			t.Errorf("the external tests of %s make Go compile %v again: move them to query/integration or node/integration",
				tested, slices.Sorted(maps.Keys(reaches)))
		}
	}
}

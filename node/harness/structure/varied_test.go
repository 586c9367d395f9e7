package structure

import (
	"go/ast"
	"go/types"
	"strconv"
	"strings"
	"testing"
)

// A failure names its sizes, so each name must lead to its variable. A call inside a function would panic the second time.
func TestVariedSizesAreNamedAfterTheirVariables(t *testing.T) {
	all, positions := load(t)
	for _, s := range all {
		if s.test {
			continue
		}
		names := map[ast.Node]string{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
				for part := range ast.Preorder(spec.Values[0]) {
					names[part] = s.file.Name.Name + "." + spec.Names[0].Name
				}
			}
			_, isBody := n.(*ast.BlockStmt)
			return !isBody
		})
		ast.Inspect(s.file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if ok && strings.HasPrefix(types.ExprString(call.Fun), "sizes.Vary") &&
				types.ExprString(call.Args[0]) != strconv.Quote(names[call]) {
				t.Errorf("%s: sizes.Vary must initialise a package's variable, and have its name", positions.Position(call.Pos()))
			}
			return true
		})
	}
}

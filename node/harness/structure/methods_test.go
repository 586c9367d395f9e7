package structure

import (
	"cmp"
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

const maxMethods = 100

// methodLimits has the exceptions. Node only wires its parts. A parser, compiler or binder has a method for each form of
// its language; it is listed with its present count.
var methodLimits = map[string]int{
	"node.Node":               70,
	"node/admin.API":          101, // It has a method for each route.
	"query/cql/plan.compiler": 184,
	"query/cql/syntax.parser": 156,
	"query/sql.binder":        189,
	"query/sql/syntax.parser": 186,
	"vnodes/schema.Catalog":   102, // it is one immutable value, with a method for each question about it
}

func TestTypesHaveFewMethods(t *testing.T) {
	all, _ := load(t)
	counts := map[string]int{}
	for _, s := range all {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv != nil && !s.test {
				name, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*"), "[")
				counts[s.pkg+"."+name]++
			}
		}
	}
	for name, count := range counts {
		if limit := cmp.Or(methodLimits[name], maxMethods); count > limit {
			t.Errorf("%s has %d methods, at most %d are allowed: give a part a type with its own state", name, count, limit)
		}
	}
	for name, limit := range methodLimits {
		if count := counts[name]; count == 0 || limit > maxMethods && count < limit {
			t.Errorf("%s has %d methods now: lower or remove its entry in methodLimits", name, count)
		}
	}
}

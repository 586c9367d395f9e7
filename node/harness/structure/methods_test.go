package structure

import (
	"cmp"
	"go/ast"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

const maxMethods = 100

// unlimited matches the types that have a method for each form of a language.
var unlimited = regexp.MustCompile(`\.(parser|binder|compiler)$`)

// methodLimits has the exceptions.
var methodLimits = map[string]struct {
	limit  int
	reason string
}{
	"node.instance":               {110, "it starts, wires and stops each part"},
	"node/admin.API":              {110, "it has a method for each route"},
	"query/cql/exec.request":      {110, "it runs each kind of CQL statement"},
	"query/sql/ddl.script":        {125, "it runs each form of DDL"},
	"query/sql/distributed.query": {110, "it runs each kind of operator"},
	"vnodes/schema.Catalog":       {115, "it is one immutable value, with a method for each question about it"},
	"vnodes/schema.Table":         {120, "it is one immutable value, with a method for each question about it"},
}

// subjectOf returns the type of a method's receiver, or of a function's first parameter after a context. It returns ""
// for what would make no method: a constructor, a generic function, or a function of several operands of one type.
func subjectOf(f *ast.FuncDecl) string {
	fields := cmp.Or(f.Recv, f.Type.Params).List
	if len(fields) > 0 && types.ExprString(fields[0].Type) == "context.Context" {
		fields = fields[1:]
	}
	constructs := f.Recv == nil && strings.HasPrefix(strings.ToLower(f.Name.Name), "new")
	if constructs || f.Type.TypeParams != nil || len(fields) == 0 || len(fields[0].Names) > 1 {
		return ""
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(fields[0].Type), "*"), "[")
	if f.Recv == nil && (strings.Contains(name, ".") || types.Universe.Lookup(name) != nil) {
		return ""
	}
	return name
}

func TestTypesHaveFewMethods(t *testing.T) {
	all, _ := load(t)
	counts := map[string]int{}
	for _, s := range all {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && !s.test && subjectOf(f) != "" {
				counts[s.pkg+"."+subjectOf(f)]++
			}
		}
	}
	for name, count := range counts {
		if limit := cmp.Or(methodLimits[name].limit, maxMethods); count > limit && !unlimited.MatchString(name) {
			t.Errorf("%s has %d methods and functions that take it first, at most %d are allowed: "+
				"give a part a type with its own state, or give a reason in methodLimits", name, count, limit)
		}
	}
	for name, exception := range methodLimits {
		if counts[name] <= maxMethods || exception.reason == "" {
			t.Errorf("%s has %d methods: its entry in methodLimits is needless or lacks a reason", name, counts[name])
		}
	}
}

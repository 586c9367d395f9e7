package structure

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// safeNames are the names of query/sql/eval that never unwind by panic. This is a list of what is allowed,
// because most functions of that package call Fail indirectly.
var safeNames = []string{
	// These return their errors.
	"ArrayLiteralElements", "ArrayValue", "CastValue", "CastValueIn", "DecodeRows", "EncodeRecordText",
	"ParseValue", "RecordFields", "StoredRows", "ValueText",
	// These cannot fail.
	"BatchRows", "ErrNoCast", "EscapeBytes", "IntervalValue", "IsJSON", "IsRecord", "IsTime", "JoinArray", "NewVector",
	"IsLabelled", "OIDVectorAsArray", "SplitLabelled",
	"Input", "InputOf", "Pool", "Texts", "Timestamp", "Timestamptz", "TypeName", "Vector",
}

// unsafeNames returns the file's uses of query/sql/eval and query/sql/operators that are not in safeNames.
func unsafeNames(file *ast.File) (uses []*ast.Ident) {
	for _, imported := range file.Imports {
		local := strings.TrimPrefix(strings.Trim(imported.Path.Value, `"`), module+"/query/sql/")
		if local != "eval" && local != "operators" {
			continue
		}
		if imported.Name != nil {
			local = imported.Name.Name
		}
		if local == "." {
			return []*ast.Ident{imported.Name}
		}
		for node := range ast.Preorder(file) {
			use, ok := node.(*ast.SelectorExpr)
			if !ok || slices.Contains(safeNames, use.Sel.Name) {
				continue
			}
			if pkg, ok := use.X.(*ast.Ident); ok && pkg.Name == local {
				uses = append(uses, use.Sel)
			}
		}
	}
	return uses
}

// Only the packages in query/sql may pass errors by panic (eval.Fail, Must, Check and Catch).
func TestErrorsByPanicStayInSQL(t *testing.T) {
	all, set := load(t)
	for _, s := range all {
		if s.test || strings.HasPrefix(s.pkg+"/", "query/sql/") {
			continue
		}
		for _, use := range unsafeNames(s.file) {
			t.Errorf("%s: %s may pass an error by panic, which only query/sql may do; "+
				"return an error, or add the name to safeNames if it never calls Fail", set.Position(use.Pos()), use.Name)
		}
	}
}

func TestUnsafeNamesAreFound(t *testing.T) {
	const path = `"` + module + `/query/sql/eval"`
	for text, want := range map[string]int{
		"import " + path + "; func f() { defer eval.Catch(nil); eval.Fail(nil) }": 2,
		"import ops " + path + "; var v = ops.Must(f())":                          1,
		"import . " + path: 1,
		"import " + path + "; var v, err = eval.ParseValue(t, s)":                           0,
		`import "` + module + `/query/sql/operators"; var v = operators.Collect(x, n, nil)`: 1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+text, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(unsafeNames(file)); got != want {
			t.Errorf("%s: found %d uses, want %d", text, got, want)
		}
	}
}

package integration

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A quoted name or a prefix operator reaches any function with any number of arguments. Planning may refuse the call,
// but must not panic.
func TestNoCallPanicsWhilePlanning(t *testing.T) {
	testscale.Require(t, testscale.CI)
	values := []string{"NULL", "'a'", "1", "true", "'a'::bytea", "ARRAY[1]", "'{}'::jsonb", "now()", "interval '1 day'", "ROW(1, 2)"}
	names := append(sql.RegisteredNames(), strings.Fields("-> ->> #> #>> #- @> <@ && ?| ?& [] unnest generate_series")...)
	slices.Sort(names)
	planned := 0
	for _, name := range slices.Compact(names) {
		texts := []string{"SELECT " + strconv.Quote(name) + "()"}
		for _, v := range values {
			texts = append(texts, "SELECT "+name+" "+v, "SELECT OPERATOR(pg_catalog."+name+") "+v)
			for more := range 4 {
				texts = append(texts, "SELECT "+strconv.Quote(name)+"("+v+strings.Repeat(", "+v, more)+")")
			}
		}
		for _, text := range texts {
			if plansWithoutPanic(t, text) {
				planned++
			}
		}
	}
	if planned < 1000 {
		t.Errorf("only %d calls were planned", planned)
	}
}

// plansWithoutPanic reports whether a statement is accepted.
func plansWithoutPanic(t *testing.T, text string) bool {
	t.Helper()
	defer func() {
		if p := recover(); p != nil {
			t.Errorf("%s: %v", text, p)
		}
	}()
	parsed, bad := syntax.Parse(text)
	if bad != nil {
		return false
	}
	_, err := sql.Prepare(text, parsed, &plan.Schema{Catalog: schema.Empty()}, "", nil)
	return err == nil
}

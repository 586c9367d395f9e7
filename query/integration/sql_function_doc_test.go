package integration

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestEveryFunctionIsDocumented(t *testing.T) {
	known := append(sql.RegisteredNames(), "unnest", "generate_series", "nextval", "currval", "setval", "lastval",
		"nodedb_default")
	documented := []string{"like", "ilike"} // operators
	for _, topic := range sql.FunctionDocs() {
		for _, f := range topic.Functions {
			for signature := range strings.Lines(f.Signatures) {
				name, rest, _ := strings.Cut(signature, "(")
				if documented = append(documented, name); !slices.Contains(known, name) || f.Description == "" {
					t.Errorf("%s is no function, or has no description", name)
				}
				args, _, _ := strings.Cut(rest, ")")
				checkArity(t, name, args)
			}
		}
	}
	isName := regexp.MustCompile(`^[a-z]\w*$`) // not an operator
	for _, name := range known {
		if isName.MatchString(name) && !slices.Contains(documented, name) && !slices.Contains(documented, sql.CanonicalName(name)) {
			t.Errorf("%s is missing in functionDocs", name)
		}
	}
}

// checkArity compares the documented arguments of a scalar function with its overloads.
func checkArity(t *testing.T, name, args string) {
	t.Helper()
	var counts []int
	for _, f := range eval.Overloads(name) {
		counts = append(counts, len(f.Args))
	}
	word := regexp.MustCompile(`\w+`)
	required, _, _ := strings.Cut(args, "[")
	least, most := len(word.FindAllString(required, -1)), len(word.FindAllString(args, -1))
	if counts != nil && (slices.Min(counts) != least || slices.Max(counts) != most) {
		t.Errorf("%s(%s) is documented, but its overloads have %v arguments", name, args, counts)
	}
}

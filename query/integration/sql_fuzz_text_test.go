package integration

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/budget/budgettest"
)

// planningLimit is the request_memory_limit of the nodes whose allocations are compared with allowance.
const planningLimit = 8 << 20

// allowance returns the bytes that planning a text may allocate, garbage included: some copies of the text, and of the
// trees that the parsers make of it. Their own tests bound those. Only a text that parses may use the request's memory.
func allowance(t *testing.T, text string) int {
	parses := false
	trees := budgettest.Allocated(func() {
		m := budget.NewMeter(t.Context(), &budget.Pool{Request: planningLimit, Total: planningLimit})
		_, badCQL := cql.ParseLimited(syntax.NameMarkers(text), cql.Limits{Memory: m})
		_, badSQL := syntax.Parse(text)
		_, badDDL := syntax.ParseDDL(text)
		parses = badCQL == nil || badSQL == nil || badDDL == nil || syntax.SelectInto(text) != ""
	})
	const background = 2 << 20 // what the rest of the node allocates meanwhile
	bytes := 48*len(text) + 8*trees + background
	if parses {
		bytes += 8 * planningLimit
	}
	return bytes
}

// planners returns a function for each kind of client that plans a text, and does not run it.
func planners(t *testing.T, e *query.Engine) map[string]func(text string) error {
	all := map[string]func(string) error{}
	for name, language := range map[string]query.Language{"auto": query.LanguageAuto, "sql": query.LanguageSQL} {
		for client, direct := range map[string]bool{"a driver": false, "HTTP": true} {
			all[client+" in "+name] = func(text string) error {
				return e.Allow(t.Context(), &query.Session{Keyspace: "ks", Language: language, Direct: direct}, text)
			}
		}
		for client, postgres := range map[string]bool{"the shell": false, "psql": true} {
			in := &settings.Session{Database: settings.DefaultDatabase, Postgres: postgres, Path: []string{"ks"}}
			all[client+" in "+name] = func(text string) error {
				_, err := e.PlanSQL(t.Context(), &query.Session{Keyspace: "ks", Language: language, Settings: in}, text, nil)
				return err
			}
		}
	}
	return all
}

// FuzzSQLBind plans any text for each kind of client, with all fallbacks and hints: as it is, and sometimes with a
// part of it repeated. It must give a plan, or an error with a code, within its allowance.
func FuzzSQLBind(f *testing.F) {
	for seed := range strings.Lines(string(eval.Must(os.ReadFile("../../testdata/sql/seeds.txt")))) {
		f.Add(strings.TrimSpace(seed))
	}
	for _, pattern := range budgettest.Patterns(2) {
		f.Add(pattern)
	}
	c := startSQL(f, 1, 1, "request_memory_limit=8MiB")[0]
	c.must("CREATE TABLE t (k int, c int, v text, d decimal, at timestamp, l list<int>, m map<text, int>, PRIMARY KEY (k, c))")
	f.Fuzz(func(t *testing.T, pattern string) {
		texts := []string{pattern}
		if budgettest.Drawn(pattern) {
			texts = append(texts, budgettest.Amplify(pattern, 32<<10))
		}
		for _, text := range texts {
			most := allowance(t, text)
			for client, plan := range planners(t, c.Engine()) {
				var err error
				if got := budgettest.Allocated(func() { err = plan(text) }); got > most {
					t.Errorf("%q from %s: %d bytes are allocated for a text of %d, want at most %d",
						pattern, client, got, len(text), most)
				}
				if _, coded := errors.AsType[*wire.Error](err); err != nil && !coded {
					t.Errorf("%q from %s: an error without a code: %.200v", pattern, client, err)
				}
			}
		}
	})
}

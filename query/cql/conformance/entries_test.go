package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestEntriesOfAllKinds asks the same of a table with indexes on keys and collections and of one without, and of a view and of a table that has its key.
func TestEntriesOfAllKinds(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const columns = "(k int, j int, c int, d int, n decimal, w text, s set<int>, l list<int>, m map<int, int>, PRIMARY KEY "
	const other = "(d, k, c, j)"
	const order = " WITH CLUSTERING ORDER BY (k DESC, c ASC, j ASC)"
	fill := filler()
	var steps []Step
	var pairs []int
	on := func(text, options string, tables ...string) {
		for _, name := range tables {
			steps = append(steps, Step{Statement: strings.ReplaceAll(text, "$", name), Options: options})
		}
	}
	on("CREATE TABLE $ "+columns+"((k, j), c, d))", "", "t", "plain")
	on("CREATE TABLE $ "+columns+other+")"+order, "", "twin")
	for i := range 400 {
		if i == 40 {
			on("CREATE INDEX ON t ($)", "", "j", "c", "d", "s", "l", "keys(m)", "values(m)", "entries(m)")
			on("CREATE INDEX ON t ($) USING 'sai'", "", "n", "c")
			on("CREATE CUSTOM INDEX ON t (w) USING 'SASIIndex'", "", "")
			on("CREATE MATERIALIZED VIEW $ AS SELECT * FROM t WHERE k >= 0 AND j >= 0 AND (c, d) >= (0, 0) PRIMARY KEY "+other+order, "", "v")
		}
		on(fill("UPDATE $ SET s = {#, #}, l = [#], m = {#: #}, n = #.#, w = '#é#'", "UPDATE $ SET s = s + {#}, l = l + [#], m[#] = #", "UPDATE $ SET s = s - {#}, m = m - {#}", "DELETE FROM $")+
			fill(" WHERE k = # AND j = # AND c = # AND d = #"), "", "t", "plain", "twin")
		if i < 40 {
			continue
		}
		pairs = append(pairs, len(steps), len(steps)+2)
		limit, page := fill("", "", " LIMIT 3", " PER PARTITION LIMIT 2"), fill("", "page=1", "page=4")
		on("SELECT * FROM $ WHERE "+fill("n > #", "n <= #.#0", "n >= 0.# AND n < #.#", "c > # AND n < 2", "n < 2 AND token(k, j) < 0", "j = #", "c = #", "d = #", "s CONTAINS #", "l CONTAINS #", "m CONTAINS #", "m CONTAINS KEY #", "m[#] = #", "j = # AND d = # AND s CONTAINS #", "s CONTAINS # AND s CONTAINS #", "c > # AND s CONTAINS #",
			"k = # AND j = # AND d = # ORDER BY c DESC")+limit+" ALLOW FILTERING", page, "t", "plain")
		on("SELECT "+fill("* FROM $", "* FROM $ WHERE d IN (#, #) AND k > #", "s FROM $ WHERE d = # AND k IN (#, #) AND c <= # ORDER BY k ASC", "* FROM $ WHERE k = # AND c > #",
			"k, count(*) FROM $ GROUP BY d, k", "c, max(j) FROM $ WHERE d = # GROUP BY k, c ORDER BY k ASC", "* FROM $ WHERE d = # AND k = # AND c = # AND j = #")+limit+" ALLOW FILTERING", page, "v", "twin")
	}
	for _, first := range []string{"0", "1", "2"} {
		pairs = append(pairs, len(steps))
		on("SELECT * FROM t WHERE w LIKE '$%'", "page=2", first)
		on("SELECT * FROM plain WHERE w > '$' AND w < '$ê' ALLOW FILTERING", "", first)
	}
	samePairs(t, steps, pairs)
}

// TestEntriesOfStatics asks the same of a table with indexes on static columns and of one without.
func TestEntriesOfStatics(t *testing.T) {
	fill := filler()
	var steps []Step
	var pairs []int
	both := func(text, options string) {
		for _, name := range []string{"t", "plain"} {
			steps = append(steps, Step{Statement: strings.ReplaceAll(text, "$", name), Options: options})
		}
	}
	both("CREATE TABLE $ (k int, c int, s int static, e set<int> static, v int, PRIMARY KEY (k, c))", "")
	for i := range 600 {
		if column, ok := map[int]string{30: "s", 40: "e", 300: "v"}[i]; ok {
			steps = append(steps, Step{Statement: "CREATE INDEX ON t (" + column + ") USING 'sai'"})
		}
		both(fill("UPDATE $ SET s = #, e = {#} WHERE", "UPDATE $ SET e = e + {#}, v = # WHERE c = # AND", "UPDATE $ SET s = #, v = # WHERE c IN (#, #) AND", "DELETE s FROM $ WHERE",
			"DELETE FROM $ WHERE", "DELETE FROM $ WHERE c = # AND", "DELETE FROM $ WHERE c > # AND")+fill(" k = 1##"), "")
		pairs = append(pairs, len(steps))
		what, limit, _ := strings.Cut(fill("*", "*", "count(*)", "*| LIMIT 3", "*| PER PARTITION LIMIT 1"), "|")
		both("SELECT "+what+" FROM $ WHERE "+fill("s = #", "s >= #", "s = # AND e CONTAINS #", "e CONTAINS #")+fill("", "", " AND v = #", " AND c > #", " AND k = 1##", " AND token(k) > 0")+
			limit+" ALLOW FILTERING", fill("", "page=1", "page=2"))
	}
	samePairs(t, steps, pairs)
}

// filler gives what draws one of some texts, with a digit for each #.
func filler() func(...string) string {
	r := rand.New(rand.NewPCG(1, 1))
	return func(from ...string) string {
		return strings.Map(func(c rune) rune {
			if c == '#' {
				return '0' + r.Int32N(3)
			}
			return c
		}, from[r.IntN(len(from))])
	}
}

// samePairs runs steps, and holds the answers at pairs against those behind them.
func samePairs(t *testing.T, steps []Step, pairs []int) {
	got, err := answers(t.Context(), startNode(t, ""), "d", steps)
	if err != nil {
		t.Fatal(err)
	}
	for i := range got {
		if got[i] = slices.DeleteFunc(rowsOnly(got[i]), func(line string) bool { return strings.HasPrefix(line, "d.") }); strings.Contains(fmt.Sprint(got[i]), "error") {
			t.Fatalf("%s: %s", steps[i].Statement, got[i])
		}
	}
	for _, i := range pairs {
		if !slices.Equal(got[i], got[i+1]) {
			t.Fatalf("%s (%s)\n got %q\nwant %q", steps[i].Statement, steps[i].Options, got[i], got[i+1])
		}
	}
}

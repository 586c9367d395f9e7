package integration

import (
	"errors"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestSlips changes words of queries: each gets an answer or a refusal, never a failure inside.
func TestSlips(t *testing.T) {
	c, r := startSQL(t, 1, 1, "sql_request_timeout=100ms")[0], rand.New(rand.NewPCG(1, 1))
	word := regexp.MustCompile(`'[^']*'|[\w.]+|\S`)
	var queries [][]string
	for line := range strings.Lines(string(eval.Must(os.ReadFile("../../testdata/sql/script.txt")))) {
		if _, err := c.rest(line, nil); err == nil && !strings.Contains(line, "INSERT") && !strings.Contains(line, "CREATE") {
			queries = append(queries, word.FindAllString(line, -1))
		}
	}
	functions := slices.Sorted(slices.Values(append(eval.FunctionNames(), "coalesce", "nullif", "concat_ws", "median", "ttl", "format_type")))
	values := strings.Split("k;v;s;m;l;a.v;a.s;NULL;'';'day';0;-1;0.5;1e308;9223372036854775807;now();1mo;true;0x00;count(*);rank() OVER ();(SELECT v);(SELECT a.k);(SELECT NULL);random()", ";")
	one := func(list []string) string { return list[r.IntN(len(list))] }
	for range testscale.Count(500, 3000, 300_000) {
		words := slices.Clone(queries[r.IntN(len(queries))])
		for range 1 + r.IntN(2) {
			at := r.IntN(len(words))
			args := strings.Join([]string{words[at], one(values), one(values)}[:r.IntN(4)], ", ")
			words[at] = one([]string{one(values), one(values), one(queries[r.IntN(len(queries))]), one(functions) + "(" + args + ")" + one([]string{"", "", " OVER (ORDER BY v)"})})
		}
		_, err := c.page(strings.Join(words, " "), nil)
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeServer {
			t.Errorf("%s: %v", strings.Join(words, " "), err)
		}
	}
}

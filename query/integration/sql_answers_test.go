package integration

import (
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var answersFile = flag.String("answers", "../../testdata/sql/random.jsonl.gz", "what testdata/sql/oracle.py has written")

// ofThree is how many of these queries three nodes are asked.
func ofThree() int { return testscale.Count(100, 100, 1000) }

// TestAnswers holds queries against DuckDB's answers: on one node with column blocks, and on three that read at QUORUM; with no join at the owners, and with all that can be.
func TestAnswers(t *testing.T) {
	const shapes = "../../testdata/sql/shapes.jsonl.gz"
	t.Run("shapes", func(t *testing.T) { holdAnswers(t, startSQL(t, 1, 1)[0], shapes, math.MaxInt) })
	t.Run("shapes on three", func(t *testing.T) { holdAnswers(t, startSQL(t, 3, 2, "num_tokens=2")[0], shapes, ofThree()/3) })
	const series = "../../testdata/sql/series.jsonl.gz"
	t.Run("series", func(t *testing.T) { holdAnswers(t, startSQL(t, 1, 1)[0], series, math.MaxInt) })
	t.Run("series on three", func(t *testing.T) {
		testscale.Require(t, testscale.CI)
		holdAnswers(t, startSQL(t, 3, 2, "num_tokens=2")[0], series, ofThree()/3)
	})
	t.Run("one", func(t *testing.T) {
		testscale.Require(t, testscale.CI)
		holdAnswers(t, startSQL(t, 1, 1)[0], *answersFile, math.MaxInt)
	})
	t.Run("three", func(t *testing.T) {
		testscale.Require(t, testscale.CI)
		holdAnswers(t, startSQL(t, 3, 2, "num_tokens=2")[0], *answersFile, ofThree())
	})
}

func holdAnswers(t *testing.T, c *sqlClient, file string, most int) {
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	c.params.PageSize = 30
	asked, moved := 0, 0
	for d := json.NewDecoder(unpacked); d.More() && asked < most; {
		var step struct {
			SQL  string
			Rows [][]string
		}
		if err := d.Decode(&step); err != nil {
			t.Fatal(err)
		}
		if step.Rows == nil {
			c.must("%s", step.SQL)
			continue
		}
		if asked++; !isSampled(step.SQL) {
			continue
		}
		for _, policy := range []distributed.JoinPolicy{distributed.MoveWhatPays, distributed.MoveNone, distributed.MoveAll} {
			c.Engine().SQL().Moves = policy
			if got, err := c.rest(step.SQL, nil); err != nil || !slices.EqualFunc(got, step.Rows, func(a, b []string) bool { return slices.EqualFunc(a, b, same) }) {
				t.Errorf("%s\npolicy %d: %v\n got %.300s\nwant %.300s", step.SQL, policy, err, fmt.Sprint(len(got), got), fmt.Sprint(len(step.Rows), step.Rows))
			}
		}
		r := c.Engine().SQL()
		r.Moves, r.ShuffleRows = distributed.JoinPolicy(asked%3), distributed.ShuffleAll
		if got, err := c.rest(step.SQL, nil); err != nil || !slices.EqualFunc(got, step.Rows, func(a, b []string) bool { return slices.EqualFunc(a, b, same) }) {
			t.Errorf("%s\nshuffled: %v\n got %.300s\nwant %.300s", step.SQL, err, fmt.Sprint(len(got), got), fmt.Sprint(len(step.Rows), step.Rows))
		}
		r.Moves, r.ShuffleRows = distributed.MoveAll, 0
		if strings.Contains(c.must("EXPLAIN ANALYZE %s", step.SQL), "on the replicas") {
			moved++
		}
	}
	stats := &c.Engine().SQL().ShuffleStats
	t.Logf("%d queries, %d with a join at the owners, %d shuffles", asked, moved, stats.Done.Load())
	if sizes.Current() == "" && (moved == 0 || stats.Done.Load() == 0) || stats.Failed.Load() > 0 {
		t.Logf("%d shuffles failed", stats.Failed.Load())
		t.Fail()
	}
}

// isSampled gives each seed of the sizes its own fifth of the queries. A list of sizes gets all, so that a failure can be narrowed.
func isSampled(text string) bool {
	seed := string(sizes.Current())
	return seed == "" || strings.Contains(seed, "=") || sha256.Sum256([]byte(seed + text))[0]%5 == 0
}

func same(a, b string) bool {
	x, errA := strconv.ParseFloat(a, 64)
	y, errB := strconv.ParseFloat(b, 64)
	return a == b || errA == nil && errB == nil && math.Abs(x-y) <= 1e-11*max(1, math.Abs(y))
}

// TestScript has what DuckDB can't say: errors, plans, CQL's types, and which language answers. -rewrite writes the answers anew.
func TestScript(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	datadriven.RunTest(t, "../../testdata/sql/script.txt", func(_ *testing.T, d *datadriven.TestData) (out string) {
		for text := range strings.SplitSeq(d.Input, "\n") {
			if rows, err := c.rest(text, nil); err != nil {
				out += err.Error() + "\n"
			} else if rows != nil {
				out += lines(rows) + "\n"
			}
		}
		return out
	})
}

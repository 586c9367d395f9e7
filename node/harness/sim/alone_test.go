package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/nodedb/nodedb/node/harness/sim/runtimerand"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// A seed of a campaign, of the whole-product test or of the interleaved SQL runs alone in a process, for two reasons.
// Sizes are chosen when a process starts. And the runtime's random numbers then don't depend on what ran before, so the
// seed replays.

// sizesOf returns the internal sizes of a seed, unless a flag gives them. One seed in seven keeps the defaults.
func sizesOf(seed uint64) sizes.Choice {
	if seed%7 == 0 {
		return sizes.Current()
	}
	return cmp.Or(sizes.Current(), sizes.Seed(seed))
}

// beginsAged selects half of the seeds, independently of the choices that are made by a seed's remainders.
func beginsAged(seed uint64) bool { return bits.OnesCount64(seed)%2 == 1 }

// runAlone runs a test as a worker, and decodes what the worker passes to printResult. The error of a worker that fails has
// its output.
func runAlone(test string, choice sizes.Choice, result any, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), seedTimeout)
	defer cancel()
	var out strings.Builder
	args = append(args, "-test.run=^"+test+"$", "-test.timeout=0", "-worker", "-story", *traced)
	if err := startStill(ctx, append(args, sizetest.Arguments(choice)...), &out); err != nil {
		return fmt.Errorf("%w\n%s", err, withoutIdleGoroutines(out.String()))
	}
	_, text, _ := strings.Cut(out.String(), workerMark)
	return json.NewDecoder(strings.NewReader(text)).Decode(result)
}

// withoutIdleGoroutines shortens the stacks of a hung process to those that keep virtual time from passing.
func withoutIdleGoroutines(output string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(output, "\n\n"), func(stack string) bool {
		head, _, _ := strings.Cut(stack, "\n")
		busy := strings.Contains(head, "running") || strings.Contains(head, "bubble") && !strings.Contains(head, "durable")
		return strings.Contains(head, " gp=") && !busy
	}), "\n\n")
}

// seedRandom makes the ids of connections and queries, and all other random choices of a worker, follow from its seed.
func seedRandom(t *testing.T, seed uint64) {
	cryptotest.SetGlobalRandom(t, seed)
	runtimerand.Align()
}

// printResult gives a worker's result to its parent.
func printResult(t *testing.T, result any) {
	line, err := json.Marshal(result)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("%s%s\n", workerMark, line)
}

func TestSeedsWithSQLReplayExactly(t *testing.T) {
	testscale.Require(t, testscale.CI)
	if !still {
		t.Skip("requires ptrace")
	}
	script, err := parseScript("cluster seed=1 east=3 sizes=1\ncreate-keyspace simple=2\ncreate-table\nfill\n" +
		"aggregate\ntransfers how=serializable\nmigrate\nlossy\nsql-write\nlock-row clients=3")
	if err != nil {
		t.Fatal(err)
	}
	first := replayInChild(script)
	t.Setenv("NODEDB_SIM_PADDING", strings.Repeat("x", 100)) // another layout of the heap
	second := replayInChild(script)
	reportScript(t, first)
	if first.Hash != second.Hash {
		t.Errorf("two runs of this script have different histories; compare the files of -story:\n%s", script)
	}
}

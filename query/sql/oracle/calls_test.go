package oracle

import (
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	only = flag.String("only", ".*", "a regular expression for the names that TestGeneratedCalls draws")
	seed = flag.Uint64("seed", 1, "the seed of TestGeneratedCalls")
)

// examples is how many mismatches of each kind are printed for a function.
const examples = 2

// recordedCalls is how many calls of a function are recorded, besides one for each of its signatures.
const recordedCalls = 10

// TestRecordedCalls replays the generated calls that were recorded.
func TestRecordedCalls(t *testing.T) {
	startNode(t)
	s, total, refusals := nodedbSession(t, ""), 0, 0
	for _, name := range filesIn(t, "calls") {
		for _, e := range readEntries(t, pathOf("calls", name)) {
			e.judge(t, s.call(e.statement))
			if total++; e.has("@refused") {
				refusals++
			}
		}
	}
	if t.Logf("only nodedb refuses %d of %d calls", refusals, total); refusals*10 > total {
		t.Error("refusals must stay below a tenth of the calls")
	}
}

func TestEveryFunctionIsCompared(t *testing.T) {
	recorded := filesIn(t, "calls")
	for _, name := range sql.FunctionNames() {
		if !slices.Contains(recorded, name) && !ownNames[name] && !isExcused(name) {
			t.Errorf("%s has no recorded calls: record some with TestGeneratedCalls, or pass it to own or excuse", name)
		}
	}
}

// TestGeneratedCalls compares newly drawn calls with a live PostgreSQL, and prints the counts for each function.
func TestGeneratedCalls(t *testing.T) {
	if *postgresHost == "" {
		t.Skip("requires -postgres")
	}
	startNode(t)
	ours, theirs := nodedbSession(t, ""), postgresSession(t, "")
	groups, wanted := signatureGroups(theirs), regexp.MustCompile("^(?:"+*only+")$")
	maps.DeleteFunc(groups, func(name string, _ []signature) bool { return !wanted.MatchString(name) })
	weights := 0
	for _, group := range groups {
		weights += recordedCalls + len(group)
	}
	all := tally{}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		group, r := groups[name], rand.New(rand.NewPCG(*seed, uint64(crc32.ChecksumIEEE([]byte(name)))))
		count := (testscale.Count(100_000, 100_000, 1_000_000)*(recordedCalls+len(group)) + weights - 1) / weights
		if *record {
			count = recordedCalls + len(group)
		}
		var entries []*entry
		for i := range count {
			sig := group[i%len(group)]
			e := drawValid(r, sig, theirs)
			got := ours.call(e.statement)
			v := compare(got, e.want, e.has("@approximate"))
			all.add(sig.label, v, e, got)
			if mark := map[verdict]string{refused: "@refused", otherState: "@anystate"}[v]; mark != "" {
				e.marks = append(e.marks, mark)
			}
			entries = append(entries, e)
		}
		if *record {
			writeEntries(t, pathOf("calls", name), entries)
		}
	}
	if total := all.print(t); total[different]+total[otherType] > 0 {
		t.Error("some answers differ from PostgreSQL's")
	}
}

// drawValid draws a call for which PostgreSQL finds a function: narrower arguments may match none, or several.
func drawValid(r *rand.Rand, sig signature, theirs *session) *entry {
	e := &entry{}
	if approximateNames[sig.name] {
		e.marks = []string{"@approximate"}
	}
	for range 100 {
		e.statement = sig.draw(r)
		if e.want = theirs.call(e.statement); !slices.Contains([]string{"42883", "42725", "42804", "42846"}, e.want.state) {
			return e
		}
	}
	theirs.t.Fatalf("%s: %s", e.statement, e.want)
	return nil
}

// tally counts the verdicts for each function.
type tally map[string]*[verdicts]int

func (all tally) add(label string, v verdict, e *entry, got answer) {
	if all[label] == nil {
		all[label] = new([verdicts]int)
	}
	if all[label][v]++; v > bothRefuse && all[label][v] <= examples {
		fmt.Printf("%s: %s: %s\n      nodedb: %.200s\n  PostgreSQL: %.200s\n", verdictNames[v], label, e.statement, got, e.want)
	}
}

func (all tally) print(t *testing.T) (total [verdicts]int) {
	lines := []string{"\t" + strings.Join(verdictNames[:], "\t")}
	row := func(label string, counts [verdicts]int) {
		for _, n := range counts {
			label += fmt.Sprintf("\t%d", n)
		}
		lines = append(lines, label)
	}
	for _, label := range slices.Sorted(maps.Keys(all)) {
		row(label, *all[label])
		for v, n := range all[label] {
			total[v] += n
		}
	}
	row("total", total)
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	check(t, err)
	check(t, w.Flush())
	return total
}

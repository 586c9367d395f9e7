package sizetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

var (
	pageRows  = sizes.Vary("test.pageRows", 1000, 2)
	pageBytes = 100 * pageRows
)

func init() {
	for i := range 300 {
		sizes.Vary(fmt.Sprint("other.size", i), 1<<20, 1)
	}
}

// TestPageHoldsTenRows stands for a test that meets a bug past a threshold.
func TestPageHoldsTenRows(t *testing.T) {
	if pageBytes < 1000 {
		t.Errorf("a page has %d bytes", pageBytes)
	}
}

func TestAProcessHasTheSizesOfItsChoice(t *testing.T) {
	for choice, want := range map[sizes.Choice]string{
		"":                               "",
		"test.pageRows=10":               "",
		"other.size1=5,test.pageRows=3":  "a page has 300 bytes",
		"test.pagerows=3":                `has no size "test.pagerows"`,
		"test.pageRows=1":                "must be a number from 2 to 1000",
		"other.size1=5,test.pageRows=1k": "must be a number from 2 to 1000",
	} {
		output, err := run(t, startProcess, choice, []string{"TestPageHoldsTenRows"})
		if (err == nil) != (want == "") || !strings.Contains(output, want) {
			t.Errorf("%q: got %v, want %q in\n%s", choice, err, want, output)
		}
	}
	if _, err := run(t, startProcess, "", []string{"TestPageHoldsTenRows", "TestThatWasRenamed"}); err == nil {
		t.Error("a test that does not exist has passed")
	}
}

func TestSeedsDrawTheDefaultATinyValueOrOneBetween(t *testing.T) {
	drawn := map[string]int{}
	for seed := range uint64(300) {
		changes := sizes.Seed(seed).Changes()
		if err := sizes.List(changes).Check(); err != nil {
			t.Fatal(err)
		}
		switch last := changes[len(changes)-1]; {
		case last == "test.pageRows=2":
			drawn["tiny"]++
		case strings.HasPrefix(last, "test.pageRows="):
			drawn["between"]++
		default:
			drawn["default"]++
		}
	}
	if min(drawn["tiny"], drawn["between"], drawn["default"]) < 50 {
		t.Errorf("300 seeds have drawn %v", drawn)
	}
}

func TestNarrowFindsTheSizesThatMatter(t *testing.T) {
	all := sizes.Seed(2).Changes()
	for _, causes := range [][]string{nil, all[:1], {all[7], all[8]}, {all[3], all[100], all[len(all)-1]}} {
		runs := 0
		got := Narrow(sizes.Seed(2), func(c sizes.Choice) bool {
			runs++
			changes := strings.Split(string(c), ",")
			return !slices.ContainsFunc(causes, func(cause string) bool { return !slices.Contains(changes, cause) })
		})
		if got != sizes.List(causes) || runs > 1+16*len(causes) {
			t.Errorf("got %q after %d runs, want %q", got, runs, causes)
		}
	}
}

package sim

import (
	"bufio"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/cql/udf"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	seeds  = flag.Uint64("seeds", 0, "seeds of each family, over all processors; 0: one, and the regressions, as in plain go test")
	seed   = flag.Uint64("seed", 1, "the first seed")
	only   = flag.String("family", "", "families, joined by commas; default all; list: name them")
	twice  = flag.Uint64("twice", 0, "run one in so many seeds twice, and compare the histories; 0: none, but crash-one's in plain go test")
	traced = flag.String("story", "", "write the history of the one seed to this file")
	drop   = flag.String("drop", "", "numbers of faults to leave out, joined by commas")
	steps  = flag.Int("steps", 0, "operations of each session; 0: as many as fit")
	worker = flag.Bool("worker", false, "a campaign's child: one line of JSON a seed")
)

// still says that nothing but goroutines decides in which order they run: only then does a seed have to repeat itself.
var still = os.Getenv(childEnv) == "true"

// TestMain runs the tests in a child in which goroutines run in an order that only they decide, or a campaign in many.
func TestMain(m *testing.M) {
	flag.Parse()
	switch {
	case *only == "list":
		for _, f := range families {
			fmt.Println(f.name)
		}
	case os.Getenv(childEnv) != "":
		udf.BlockingPipes = true
		startZstd()
		os.Exit(m.Run())
	case *productSeeds > 0:
		os.Exit(runProductCampaign())
	case *seeds > 1 && *traced != "":
		fmt.Fprintln(os.Stderr, "sim: -story is of one seed: give -seeds 1, -seed and -family")
		os.Exit(2)
	case *seeds > 1:
		os.Exit(campaign())
	default:
		if err := startStill(context.Background(), os.Args[1:], os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "sim:", err)
			os.Exit(1)
		}
		if testscale.AtLeast(testscale.Campaign) && *seeds == 0 && *scriptFile == "" && *traced == "" {
			os.Exit(scaledCampaigns())
		}
	}
}

// scaledCampaigns runs the campaigns of TestSeeds and TestWholeProduct, if -run selects them, at the size that the scale
// asks for.
func scaledCampaigns() (code int) {
	selected := func(test string) bool {
		pattern, _, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
		matches, _ := regexp.MatchString(pattern, test) // the tests have run, so the pattern is valid
		return matches
	}
	if selected("TestWholeProduct") {
		*productSeeds = testscale.Count[uint64](0, 0, 10_000)
		code = runProductCampaign()
	}
	if !selected("TestSeeds") {
		return code
	}
	*seeds, *twice = testscale.Count[uint64](0, 0, 750), cmp.Or(*twice, 10)
	code = max(code, campaign())
	if testscale.AtLeast(testscale.Full) && slices.Contains(chosen(), familyOf("lossy")) { // row 13 asks for more seeds
		*only, *seed, *seeds = "lossy", *seed+*seeds, testscale.Count[uint64](0, 0, 10_000)-*seeds
		code = max(code, campaign())
	}
	return code
}

// quickFamilies are those of the default tier.
const quickFamilies = "crash-one,power,partition,moves,transactions,failover"

// chosen gives the families asked for.
func chosen() (list []*family) {
	names := *only
	if names == "" && *seeds == 0 && !testscale.AtLeast(testscale.CI) {
		names = quickFamilies
	}
	if names == "" {
		return families
	}
	for name := range strings.SplitSeq(names, ",") {
		f := familyOf(name)
		if f == nil {
			fmt.Fprintf(os.Stderr, "sim: no family is named %s\n", name)
			os.Exit(2)
		}
		list = append(list, f)
	}
	return list
}

// numbers reads -drop.
func numbers(text string) (list []int) {
	for part := range strings.SplitSeq(text, ",") {
		if n, err := strconv.Atoi(part); err == nil {
			list = append(list, n)
		}
	}
	return list
}

// repeated is the family whose short seed plain go test runs twice.
const repeated = "crash-one"

// again says whether a seed is to be run twice.
func again(f *family, s uint64) bool {
	return !f.memberlist && (*twice > 0 && s%*twice == 0 || *seeds == 0 && f.name == repeated)
}

// TestSeeds runs seeds of the families.
func TestSeeds(t *testing.T) {
	if *seeds == 1 {
		seedRandom(t, *seed)
	}
	for _, f := range chosen() {
		for s := *seed; s < *seed+max(1, *seeds); s++ {
			r := runSeed(t, scenario{family: f, seed: s, drop: numbers(*drop), steps: *steps, short: *seeds == 0, twice: again(f, s)})
			if *worker {
				printResult(t, r)
				continue
			}
			t.Log(r)
			for _, why := range r.Failures {
				t.Errorf("%s seed %d: %s\nrepeat: %s", f.name, s, why, r.command())
			}
		}
	}
}

// runSeed runs a scenario as the flags say.
func runSeed(t *testing.T, s scenario) *report {
	r := run(t, s, *traced != "")
	r.Drop, r.Steps = *drop, s.steps
	if *traced != "" {
		if err := r.history.save(*traced); err != nil {
			t.Error(err)
		}
	}
	return r
}

// run runs a scenario, twice if that says so: then it fails unless both histories are the same.
func run(t *testing.T, s scenario, logs bool) *report {
	begun, used := time.Now(), cpuSeconds()
	r := simulate(t, s, logs)
	runtime.GC()
	if s.twice {
		second := simulate(t, s, logs)
		runtime.GC()
		switch r.Twice = true; {
		case second.Hash == r.Hash:
		case *seeds == 0 && !still: // a failure of the machine; a campaign is told of it all the same
			t.Log("it does not repeat itself, on a machine that lets nothing be stopped: ", difference(r.history, second.history))
		default:
			r.Failures = append(r.Failures, "it does not repeat itself: "+difference(r.history, second.history))
		}
	}
	r.Seconds, r.CPU = time.Since(begun).Seconds(), cpuSeconds()-used // of both runs
	return r
}

// cpuSeconds is what this process has used so far.
func cpuSeconds() float64 {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
}

// TestRegressions runs the seeds that once failed: testdata/regressions, a line each: family, seed, "twice" if it is to be run again and has to repeat itself,
// what it found.
func TestRegressions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	if *worker || *seeds > 0 {
		t.Skip("a campaign runs seeds only")
	}
	file, err := os.Open("testdata/regressions")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		parts := strings.Fields(lines.Text())
		if len(parts) == 0 || strings.HasPrefix(parts[0], "#") {
			continue
		}
		n, err := strconv.ParseUint(parts[1], 10, 64)
		if err != nil || familyOf(parts[0]) == nil {
			t.Fatalf("not a family and a seed: %q", lines.Text())
		}
		r := run(t, scenario{family: familyOf(parts[0]), seed: n, twice: len(parts) > 2 && parts[2] == "twice"}, false)
		for _, why := range r.Failures {
			t.Errorf("%s: %s", lines.Text(), why)
		}
	}
}

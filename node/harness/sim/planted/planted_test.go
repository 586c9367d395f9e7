//go:build unix

package planted

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	only   = flag.String("bug", "", "the injected bugs to run, with commas between them; all: every one; list: name them")
	record = flag.Bool("record", false, "write what caught each bug to testdata/sightings")
)

// runners is how many bugs are looked for at once; a suite is about one core's work.
const runners = 2

// TestPlanted looks for each planted bug with the test that caught it before, and if that doesn't now with every suite that its code is linked into: the bug's own
// package first, then the others, the small ones before the large. Then it asks the seeds of node/harness/sim's family that caught it before. What catches a bug has to pass without
// it. It fails if a bug is missed.
func TestPlanted(t *testing.T) {
	if *only == "" {
		t.Skip("runs with -bug all")
	}
	bugs, overlay := writeOverlay(t, t.TempDir())
	if *only == "list" {
		for _, b := range bugs {
			fmt.Printf("%-45s %s\n", b.name, b.mistake)
		}
		return
	}
	bugs = slices.DeleteFunc(bugs, func(b bug) bool { return *only != "all" && !slices.Contains(strings.Split(*only, ","), b.name) })
	if len(bugs) == 0 {
		t.Fatalf("no planted bug is called %q; -bug list names them", *only)
	}
	known, err := readSightings()
	if err != nil {
		t.Fatal(err)
	}
	suites, sim := list(t, overlay)
	if err := sim.compiled(); err != nil {
		t.Fatal(err)
	}
	searched, err := toSearch(sim)
	if err != nil {
		t.Fatal(err)
	}
	free := &control{sim: sim, searched: searched, ok: map[place]bool{}}
	fmt.Print(head)
	caught := make([]verdict, len(bugs))
	next := make(chan int)
	var all sync.WaitGroup
	for range runners {
		all.Go(func() {
			for i := range next {
				name := bugs[i].name
				if caught[i] = again(t, name, known[name], suites); caught[i].suite == "" {
					caught[i] = hunt(t, name, bugs[i].folder, suites)
				}
				caught[i].simulated = free.simulate(name, known[name])
				fmt.Print(caught[i].row(bugs[i]))
			}
		})
	}
	for i := range bugs {
		next <- i
	}
	close(next)
	all.Wait()
	report(t, bugs, caught)
	if *record {
		save(t, known, bugs, caught)
	}
}

// verdict is what became of one bug.
type verdict struct {
	suite, test string // "": no suite caught it
	how         string
	after       time.Duration // of that test, or of its suite where nothing was known
	simulated   *simulated
}

const head = "| bug | the mistake | caught by | after | caught in simulation by |\n|---|---|---|---|---|\n"

func (v *verdict) row(b bug) string {
	by, after := fmt.Sprintf("`%s` %s%s", v.suite, v.test, v.how), fmt.Sprintf("%.1f s", v.after.Seconds())
	if v.suite == "" {
		by, after = "**missed**", ""
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s |\n", b.name, b.mistake, by, after, v.simulated)
}

func report(t *testing.T, bugs []bug, caught []verdict) {
	missed, bySeeds := summary(caught)
	for i := range bugs {
		if caught[i].missed() {
			t.Errorf("%s: nothing caught it", bugs[i].name)
		}
	}
	fmt.Printf("\n%d of %d planted bugs caught, %d missed; %d in simulation\n", len(bugs)-missed, len(bugs), missed, bySeeds)
}

func (v *verdict) missed() bool { return v.suite == "" && v.simulated.why == "" }

func summary(caught []verdict) (missed, bySeeds int) {
	for i := range caught {
		if caught[i].missed() {
			missed++
		}
		if caught[i].simulated.why != "" {
			bySeeds++
		}
	}
	return missed, bySeeds
}

// save writes the sightings.
func save(t *testing.T, now map[string]sighting, bugs []bug, caught []verdict) {
	for i := range bugs {
		k := caught[i].simulated.sighting
		k.suite, k.test = caught[i].suite, top(caught[i].test)
		now[bugs[i].name] = k
	}
	if err := writeSightings(now); err != nil {
		t.Error(err)
	}
}

// top is a test without its subtests, and alone matches just that.
func top(test string) string   { name, _, _ := strings.Cut(test, "/"); return name }
func alone(test string) string { return "^" + top(test) + "$" }

// again runs the test that caught a bug when it was last recorded: it has to fail, and to pass without the bug.
func again(t *testing.T, bug string, known sighting, suites []*suite) (v verdict) {
	i := slices.IndexFunc(suites, func(s *suite) bool { return s.folder == known.suite })
	if i < 0 {
		return v
	}
	if err := suites[i].compiled(); err != nil {
		t.Error(err)
		return v
	}
	o := suites[i].run(bug, alone(known.test))
	if o.test == "" || suites[i].run("", alone(known.test)).test != "" {
		return v
	}
	return verdict{suite: known.suite, test: o.test, how: o.how, after: o.took}
}

// tries bounds how often a suite is run again whose failure proved nothing.
const tries = 3

// hunt runs suites with the bug until one catches it: the test that failed has to fail again by itself, and to pass without the bug.
func hunt(t *testing.T, bug, folder string, suites []*suite) (v verdict) {
	for _, s := range inOrder(suites, folder) {
		if err := s.ready(); err != nil {
			t.Error(err)
			continue
		}
		for range tries {
			o := s.run(bug, "")
			if o.test == "" {
				break
			}
			if again, control := s.run(bug, alone(o.test)), s.run("", alone(o.test)); again.test == "" || control.test != "" {
				fmt.Printf("(%s: %s of %s failed once; again with the bug: %q, without: %q)\n%s\n", bug, o.test, s.folder, again.test, control.test, o.text)
				continue
			}
			v.suite, v.test, v.how, v.after = s.folder, o.test, o.how, o.took
			return v
		}
	}
	return v
}

// inOrder gives the suites that link a folder's package: its own first, the others by how much they link, and real processes last.
func inOrder(suites []*suite, folder string) (order []*suite) {
	for _, s := range suites {
		if s.links["github.com/nodedb/nodedb/"+folder] {
			order = append(order, s)
		}
	}
	cost := func(s *suite) int {
		switch {
		case s.folder == folder:
			return 0
		case s.processes:
			return math.MaxInt
		}
		return len(s.links)
	}
	slices.SortStableFunc(order, func(a, b *suite) int { return cmp.Compare(cost(a), cost(b)) })
	return order
}

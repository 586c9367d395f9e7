package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

// productCampaign runs seeds of TestWholeProduct in child processes, one for each processor.
type productCampaign struct {
	begun, reported time.Time
	quiet           bool // stop at the first failure, and print nothing

	mu      sync.Mutex
	next    uint64 // seed
	results []*productResult
	failed  []*productResult
}

// runProductCampaign is what -product does. It returns the exit code.
func runProductCampaign() int {
	if *productBugs != "" {
		return searchBugs(strings.Split(*productBugs, ","))
	}
	c := &productCampaign{}
	if *scriptFile == "" {
		c.run()
		c.printCounts()
	} else if script, err := loadScript(*scriptFile); err != nil {
		fmt.Println(err)
		return 2
	} else {
		c.quiet = true
		c.add(replayInChild(script))
	}
	for _, result := range c.failed[:min(len(c.failed), *shrinkLimit)] {
		short := shrinkFailure(result)
		fmt.Printf("\nSeed %d, shrunk and saved as %s:\n# %s\n%s", short.Seed, saveScript(short, fmt.Sprint(short.Seed)), short.Failure, short.Script)
	}
	return min(len(c.failed), 1)
}

// searchBugs runs seeds with one injected bug at a time until one fails, and passes without the bug.
func searchBugs(bugs []string) (code int) {
	const variable = "NODEDB_PLANTED"
	inject := func(bug string) {
		if err := os.Setenv(variable, bug); err != nil {
			panic(err)
		}
	}
	for _, bug := range bugs {
		c := &productCampaign{quiet: true}
		verdict := fmt.Sprintf("NOT FOUND in %d seeds", *productSeeds)
		for c.next < *seed+*productSeeds {
			inject(bug)
			if c.run(); len(c.failed) == 0 {
				break
			}
			short := c.failed[0]
			if inject(""); replayInChild(drawScript(short.Seed)).Failure == "" {
				inject(bug)
				short = shrinkFailure(short)
				file := saveScript(short, strings.ReplaceAll(bug, "/", "-"))
				verdict = fmt.Sprintf("seed %d, %d steps in %s: %.150s", short.Seed, strings.Count(short.Script, "\n"), file, short.Failure)
				break
			}
			fmt.Printf("seed %d also fails without %s: %.150s\n", short.Seed, bug, short.Failure)
			c.failed = nil
		}
		if fmt.Printf("%s: %s\n", bug, verdict); len(c.failed) == 0 {
			code = 1
		}
	}
	return code
}

func (c *productCampaign) run() {
	c.begun, c.reported, c.next = time.Now(), time.Now(), max(c.next, *seed)
	var workers sync.WaitGroup
	for range *productJobs {
		workers.Go(func() {
			for seed, more := c.take(); more; seed, more = c.take() {
				c.add(runProductSeed(seed))
			}
		})
	}
	workers.Wait()
	slices.SortFunc(c.failed, func(a, b *productResult) int { return int(a.Seed) - int(b.Seed) })
}

// take returns the next seed to run.
func (c *productCampaign) take() (next uint64, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.next < *seed+*productSeeds && (!c.quiet || len(c.failed) == 0) {
		next = c.next
		c.next++
		if *withActions == "" || drawScript(next).has(strings.Split(*withActions, ",")) {
			return next, true
		}
	}
	return 0, false
}

func (c *productCampaign) add(r *productResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.results = append(c.results, r)
	if r.Failure != "" {
		c.failed = append(c.failed, r)
	}
	if r.Failure != "" && !c.quiet {
		fmt.Printf("FAILED seed %d, saved as %s: %s\n  repeat and shrink: go test ./node/harness/sim -v -timeout 0 -product 1 -seed %[1]d -slow %[4]d\n",
			r.Seed, saveScript(r, fmt.Sprint(r.Seed)), r.Failure, *slowdown)
	}
	if !c.quiet && time.Since(c.reported) > progressEvery {
		c.reported = time.Now()
		fmt.Printf("%v: %d of %d seeds, %d failed\n", time.Since(c.begun).Round(time.Second), len(c.results), *productSeeds, len(c.failed))
	}
}

func (c *productCampaign) printCounts() {
	fmt.Println("\n| action | ran | refused | skipped |\n|---|---|---|---|")
	for _, name := range countedNames() {
		sum := map[stepOutcome]int{}
		for _, r := range c.results {
			for outcome, count := range r.Counts[name] {
				sum[outcome] += count
			}
		}
		fmt.Printf("| %s | %d | %d | %d |\n", name, sum[stepRan], sum[stepRefused], sum[stepSkipped])
	}
	if len(c.results) == 0 {
		return
	}
	var cpu float64
	var virtual time.Duration
	ingesting := map[int]int{} // seeds, by their number of such nodes, up to 2
	for _, r := range c.results {
		cpu, virtual = cpu+r.CPU, virtual+r.Virtual
		ingesting[min(len(r.Ingesters), 2)]++
	}
	fmt.Printf("%d seeds ingested a transaction's files, %d of them on several nodes\n", ingesting[1]+ingesting[2], ingesting[2])
	fmt.Printf("%d seeds, %d failed, in %v; %.2f s of CPU and %v of virtual time a seed\n", len(c.results), len(c.failed),
		time.Since(c.begun).Round(time.Second), cpu/float64(len(c.results)), (virtual / time.Duration(len(c.results))).Round(time.Second))
}

// runProductSeed runs the script of a seed, and a second time if -twice selects the seed.
func runProductSeed(seed uint64) *productResult {
	result := replayInChild(drawScript(seed))
	if result.Failure == "" && *twice > 0 && seed%*twice == 0 && replayInChild(drawScript(seed)).Hash != result.Hash {
		result.Failure = "replay: a second run has another history; compare the files of -story"
	}
	return result
}

// replayInChild runs a script in a process of its own, which has the script's sizes.
func replayInChild(script productScript) *productResult {
	result := &productResult{Seed: uint64(script[0].number("seed")), Script: script.String()}
	folder, err := os.MkdirTemp("", "nodedb-sim-")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(folder) }() // a temporary file
	file := filepath.Join(folder, "script")
	if err := os.WriteFile(file, []byte(result.Script), 0o600); err != nil {
		panic(err)
	}
	if err := runAlone("TestWholeProduct", script.sizes(), result, "-script", file); err != nil {
		result.Failure = fmt.Sprintf("crash: %.*s", shownOutput, err)
	}
	return result
}

// shrinkFailure returns the result of a short script that fails in the same way, with few sizes other than the defaults.
func shrinkFailure(failed *productResult) *productResult {
	script, err := parseScript(failed.Script)
	if err != nil {
		panic(err) // it was printed from a script
	}
	firstFailing := func(candidates []productScript) int {
		results := make([]*productResult, len(candidates))
		var all sync.WaitGroup
		for i, candidate := range candidates {
			all.Go(func() { results[i] = replayInChild(candidate) })
		}
		all.Wait()
		found := slices.IndexFunc(results, func(r *productResult) bool { return failureKind(r.Failure) == failureKind(failed.Failure) })
		if found >= 0 {
			failed = results[found]
		}
		return found
	}
	script = shrinkScript(script, *productJobs, firstFailing)
	sizetest.Narrow(script.sizes(), func(c sizes.Choice) bool {
		return firstFailing([]productScript{script.withSizes(c)}) == 0
	})
	return failed
}

// saveScript writes a failing script to the temporary folder, and returns the file's name.
func saveScript(result *productResult, name string) string {
	file := filepath.Join(os.TempDir(), "product-"+name+".txt")
	failure, _, _ := strings.Cut(result.Failure, "\n")
	if err := os.WriteFile(file, []byte("# "+failure+"\n"+result.Script), 0o644); err != nil {
		return err.Error()
	}
	return file
}

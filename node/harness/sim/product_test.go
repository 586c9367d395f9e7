package sim

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	productSeeds = flag.Uint64("product", 0, "run so many seeds of TestWholeProduct on all processors, from -seed on")
	scriptFile   = flag.String("script", "", "TestWholeProduct replays the script in this file; with -product 1 it is shrunk")
	productBugs  = flag.String("bugs", "", "with -product and the overlay of injected bugs: search a failing seed for each of these injected bugs, joined by commas")
	withActions  = flag.String("with", "", "with -product: only the seeds whose script has these actions in this order, joined by commas")
	slowdown     = flag.Int("slow", 0, "slow the CPUs and disks of all seeds of TestWholeProduct by this factor, such as 10")
	productJobs  = flag.Int("jobs", runtime.NumCPU(), "with -product: how many scripts run at a time")
	shrinkLimit  = flag.Int("shrink", 3, "with -product: how many failures are shrunk")
)

// TestWholeProduct runs random scripts of operator actions, schema changes, writes and faults on whole nodes, and
// compares the database with a model. PRODUCT.md says how to run it and how to add an action.
func TestWholeProduct(t *testing.T) {
	switch {
	case *worker:
		printResult(t, runScript(t, readScript(t, *scriptFile)))
	case *scriptFile != "":
		reportScript(t, replayInChild(readScript(t, *scriptFile)))
	default:
		for i := range cmp.Or(*seeds, testscale.Count[uint64](3, 8, 8)) { // a campaign follows in TestMain
			reportScript(t, runProductSeed(*seed+i))
		}
	}
}

// TestProductRegressions replays the scripts that once failed.
func TestProductRegressions(t *testing.T) {
	testscale.Require(t, testscale.CI)
	files, err := filepath.Glob("testdata/product/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			if script := readScript(t, file); script.sizes() == "" {
				reportScript(t, runScript(t, script))
			} else {
				reportScript(t, replayInChild(script))
			}
		})
	}
}

func loadScript(file string) (productScript, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return parseScript(string(text))
}

func readScript(t *testing.T, file string) productScript {
	script, err := loadScript(file)
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return script
}

func reportScript(t *testing.T, result *productResult) {
	if result.Failure != "" {
		t.Errorf("seed %d: %s\nSave this script. Replay it with -run TestWholeProduct$ -script FILE -story LOG, "+
			"or shrink it and its sizes with -product 1 -script FILE:\n%s", result.Seed, result.Failure, result.Script)
	}
	t.Logf("seed %d: %.2f s of CPU, %v of virtual time, history %x", result.Seed, result.CPU, result.Virtual, result.Hash)
}

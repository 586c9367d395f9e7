package sim

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	productSeeds = flag.Uint64("product", 0, "run so many seeds of TestWholeProduct on all processors, from -seed on")
	scriptFile   = flag.String("script", "", "TestWholeProduct replays the script in this file; with -product 1 it is shrunk")
	productBugs  = flag.String("bugs", "", "with -product and the overlay of injected bugs: search a failing seed for each of these injected bugs, joined by commas")
	withActions  = flag.String("with", "", "with -product: only the seeds whose script has these actions in this order, joined by commas")
)

// shrinkLimit is how many failures of a campaign are shrunk.
const shrinkLimit = 3

// TestWholeProduct runs random scripts of operator actions, schema changes, writes and faults on whole nodes, and
// compares the database with a model. PRODUCT.md says how to run it and how to add an action.
func TestWholeProduct(t *testing.T) {
	if *scriptFile != "" {
		reportScript(t, runScript(t, readScript(t, *scriptFile)))
		return
	}
	count := *seeds
	if count == 0 {
		count = testscale.Count[uint64](3, 8, 8) // a campaign follows in TestMain
	}
	for s := *seed; s < *seed+count; s++ {
		result := runScript(t, drawScript(s))
		if result.Failure != "" && *seeds == 0 {
			result = shrinkFailure(result, 1, func(script productScript) *productResult { return runScript(t, script) })
		}
		reportScript(t, result)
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
		t.Run(filepath.Base(file), func(t *testing.T) { reportScript(t, runScript(t, readScript(t, file))) })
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
	switch {
	case *worker:
		line, err := json.Marshal(result)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("%s%s\n", workerMark, line)
	case result.Failure != "":
		t.Errorf("seed %d: %s\nSave this script and replay it with -run TestWholeProduct -script FILE -story LOG:\n%s",
			result.Seed, result.Failure, result.Script)
	default:
		t.Logf("seed %d: %.2f s of CPU, %v of virtual time", result.Seed, result.CPU, result.Virtual)
	}
}

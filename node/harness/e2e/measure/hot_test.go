package measure

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

// reliefPairs is the number of pairs of measurements.
const reliefPairs = 7

// BenchmarkReliefCost compares the CPU time of three nodes for uniform loads, with and without the relief of hot partitions.
// The setting is live, so the same processes serve both halves of a pair, in alternating order.
func BenchmarkReliefCost(b *testing.B) {
	c := e2e.NewCluster(b, 3, nil)
	e2e.Start(b, c, c.Nodes...)
	succeed := func(args ...string) string {
		out, status := e2e.Run(b, nil, args...)
		if status != 0 {
			b.Fatalf("nodedb %s: %s", strings.Join(args, " "), out)
		}
		return out
	}
	cost := func(workload string, relief, reuse bool) float64 {
		setting := "hot_partition_threshold=0"
		if relief {
			setting = "hot_partition_threshold=4"
		}
		args := []string{"bench", "--only", workload, "--keys", "uniform", "--rows", "50000", "--reuse-data=" + strconv.FormatBool(reuse),
			"--seconds", "1.5", "--warmup", "0.2", "--json", "--quiet"}
		for _, n := range c.Nodes {
			succeed("settings", "--local", setting, n.Address)
			args = append(args, "--pid", strconv.Itoa(n.Pid()))
		}
		for _, n := range c.Nodes {
			args = append(args, n.CQL())
		}
		var report struct{ Results []bench.Result }
		out := succeed(args...)
		if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Results) != 1 || report.Results[0].ServerCPU == 0 {
			b.Fatalf("%v: %s", err, out)
		}
		return report.Results[0].ServerCPU
	}
	for _, workload := range []string{"read", "insert"} {
		cost(workload, true, false) // it creates and fills the table
		var ratios []float64
		for pair := range reliefPairs {
			took := map[bool]float64{}
			for _, relief := range []bool{pair%2 == 0, pair%2 != 0} {
				took[relief] = cost(workload, relief, true)
			}
			ratios = append(ratios, took[true]/took[false])
			b.Logf("%s: %.2f µs with relief, %.2f µs without", workload, took[true], took[false])
		}
		slices.Sort(ratios)
		b.ReportMetric(ratios[len(ratios)/2], workload+"-cpu-ratio")
		b.Logf("%s: the median ratio is %.3f, from %.3f to %.3f", workload, ratios[len(ratios)/2], ratios[0], ratios[len(ratios)-1])
	}
}

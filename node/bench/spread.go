package bench

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// Spread has the ratios of one row of a comparison, taken for each pair of passes. The passes of a pair run one after
// the other, so a slow change of the machine's speed affects both.
type Spread struct {
	Workload string `json:"workload"`
	InFlight int    `json:"in_flight"`
	Pairs    int    `json:"pairs"`
	Ops      Ratios `json:"ops_ratio"`
	CPU      Ratios `json:"cpu_ratio"`
	P99      Ratios `json:"p99_ratio"`
}

// Ratios summarizes nodedb's figure divided by the peer's, over all pairs.
type Ratios struct {
	Median  float64 `json:"median"`
	Lowest  float64 `json:"lowest"`
	Highest float64 `json:"highest"`
}

func (r Ratios) String() string {
	return fmt.Sprintf("%.2f (%.2f to %.2f)", r.Median, r.Lowest, r.Highest)
}

// spreadOf pairs the passes of both systems. It returns false for fewer than two pairs, or if a pass is missing.
func spreadOf(k rowKey, own, peer []*Result) (Spread, bool) {
	n := len(own)
	if n < 2 || n != len(peer) {
		return Spread{}, false
	}
	ratios := func(figure func(*Result) float64) Ratios {
		list := make([]float64, n)
		for i := range list {
			list[i] = ratio(figure(own[i]), figure(peer[i]))
		}
		slices.Sort(list)
		return Ratios{Median: (list[(n-1)/2] + list[n/2]) / 2, Lowest: list[0], Highest: list[n-1]}
	}
	return Spread{
		Workload: k.workload, InFlight: k.inFlight, Pairs: n,
		Ops: ratios(func(r *Result) float64 { return r.OpsPerSec }),
		CPU: ratios(func(r *Result) float64 { return r.ServerCPU }),
		P99: ratios(func(r *Result) float64 { return float64(r.Latency.P99) }),
	}, true
}

func (c *Comparison) printSpreads(out io.Writer) error {
	if len(c.Spreads) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	// Flush reports the errors of these writes.
	_, _ = fmt.Fprintf(w, "\nnodedb / %s, by pairs of passes: median (lowest to highest)\n", c.PeerName)
	_, _ = fmt.Fprintln(w, "workload\tin flight\tpairs\tops/s\tCPU\tp99\t")
	for _, s := range c.Spreads {
		_, _ = fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%s\t\n", s.Workload, s.InFlight, s.Pairs, s.Ops, s.CPU, s.P99)
	}
	return w.Flush()
}

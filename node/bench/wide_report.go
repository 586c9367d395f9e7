package bench

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
)

// WideReport is what Wide measured.
type WideReport struct {
	Seed   uint64     `json:"seed"`
	Nodes  int        `json:"nodes"`
	Rows   []WideRow  `json:"rows"` // the worst ratio of CPU time first
	Means  []WideMean `json:"geometric_means"`
	Warmed []Warming  `json:"warm_up,omitempty"`

	own, peer string // names of the systems
	results   map[wideKey][]*Result
}

type wideKey struct {
	system, name string
	via          *via
}

// WideRow is one case through one interface. Its figures are the means of all passes.
type WideRow struct {
	Case      string   `json:"case"`
	Interface string   `json:"interface"`
	Own       WideCost `json:"nodedb"`
	Against   string   `json:"against,omitempty"` // the name of the reference; absent if there is none
	Reference WideCost `json:"reference,omitzero"`
	CPURatio  float64  `json:"cpu_ratio,omitempty"`
	RateRatio float64  `json:"rate_ratio,omitempty"`
}

// WideCost is the servers' CPU time for a request, and the requests a second.
type WideCost struct {
	CPU  float64 `json:"server_cpu_us_per_op"`
	Rate float64 `json:"ops_per_second"`
}

// WideMean has the geometric means of an interface's ratios.
type WideMean struct {
	Interface string  `json:"interface"`
	Against   string  `json:"against"`
	Cases     int     `json:"cases"`
	CPURatio  float64 `json:"cpu_ratio"`
	RateRatio float64 `json:"rate_ratio"`
}

const againstSum = "CQL + empty handler"

// cost returns the mean of a measurement's passes, or zero if none succeeded.
func (r *WideReport) cost(system string, c *wideCase, v *via) (mean WideCost) {
	passes := r.results[wideKey{system, c.name, v}]
	for _, res := range passes {
		mean.CPU += res.ServerCPU / float64(len(passes))
		mean.Rate += res.OpsPerSec / float64(len(passes))
	}
	return mean
}

// reference returns what a measurement is compared with: the same on the peer, or else the same request in CQL.
func (r *WideReport) reference(c *wideCase, v *via) (against string, cost WideCost) {
	peer, cql, empty := r.cost(r.peer, c, v), r.cost(r.own, c, viaCQL), r.cost(r.own, c, viaEmpty)
	switch {
	case peer.Rate > 0:
		return r.peer, peer
	case v == viaCQL || cql.Rate == 0 || v.overHTTP && empty.Rate == 0:
		return "", WideCost{}
	case v.overHTTP:
		return againstSum, WideCost{cql.CPU + empty.CPU, 1 / (1/cql.Rate + 1/empty.Rate)}
	}
	return "CQL", cql
}

func (r *WideReport) summarize(cases []*wideCase) {
	for _, v := range vias {
		cpu, rates := map[string][]float64{}, map[string][]float64{}
		for _, c := range cases {
			row := WideRow{Case: c.name, Interface: v.name, Own: r.cost(r.own, c, v)}
			if row.Own.Rate == 0 {
				continue
			}
			row.Against, row.Reference = r.reference(c, v)
			row.CPURatio, row.RateRatio = ratio(row.Own.CPU, row.Reference.CPU), ratio(row.Own.Rate, row.Reference.Rate)
			r.Rows = append(r.Rows, row)
			cpu[row.Against], rates[row.Against] = append(cpu[row.Against], row.CPURatio), append(rates[row.Against], row.RateRatio)
		}
		for _, against := range r.references() {
			if n := len(cpu[against]); n > 0 && against != "" {
				r.Means = append(r.Means, WideMean{v.name, against, n, geometricMean(cpu[against]), geometricMean(rates[against])})
			}
		}
	}
	slices.SortStableFunc(r.Rows, func(a, b WideRow) int {
		return cmp.Or(cmp.Compare(b.CPURatio, a.CPURatio), cmp.Compare(b.Own.CPU, a.Own.CPU))
	})
}

// references lists the values of WideRow.Against, in the order of the output.
func (r *WideReport) references() []string {
	if r.peer == "" {
		return []string{againstSum, "CQL", ""}
	}
	return []string{r.peer, againstSum, "CQL", ""}
}

// geometricMean is 0 for no numbers.
func geometricMean(numbers []float64) float64 {
	if len(numbers) == 0 {
		return 0
	}
	sum := 0.0
	for _, n := range numbers {
		sum += math.Log(n)
	}
	return math.Exp(sum / float64(len(numbers)))
}

// Print writes a table for each reference, with the worst ratio first, and then the geometric means.
func (r *WideReport) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	line := func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) } // Flush reports the error
	line("seed %d, nodes %d, QUORUM; µs are the CPU time of all servers for a request", r.Seed, r.Nodes)
	for _, against := range r.references() {
		rows := slices.DeleteFunc(slices.Clone(r.Rows), func(row WideRow) bool { return row.Against != against })
		switch {
		case len(rows) == 0:
		case against == "":
			line("\nwithout a reference\ncase\tinterface\tµs\tops/s\t")
		default:
			line("\nnodedb / %s\ncase\tinterface\tµs\tops/s\treference µs\tops/s\tCPU ratio\trate ratio\t", against)
		}
		for _, row := range rows {
			text := fmt.Sprintf("%s\t%s\t%.1f\t%s\t", row.Case, row.Interface, row.Own.CPU, rate(row.Own.Rate))
			if against != "" {
				text += fmt.Sprintf("%.1f\t%s\t%.2f\t%.2f\t", row.Reference.CPU, rate(row.Reference.Rate), row.CPURatio, row.RateRatio)
			}
			line("%s", text)
		}
	}
	if len(r.Means) > 0 {
		line("\ngeometric means\ninterface\treference\tcases\tCPU ratio\trate ratio\t")
	}
	for _, m := range r.Means {
		line("%s\t%s\t%d\t%.2f\t%.2f\t", m.Interface, m.Against, m.Cases, m.CPURatio, m.RateRatio)
	}
	for _, warming := range r.Warmed {
		line("warm-up, %s: %s", warming.System, warming.String())
	}
	return w.Flush()
}

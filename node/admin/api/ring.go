package api

import (
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"
)

// shownFlows is how many moves from one node to another a terminal shows.
const shownFlows = 20

// PrintRing writes the ownership and location of each node, and the data that is being streamed.
func PrintRing(w io.Writer, p *RingPlan, detail Detail) {
	_, _ = fmt.Fprintf(w, "Cluster %s: %s\n", p.Cluster, p.summary())
	if len(p.Keyspaces) > 0 {
		_, _ = fmt.Fprintf(w, "Changing replication: %s\n", ListNames(p.Keyspaces))
	}
	if detail.Summarizes(len(p.Nodes)) {
		printPlanSummary(w, p)
	} else {
		printOwners(w, p)
	}
	for _, f := range p.Flows[:min(len(p.Flows), shownFlows)] {
		_, _ = fmt.Fprintf(w, "%s → %s  %s\n", f.From, f.To, humanize.IBytes(f.Bytes))
	}
	if more := len(p.Flows) - shownFlows; more > 0 {
		_, _ = fmt.Fprintf(w, "and %d smaller streams; --json lists them all\n", more)
	}
	for i := range p.Ordered {
		printSpans(w, &p.Ordered[i])
	}
}

func printOwners(w io.Writer, p *RingPlan) {
	most := 0.0
	for _, m := range p.Nodes {
		most = max(most, m.Before, m.After)
	}
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	header := table.Row{"datacenter", "rack", "address", "state", "tokens", "owns", ""}
	if moves := p.moves(); moves {
		header = append(header, "will own", "to stream")
	}
	t.AppendHeader(header)
	dc, rack := "", ""
	for _, m := range p.byPlace() {
		row := table.Row{m.DC, m.Rack, m.Address, m.State, m.Tokens, percent(m.Before), strings.Repeat("█", int(24*m.Before/max(most, 1e-9)+0.5))}
		if m.DC == dc {
			if row[0] = ""; m.Rack == rack {
				row[1] = ""
			}
		}
		dc, rack = m.DC, m.Rack
		if p.moves() {
			row = append(row, percent(m.After), humanize.IBytes(m.Bytes))
		}
		t.AppendRow(row)
	}
	t.Render()
}

func percent(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

// summary is the ring in a line.
func (p *RingPlan) summary() string {
	racks, dcs := map[[2]string]bool{}, map[string]bool{}
	for _, m := range p.Nodes {
		racks[[2]string{m.DC, m.Rack}], dcs[m.DC] = true, true
	}
	text := fmt.Sprintf("%s in %s of %s; highest ownership is %.2f times the fair share",
		english.Plural(len(p.Nodes), "node", ""), english.Plural(len(racks), "rack", ""), english.Plural(len(dcs), "datacenter", ""), p.Before)
	if p.moves() {
		return text + fmt.Sprintf(", %.2f afterwards; about %s to stream", p.After, humanize.IBytes(p.Bytes))
	}
	if p.spansMove() {
		return text + "; spans of ordered tables are moving"
	}
	return text + "; no data to stream"
}

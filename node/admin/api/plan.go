package api

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/vnodes"
)

// RingPlan describes the data that is being streamed, or would be if all waiting nodes joined.
type RingPlan struct {
	Waiting []string     `json:"waiting" nullable:"false" doc:"addresses of nodes that wait to join"`
	Moving  []string     `json:"moving" nullable:"false" doc:"addresses of nodes that are joining, leaving, being removed or changing their ownership"`
	Nodes   []PlanMember `json:"nodes" nullable:"false"`
	Bytes   uint64       `json:"bytes" doc:"bytes to stream, estimated from the data of the node that answers"`
	Before  float64      `json:"before" doc:"the largest ownership per weight, as a multiple of the mean"`
	After   float64      `json:"after"`
	Cluster string       `json:"cluster"`
	Flows   []Flow       `json:"flows" nullable:"false" doc:"streams from source to target, the largest first"`

	Keyspaces []string `json:"keyspaces,omitempty" doc:"keyspaces whose replication is being changed"`
	Unsized   []string `json:"unsized,omitempty" doc:"keyspaces that move but are not counted in bytes, because the node that answers is not a replica"`

	Ordered []OrderedTable `json:"ordered,omitempty" doc:"the spans of ordered tables"`
}

// Flow is the data that one node streams from another.
type Flow struct {
	From  string `json:"from" doc:"address"`
	To    string `json:"to" doc:"address"`
	Bytes uint64 `json:"bytes"`
}

// PlanMember is one node's part in a RingPlan.
type PlanMember struct {
	Address string  `json:"address"`
	Before  float64 `json:"before" doc:"the node's fraction of all replicas, 0 to 1"`
	After   float64 `json:"after"`
	Bytes   uint64  `json:"bytes" doc:"estimated bytes that the node streams"`
	DC      string  `json:"dc"`
	Rack    string  `json:"rack"`
	State   string  `json:"state" doc:"the node's state in the ring, or waiting if it joins when the plan is applied"`
	Tokens  int     `json:"tokens"`
}

// moves reports whether anything changes owners, or would.
func (p *RingPlan) moves() bool {
	return len(p.Flows)+len(p.Waiting)+len(p.Moving)+len(p.Keyspaces) > 0
}

// byPlace gives the nodes by datacenter, rack and address.
func (p *RingPlan) byPlace() []*PlanMember {
	list := make([]*PlanMember, len(p.Nodes))
	for i := range p.Nodes {
		list[i] = &p.Nodes[i]
	}
	slices.SortFunc(list, func(a, b *PlanMember) int {
		return cmp.Or(cmp.Compare(a.DC, b.DC), cmp.Compare(a.Rack, b.Rack), vnodes.CompareAddresses(a.Address, b.Address))
	})
	return list
}

// PrintPlan writes a plan as a table.
func PrintPlan(w io.Writer, p *RingPlan, detail Detail) {
	for _, list := range []struct {
		what string
		who  []string
	}{{"Waiting to join", p.Waiting}, {"Streaming now", p.Moving}, {"Changing replication", p.Keyspaces}} {
		if len(list.who) > 0 {
			_, _ = fmt.Fprintf(w, "%s: %s\n", list.what, ListNames(list.who))
		}
	}
	if !p.moves() {
		_, _ = fmt.Fprintln(w, "No data to stream.")
	}
	if detail.Summarizes(len(p.Nodes)) {
		printPlanSummary(w, p)
	} else {
		t := newTable(w, "address", "owns", "will own", "to stream")
		for _, m := range p.Nodes {
			t.AppendRow(table.Row{m.Address, percent(m.Before), percent(m.After), humanize.IBytes(m.Bytes)})
		}
		t.Render()
	}
	_, _ = fmt.Fprintf(w, "About %s to stream. The node with the most data for its tokens has %.2f times its "+
		"fair share now, and %.2f times afterwards.\n",
		humanize.IBytes(p.Bytes), p.Before, p.After)
	printUnsized(w, p.Unsized)
}

func printUnsized(w io.Writer, keyspaces []string) {
	if len(keyspaces) > 0 {
		_, _ = fmt.Fprintf(w, "The estimate excludes %s, for which the queried node is not a replica.\n",
			ListNames(keyspaces))
	}
}

package api

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/vnodes"
)

// This file has what commands print instead of a line for each node of a large cluster.

const (
	// ListedNodes is the size of the largest cluster whose nodes are all listed by default.
	ListedNodes = 20
	// NotableNodes is how many nodes a summary lists.
	NotableNodes = 10
)

// Detail says how a large cluster is printed.
type Detail bool

// A small cluster is printed with all nodes either way.
const (
	Summary  Detail = false
	AllNodes Detail = true
)

// Summarizes reports whether a cluster of so many nodes is printed as a summary.
func (d Detail) Summarizes(nodes int) bool { return d == Summary && nodes > ListedNodes }

func newTable(w io.Writer, header ...any) table.Writer {
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(header)
	return t
}

// urgency is above 0 for a node that needs attention. Faults that the counts of a rack do not show come first.
func urgency(n *RingNode) int {
	switch {
	case n.Diverged, n.DiskStalled, n.Unhealthy, n.CutOff, n.Unreported && n.State == "up":
		return 4
	case n.State == "down":
		return 3
	case n.State != "up":
		return 2
	case n.PendingHints > 0:
		return 1
	}
	return 0
}

// printStatusSummary writes the nodes that need attention and a line for each rack. It returns the nodes' layout.
func printStatusSummary(w io.Writer, s *Status, width int) nodeLayout {
	notable := slices.DeleteFunc(slices.Clone(s.Nodes), func(n RingNode) bool { return urgency(&n) == 0 })
	slices.SortFunc(notable, func(a, b RingNode) int {
		return cmp.Or(urgency(&b)-urgency(&a), vnodes.CompareAddresses(a.Address, b.Address))
	})
	listed := notable[:min(len(notable), NotableNodes)]
	layout := fitNodes(listed, width)
	if len(listed) > 0 {
		layout.print(w, width, fmt.Sprintf("Nodes that need attention: %d of %d", len(notable), len(s.Nodes)), listed)
	}
	if more := len(notable) - len(listed); more > 0 {
		printWrapped(w, width, fmt.Sprintf("and %d more", more))
	}
	_, datacenters := groupNodes(s.Nodes, func(n *RingNode) string { return n.DC })
	for _, dc := range slices.Sorted(maps.Keys(datacenters)) {
		rows := [][]string{{"RACK", "NODES", "UP", "DOWN", "JOINING", "LEAVING", "DATA", "LARGEST NODE", "HINTS"}}
		_, racks := groupNodes(datacenters[dc], func(n *RingNode) string { return n.Rack })
		for _, rack := range slices.Sorted(maps.Keys(racks)) {
			rows = append(rows, rackRow(rack, racks[rack]))
		}
		if len(racks) > 1 {
			rows = append(rows, rackRow("total", datacenters[dc]))
		}
		printWrapped(w, width, "\n"+datacenterHeading(s, dc)+"\n"+alignSizes(rows, width))
	}
	return layout
}

// groupNodes returns the keys in the order of their first nodes, and the nodes of each.
func groupNodes(nodes []RingNode, key func(*RingNode) string) (keys []string, groups map[string][]RingNode) {
	groups = map[string][]RingNode{}
	for i := range nodes {
		k := key(&nodes[i])
		if groups[k] == nil {
			keys = append(keys, k)
		}
		groups[k] = append(groups[k], nodes[i])
	}
	return keys, groups
}

func rackRow(name string, nodes []RingNode) []string {
	var data, largest uint64
	var hints int64
	states, mark := map[string]int{}, ""
	for i := range nodes {
		n := &nodes[i]
		states[n.State]++
		data, largest, hints = data+n.DataBytes, max(largest, n.DataBytes), hints+n.PendingHints
		if n.Unreported {
			mark = atLeast
		}
	}
	return []string{
		name, strconv.Itoa(len(nodes)), strconv.Itoa(states["up"]), strconv.Itoa(states["down"] + states["removing"]),
		strconv.Itoa(states["joining"]), strconv.Itoa(states["leaving"]),
		mark + humanize.IBytes(data), humanize.IBytes(largest), strconv.FormatInt(hints, 10),
	}
}

// printSummaryNotes is printNodeNotes for all nodes together.
func printSummaryNotes(w io.Writer, nodes []RingNode) {
	var targets, copied, ranges int
	var dropped int64
	for i := range nodes {
		n := &nodes[i]
		targets, copied, ranges, dropped = targets+min(n.Ranges, 1), copied+n.Copied, ranges+n.Ranges, dropped+n.LostHints
	}
	if targets > 0 {
		_, _ = fmt.Fprintf(w, "Streaming ranges to %s: %s %d of %d\n",
			english.Plural(targets, "node", ""), bar(copied, ranges), copied, ranges)
	}
	if dropped > 0 {
		_, _ = fmt.Fprintf(w, "%d hints were dropped. Automatic repair delivers those writes instead.\n", dropped)
	}
	_, _ = fmt.Fprintf(w, "nodedb status --all lists all %d nodes.\n", len(nodes))
}

// printPlanSummary writes the nodes that are not simply up, and the ownership of each rack.
func printPlanSummary(w io.Writer, p *RingPlan) {
	members := p.byPlace()
	notable := slices.DeleteFunc(slices.Clone(members), func(m *PlanMember) bool {
		return m.State == "up" && !slices.Contains(p.Moving, m.Address)
	})
	slices.SortStableFunc(notable, func(a, b *PlanMember) int {
		return cmp.Compare(math.Abs(b.After-b.Before), math.Abs(a.After-a.Before))
	})
	if len(notable) > 0 {
		t := newTable(w, "address", "rack", "state", "owns", "will own", "to stream")
		for _, m := range notable[:min(len(notable), NotableNodes)] {
			t.AppendRow(table.Row{m.Address, m.Rack, m.State, percent(m.Before), percent(m.After), humanize.IBytes(m.Bytes)})
		}
		if more := len(notable) - NotableNodes; more > 0 {
			t.SetCaption("and %d more", more)
		}
		t.Render()
	}
	t := newTable(w, "datacenter", "rack", "nodes", "owns", "each node", "will own", "to stream")
	for len(members) > 0 {
		sum, nodes, least, most := PlanMember{DC: members[0].DC, Rack: members[0].Rack}, 0, 1.0, 0.0
		for ; len(members) > 0 && members[0].DC == sum.DC && members[0].Rack == sum.Rack; members = members[1:] {
			m := members[0]
			sum.Before, sum.After, sum.Bytes = sum.Before+m.Before, sum.After+m.After, sum.Bytes+m.Bytes
			nodes, least, most = nodes+1, min(least, m.Before), max(most, m.Before)
		}
		each := fmt.Sprintf("%.2f to %.2f%%", 100*least, 100*most)
		t.AppendRow(table.Row{sum.DC, sum.Rack, nodes, percent(sum.Before), each, percent(sum.After), humanize.IBytes(sum.Bytes)})
	}
	t.SetCaption("--all lists all %d nodes.", len(p.Nodes))
	t.Render()
}

// largestSizeRows is sizeRows with only the nodes that hold the most. The totals cover all nodes.
func largestSizeRows(t purge.TableSpace, now time.Time) [][]string {
	t.Nodes = slices.Clone(t.Nodes)
	slices.SortStableFunc(t.Nodes, func(a, b purge.NodeSpace) int { return cmp.Compare(b.DiskBytes, a.DiskBytes) })
	rows := sizeRows(&t, now)
	return slices.Delete(rows, 1+NotableNodes, len(rows)-1)
}

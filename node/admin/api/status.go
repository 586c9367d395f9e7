// Package api holds the response types of the admin HTTP routes, and renders them as text and SVG. It knows no node, so
// the server and the commands share it. Start reading at PrintStatus.
package api

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/term"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
)

// Status is the cluster as one node sees it: what `nodedb status --json` and /v1/ring print.
type Status = ringstatus.Ring

// RingNode is one member in a Status.
type RingNode = ringstatus.RingNode

// OpenWarning is the format of the warning about nodes that require no login and can be reached from other machines.
const OpenWarning = "Authentication is off on %s: anyone who can connect can read and change all data. " +
	"Enable it with nodedb start --ca-key.\n"

// The columns that a status may take: never more, and on a narrow terminal no fewer. Only the table of nodes exceeds
// maxTextWidth.
const (
	maxStatusWidth = 110
	maxTextWidth   = 100
	minStatusWidth = 72
)

// StatusWidthOf returns the width for a status that is written to w: less than usual if w is a narrow terminal.
func StatusWidthOf(w io.Writer) int {
	if f, ok := w.(interface{ Fd() uintptr }); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return min(max(width, minStatusWidth), maxStatusWidth)
		}
	}
	return maxStatusWidth
}

// textWidthOf is StatusWidthOf for all but the table of nodes.
func textWidthOf(w io.Writer) int { return min(StatusWidthOf(w), maxTextWidth) }

// SortNodes puts nodes in the order of their addresses.
func SortNodes(nodes []RingNode) {
	slices.SortStableFunc(nodes, func(a, b RingNode) int { return vnodes.CompareAddresses(a.Address, b.Address) })
}

// PrintStatus writes a table of nodes for each datacenter, and notes on whatever needs attention.
func PrintStatus(w io.Writer, s *Status) { PrintStatusWithin(w, s, StatusWidthOf(w), Summary) }

// PrintStatusWithin is PrintStatus for a given number of columns and detail.
func PrintStatusWithin(w io.Writer, s *Status, width int, detail Detail) {
	sorted := *s // a node of the previous release has another order
	sorted.Nodes = slices.Clone(s.Nodes)
	s = &sorted
	SortNodes(s.Nodes)
	printWrapped(w, width, fmt.Sprintf("Cluster %s, metadata epoch %d", s.Cluster, s.Epoch))
	var notes strings.Builder
	if s.Tolerance != nil {
		fmt.Fprintln(&notes, s.Tolerance.Summary)
	}
	printNetwork(&notes, &s.Network)
	var layout nodeLayout
	if detail.Summarizes(len(s.Nodes)) {
		layout = printStatusSummary(w, s, width)
		printSummaryNotes(&notes, s.Nodes)
	} else {
		layout = fitNodes(s.Nodes, width)
		datacenters, nodes := groupNodes(s.Nodes, func(n *RingNode) string { return n.DC })
		for _, dc := range datacenters {
			if len(s.Nodes) > ListedNodes {
				slices.SortStableFunc(nodes[dc], func(a, b RingNode) int { return cmp.Compare(a.Rack, b.Rack) })
			}
			layout.print(w, width, datacenterHeading(s, dc), nodes[dc])
		}
		for i := range s.Nodes {
			printNodeNotes(&notes, &s.Nodes[i])
		}
	}
	printLosses(&notes, s.Losses)
	printClusterNotes(&notes, s.Nodes)
	printReleases(&notes, s.Nodes)
	if len(s.Unreplicated) > 0 {
		fmt.Fprintf(&notes, "Warning: keyspaces with a replication factor of 1: %s. Each of their rows is unavailable while "+
			"its node is down, and lost with its disk. Raise the factor with ALTER KEYSPACE or nodedb replication; "+
			"an automatic one rises with the nodes that own tokens in its datacenter.\n",
			ListNames(s.Unreplicated))
	}
	if s.UpgradeHeld {
		fmt.Fprintln(&notes, Upgrade{Held: true, ClusterVersion: s.ClusterVersion})
	}
	if layout.shortIDs {
		notes.WriteString("Host IDs are shortened; nodedb status --json has them in full.\n")
	}
	if notes.Len() > 0 {
		printWrapped(w, min(width, maxTextWidth), "\n"+notes.String())
	}
}

// printWrapped writes lines, and breaks those that are wider than width.
func printWrapped(w io.Writer, width int, lines string) {
	for line := range strings.Lines(lines) {
		if line = strings.TrimSuffix(line, "\n"); text.StringWidth(line) > width {
			line = text.WrapSoft(line, width)
		}
		for part := range strings.SplitSeq(line, "\n") {
			_, _ = fmt.Fprintln(w, strings.TrimRight(part, " "))
		}
	}
}

// nodeLayout is how the table of nodes is drawn.
type nodeLayout struct {
	shortIDs bool
	twoLines bool // address and rack are on a line of their own
	widths   []int
}

// fitNodes returns the most detailed layout that fits a width.
func fitNodes(nodes []RingNode, width int) (l nodeLayout) {
	for _, l = range []nodeLayout{{}, {shortIDs: true}, {twoLines: true}, {twoLines: true, shortIDs: true}} {
		for _, name := range l.header() {
			l.widths = append(l.widths, len(name))
		}
		for i := range nodes {
			for j, cell := range l.cells(&nodes[i]) {
				l.widths[j] = max(l.widths[j], text.StringWidth(cell))
			}
		}
		total := len(columnGap) * len(l.widths) // the last gap is the indent of twoLines
		for _, column := range l.widths {
			total += column
		}
		if total <= width || !l.twoLines && total-len(columnGap) <= width {
			break
		}
	}
	return l
}

const columnGap = "  "

// print writes a table of nodes under a heading.
func (l *nodeLayout) print(w io.Writer, width int, heading string, nodes []RingNode) {
	printWrapped(w, width, "\n"+heading+"\n"+l.line(l.header()))
	for i := range nodes {
		if l.twoLines {
			printWrapped(w, width, nodes[i].Address+", rack "+nodes[i].Rack)
		}
		printWrapped(w, width, l.line(l.cells(&nodes[i])))
	}
}

func (l *nodeLayout) header() []string {
	return l.visible("STATE", "ADDRESS", "RACK", "TOKENS", "DATA", "COMMIT LOG", "HINTS", "RELEASE", "HOST ID")
}

func (l *nodeLayout) cells(n *RingNode) []string {
	data, log := humanize.IBytes(n.DataBytes), humanize.IBytes(n.LogBytes)
	if n.Unreported {
		data, log = "?", "?"
	}
	id := n.HostID
	if l.shortIDs {
		id, _, _ = strings.Cut(id, "-")
	}
	return l.visible(n.State, n.Address, n.Rack, strconv.Itoa(n.Tokens), data, log, strconv.FormatInt(n.PendingHints, 10),
		cmp.Or(releaseNumber(n), "?"), id)
}

// releaseNumber returns a node's release without the commit that may follow it.
func releaseNumber(n *RingNode) string {
	number, _, _ := strings.Cut(n.Release, " ")
	return number
}

// printReleases counts the nodes of each release, if there are several. A summary has no other sign of them.
func printReleases(w io.Writer, nodes []RingNode) {
	releases, groups := groupNodes(nodes, releaseNumber)
	var counts []string
	for _, release := range releases {
		if release != "" {
			counts = append(counts, release+" on "+english.Plural(len(groups[release]), "node", ""))
		}
	}
	if len(counts) > 1 {
		_, _ = fmt.Fprintf(w, "Releases differ: %s.\n", strings.Join(counts, ", "))
	}
}

// visible returns the cells that are in the table.
func (l *nodeLayout) visible(state, address, rack string, rest ...string) []string {
	if l.twoLines {
		return append([]string{state}, rest...)
	}
	return append([]string{state, address, rack}, rest...)
}

// line aligns cells. The four before the release are numbers.
func (l *nodeLayout) line(cells []string) string {
	for i, cell := range cells {
		fill := strings.Repeat(" ", l.widths[i]-text.StringWidth(cell))
		if fromEnd := len(cells) - 1 - i; fromEnd >= 2 && fromEnd <= 5 {
			cells[i] = fill + cell
		} else {
			cells[i] = cell + fill
		}
	}
	if l.twoLines {
		return columnGap + strings.Join(cells, columnGap)
	}
	return strings.Join(cells, columnGap)
}

func printNodeNotes(w io.Writer, n *RingNode) {
	usual := func(endpoint, port string) bool {
		return endpoint == "" || endpoint == net.JoinHostPort(n.Address, port)
	}
	if !usual(n.PeerAddress, "7000") || !usual(n.CQLAddress, "9042") || !usual(n.HTTPAddress, "8181") {
		_, _ = fmt.Fprintf(w, "%s: peers %s, CQL %s, HTTP %s\n", n.Address, n.PeerAddress, n.CQLAddress, n.HTTPAddress)
	}
	if n.Ranges > 0 {
		_, _ = fmt.Fprintf(w, "%s is streaming ranges: %s %d of %d\n", n.Address, bar(n.Copied, n.Ranges), n.Copied, n.Ranges)
	}
	if n.LostHints > 0 {
		_, _ = fmt.Fprintf(w, "%s: %d hints were dropped. Automatic repair delivers those writes instead.\n",
			n.Address, n.LostHints)
	}
}

func printClusterNotes(w io.Writer, nodes []RingNode) {
	note := func(format string, applies func(*RingNode) bool) {
		var addresses []string
		for i := range nodes {
			if applies(&nodes[i]) {
				addresses = append(addresses, nodes[i].Address)
			}
		}
		if len(addresses) > 0 {
			_, _ = fmt.Fprintf(w, format, ListNames(addresses))
		}
	}
	note("SPLIT BRAIN: the metadata of %s has diverged from this node's, so no data is exchanged with them. "+
		SplitBrainAdvice+"\n", func(n *RingNode) bool { return n.Diverged })
	note("CUT OFF: too few nodes can be reached from %s, so clients are sent to other nodes.\n",
		func(n *RingNode) bool { return n.CutOff })
	note("UNHEALTHY: the disk of %s hangs or is very slow, so requests use other replicas where they can.\n",
		func(n *RingNode) bool { return n.Unhealthy })
	note("The disk of %s hangs or is very slow.\n", func(n *RingNode) bool { return n.DiskStalled && !n.Unhealthy })
	note("LOST DISK: a node with an empty data directory runs at the address of %s. nodedb doctor says how to replace it.\n",
		func(n *RingNode) bool { return n.Emptied })
	note("No response from %s: sizes are unknown (?), and hint counts may be too low.\n",
		func(n *RingNode) bool { return n.Unreported })
	note(OpenWarning, func(n *RingNode) bool { return n.Open })
}

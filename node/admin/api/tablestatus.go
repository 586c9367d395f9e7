package api

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/nodedb/nodedb/antientropy/purge"
)

// PrintTableStatus writes the size of each table on each node, and the state of its tombstone purging. Unlike
// PrintSpace, it fits the width of a status.
func PrintTableStatus(w io.Writer, s *Space, detail Detail) {
	var b strings.Builder
	width := textWidthOf(w)
	for i := range s.Tables {
		t := &s.Tables[i]
		rows, which := sizeRows(t, s.Now), ""
		if detail.Summarizes(len(t.Nodes)) {
			rows = largestSizeRows(*t, s.Now)
			which = fmt.Sprintf(", on the %d nodes that hold the most; --all lists all %d", NotableNodes, len(t.Nodes))
		}
		fmt.Fprintf(&b, "Table %s%s\n\n%s\n", s.FullNames.Of(t.Keyspace+"."+t.Table), which, alignSizes(rows, width))
		b.WriteString("DELETED is tombstones and expired rows. LIVE and DELETED are uncompressed sizes.\n")
		if len(t.Unreported) > 0 {
			fmt.Fprintf(&b, "No response from %s: the totals are partial.\n", ListNames(t.Unreported))
		}
		fmt.Fprintf(&b, "gc_grace_seconds: %d. Tombstones purged up to: %s.\n", t.Grace, ago(s.Now, t.Purged))
		if t.WaitsFor != "" {
			fmt.Fprintf(&b, "Purging of this table is waiting for %s\n", t.WaitsFor)
		}
	}
	for _, why := range s.HeldBy {
		fmt.Fprintf(&b, "Tombstone purging is waiting for %s\n", why)
	}
	printWrapped(w, width, b.String())
}

// sizeRows returns a header, a row for each node, and the totals. A total that lacks a node begins with "≥".
func sizeRows(t *purge.TableSpace, now time.Time) [][]string {
	rows := [][]string{{"NODE", "ON DISK", "FREE", "LIVE", "DELETED", "DELETED ROWS", "COUNTED"}}
	row := func(n *purge.NodeSpace, counted string) []string {
		return []string{
			n.Address, humanize.IBytes(n.DiskBytes), humanize.IBytes(n.FreeBytes), humanize.IBytes(uint64(n.LiveBytes)),
			humanize.IBytes(uint64(n.WaitingBytes)), strconv.FormatInt(n.WaitingRows, 10), counted,
		}
	}
	sum, counted := purge.NodeSpace{Address: "total"}, 0
	for i := range t.Nodes {
		n := &t.Nodes[i]
		sum.DiskBytes += n.DiskBytes
		sum.FreeBytes += n.FreeBytes
		if n.Counted == nil {
			rows = append(rows, append(row(n, "")[:3], "?", "?", "?", "not yet"))
			continue
		}
		counted++
		sum.LiveBytes += n.LiveBytes
		sum.WaitingBytes += n.WaitingBytes
		sum.WaitingRows += n.WaitingRows
		rows = append(rows, row(n, ago(now, n.Counted)))
	}
	all := len(t.Nodes) + len(t.Unreported)
	total := row(&sum, fmt.Sprintf("%d of %d nodes", counted, all))
	for column := 1; column < len(total)-1; column++ {
		switch byCount := column >= 3; {
		case byCount && counted == 0:
			total[column] = "?"
		case byCount && counted < all, len(t.Unreported) > 0:
			total[column] = "≥ " + total[column]
		}
	}
	return append(rows, total)
}

// alignSizes draws the rows of sizeRows. If they are too wide, each address gets a line of its own.
func alignSizes(rows [][]string, width int) string {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], text.StringWidth(cell))
		}
	}
	lines := make([]string, len(rows))
	for i, row := range rows {
		for j := 1; j < len(row); j++ {
			lines[i] += columnGap + text.AlignRight.Apply(row[j], widths[j])
		}
	}
	twoLines := slices.ContainsFunc(lines, func(line string) bool { return widths[0]+text.StringWidth(line) > width })
	var b strings.Builder
	for i, row := range rows {
		switch {
		case !twoLines:
			b.WriteString(text.Pad(row[0], widths[0], ' '))
		case i > 0:
			b.WriteString(row[0] + "\n")
		}
		b.WriteString(lines[i] + "\n")
	}
	return b.String()
}

package api

import (
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/antientropy/purge"
)

// Space is the disk usage of tables in the cluster, and how much of it is waiting to be purged.
type Space = purge.Space

// PrintSpace writes a line for each table and, if nodes is set, a line for each node of the table.
func PrintSpace(w io.Writer, s *Space, nodes bool) {
	out := table.NewWriter()
	out.SetOutputMirror(w)
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "on disk", "free", "live", "dead", "dead rows",
		"counted", "gc grace", "purged up to", "waiting for"})
	for _, t := range s.Tables {
		out.AppendRow(append(spaceRow(t.Keyspace+"."+t.Table, s.Now, t.Nodes...), time.Duration(t.Grace)*time.Second, ago(s.Now, t.Purged), t.WaitsFor))
		for i := 0; nodes && i < len(t.Nodes); i++ {
			out.AppendRow(spaceRow("  "+t.Nodes[i].Address, s.Now, t.Nodes[i]))
		}
	}
	out.Render()
	_, _ = fmt.Fprintln(w, "Sizes are totals over all replicas. Dead means tombstones and expired data. Live and "+
		"dead sizes are uncompressed.")
	for _, why := range s.HeldBy {
		_, _ = fmt.Fprintln(w, "Tombstone purging is waiting for", why)
	}
}

// spaceRow adds nodes up.
func spaceRow(name string, now time.Time, nodes ...purge.NodeSpace) table.Row {
	var sum purge.NodeSpace
	for _, n := range nodes {
		sum.DiskBytes += n.DiskBytes
		sum.FreeBytes += n.FreeBytes
		sum.LiveBytes += n.LiveBytes
		sum.WaitingBytes += n.WaitingBytes
		sum.WaitingRows += n.WaitingRows
		if n.Counted != nil && (sum.Counted == nil || n.Counted.Before(*sum.Counted)) {
			sum.Counted = n.Counted
		}
	}
	line := table.Row{name, FormatBytes(sum.DiskBytes), FormatBytes(sum.FreeBytes)}
	if sum.Counted == nil {
		return append(line, "", "", "", "not yet")
	}
	return append(line, FormatBytes(uint64(sum.LiveBytes)), FormatBytes(uint64(sum.WaitingBytes)), sum.WaitingRows, ago(now, sum.Counted))
}

package api

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Space is the disk usage of tables in the cluster, and how much of it is waiting to be purged.
type Space = purge.Space

// PrintSpace writes a line for each table and, if nodes is set, a line for each node of the table. Without all, internal
// tables share one line.
func PrintSpace(w io.Writer, s *Space, nodes, all bool) {
	var hidden int
	var hiddenBytes uint64
	out := table.NewWriter()
	out.SetOutputMirror(w)
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "on disk", "free", "live", "dead", "rows to purge",
		"counted", "gc grace", "purged up to", "waiting for"})
	for _, t := range s.Tables {
		if t.Internal && !all {
			hidden++
			for _, n := range t.Nodes {
				hiddenBytes += n.DiskBytes
			}
			continue
		}
		out.AppendRow(append(spaceRow(s.FullNames.Of(t.Keyspace+"."+t.Table), s.Now, len(t.Unreported), t.Nodes...),
			time.Duration(t.Grace)*time.Second, ago(s.Now, t.Purged), t.WaitsFor))
		for i := 0; nodes && i < len(t.Nodes); i++ {
			out.AppendRow(spaceRow("  "+t.Nodes[i].Address, s.Now, 0, t.Nodes[i]))
		}
		for i := 0; nodes && i < len(t.Unreported); i++ {
			out.AppendRow(table.Row{"  " + t.Unreported[i], "?", "?", "?", "?", "?", "no answer"})
		}
	}
	out.Render()
	if hidden > 0 {
		_, _ = fmt.Fprintf(w, "Not listed: %s with %s on disk, such as change logs and indexes; --all lists them.\n",
			english.Plural(hidden, "internal table", ""), humanize.IBytes(hiddenBytes))
	}
	_, _ = fmt.Fprintln(w, "Sizes are totals over all replicas. Dead means tombstones and expired data. Live and "+
		"dead sizes are uncompressed.")
	if slices.ContainsFunc(s.Tables, func(t purge.TableSpace) bool { return t.Partial && (all || !t.Internal) }) {
		_, _ = fmt.Fprintln(w, atLeast+"marks a partial sum: a node did not answer, or has not counted the table's rows yet.")
	}
	for _, why := range s.HeldBy {
		_, _ = fmt.Fprintln(w, "Tombstone purging is waiting for", why)
	}
}

// atLeast precedes a sum that lacks some nodes.
const atLeast = "≥ "

// spaceRow adds nodes up. It marks the sums that lack the unreported nodes, or nodes that have not counted yet.
func spaceRow(name string, now time.Time, unreported int, nodes ...purge.NodeSpace) table.Row {
	var sum purge.NodeSpace
	counted, all := 0, len(nodes)+unreported
	for _, n := range nodes {
		sum.DiskBytes += n.DiskBytes
		sum.FreeBytes += n.FreeBytes
		sum.LiveBytes += n.LiveBytes
		sum.WaitingBytes += n.WaitingBytes
		sum.WaitingRows += n.WaitingRows
		if n.Counted == nil {
			continue
		}
		counted++
		if sum.Counted == nil || n.Counted.Before(*sum.Counted) {
			sum.Counted = n.Counted
		}
	}
	mark := ""
	if unreported > 0 {
		mark = atLeast
	}
	line := table.Row{name, mark + humanize.IBytes(sum.DiskBytes), mark + humanize.IBytes(sum.FreeBytes)}
	if counted == 0 {
		return append(line, "", "", "", "not yet")
	}
	when := ago(now, sum.Counted)
	if counted < all {
		mark, when = atLeast, fmt.Sprintf("%d of %d nodes", counted, all)
	}
	return append(line, mark+humanize.IBytes(uint64(sum.LiveBytes)), mark+humanize.IBytes(uint64(sum.WaitingBytes)),
		mark+fmt.Sprint(sum.WaitingRows), when)
}

// Tablespaces lists the tablespaces of all nodes.
type Tablespaces struct {
	Tablespaces []Tablespace `json:"tablespaces"`
	Unheard     []string     `json:"unheard" doc:"nodes that did not answer"`

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// Tablespace is one directory of one node.
type Tablespace struct {
	Node         string   `json:"node"`
	Name         string   `json:"name" doc:"default is the data directory"`
	Directory    string   `json:"directory"`
	State        string   `json:"state" enum:"ok,moving,full,failing,missing" doc:"missing: tables name it, but the node lacks it"`
	Error        string   `json:"error,omitempty" doc:"why files cannot move to it"`
	Bytes        uint64   `json:"bytes" doc:"size of its SSTables, without snapshots"`
	WaitingBytes uint64   `json:"waiting_bytes" doc:"size of the SSTables that have yet to move to it"`
	FreeBytes    uint64   `json:"free_bytes"`
	Tables       []string `json:"tables" doc:"the tables that name it"`
}

package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"nodedb/antientropy/purge"
	"nodedb/query/httpapi"
)

// Tombstones is what waits to be purged in the cluster.
type Tombstones = purge.Tombstones

// Tombstones asks all members what they have counted.
func (n *Node) Tombstones(ctx context.Context) Tombstones { return n.purger.Load().Status(ctx) }

// tombstones answers /v1/tombstones.
func (n *Node) tombstones(w http.ResponseWriter, r *http.Request) {
	httpapi.Reply(w, n.Tombstones(r.Context()))
}

// PrintTombstones writes a line for each table, and with nodes one for each of its nodes.
func PrintTombstones(w io.Writer, s *Tombstones, nodes bool) {
	out := table.NewWriter()
	out.SetOutputMirror(w)
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "live", "dead", "in rows", "counted", "grace", "purged up to", "waits for"})
	counts := func(name string, of ...purge.NodeTombstones) table.Row {
		if len(of) == 0 {
			return table.Row{name, "", "", "", "not yet"}
		}
		sum := of[0]
		for _, n := range of[1:] {
			sum.LiveBytes, sum.WaitingBytes, sum.WaitingRows = sum.LiveBytes+n.LiveBytes, sum.WaitingBytes+n.WaitingBytes, sum.WaitingRows+n.WaitingRows
			if n.Counted.Before(sum.Counted) {
				sum.Counted = n.Counted
			}
		}
		return table.Row{name, bytesText(uint64(sum.LiveBytes)), bytesText(uint64(sum.WaitingBytes)), sum.WaitingRows, ago(s.Now, &sum.Counted)}
	}
	for _, t := range s.Tables {
		out.AppendRow(append(counts(t.Keyspace+"."+t.Table, t.Nodes...), time.Duration(t.Grace)*time.Second, ago(s.Now, t.Purged), t.WaitsFor))
		for i := 0; nodes && i < len(t.Nodes); i++ {
			out.AppendRow(counts("  "+t.Nodes[i].Address, t.Nodes[i]))
		}
	}
	out.Render()
	_, _ = fmt.Fprintln(w, "Dead is what was deleted or has expired. Sizes are of all replicas together, not compressed.")
	for _, why := range s.HeldBy {
		_, _ = fmt.Fprintln(w, "Purging waits for", why)
	}
}

// Package api holds the response types of the admin HTTP routes, and renders them as text and SVG. It knows no node, so
// the server and the commands share it. Start reading at PrintStatus.
package api

import (
	"fmt"
	"io"
	"net"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

// Status is the cluster as one node sees it: what `nodedb status --json` and /v1/ring print.
type Status = httpapi.Ring

// RingNode is one member in a Status.
type RingNode = httpapi.RingNode

// OpenWarning is the format of the warning about nodes that require no login and can be reached from other machines.
const OpenWarning = "Whoever reaches the ports of %s may read and change everything: no password is asked for. nodedb start --secure ends that.\n"

// printEndpoints says where the members are reached whose address alone doesn't tell.
func printEndpoints(w io.Writer, nodes []RingNode) {
	for _, n := range nodes {
		usual := func(endpoint, port string) bool {
			return endpoint == "" || endpoint == net.JoinHostPort(n.Address, port)
		}
		if !usual(n.PeerAddress, "7000") || !usual(n.CQLAddress, "9042") || !usual(n.HTTPAddress, "8181") {
			_, _ = fmt.Fprintf(w, "%s: peers %s, CQL %s, HTTP %s\n", n.Address, n.PeerAddress, n.CQLAddress, n.HTTPAddress)
		}
	}
}

// PrintStatus writes a status as a table.
func PrintStatus(w io.Writer, s *Status) {
	_, _ = fmt.Fprintf(w, "Cluster %s, metadata epoch %d\n", s.Cluster, s.Epoch)
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"state", "address", "dc", "rack", "tokens", "load", "hints for it", "lost", "host id"})
	for _, n := range s.Nodes {
		t.AppendRow(table.Row{n.State, n.Address, n.DC, n.Rack, n.Tokens, FormatBytes(n.LoadBytes), n.PendingHints, n.LostHints, n.HostID})
	}
	t.Render()
	printEndpoints(w, s.Nodes)
	for _, n := range s.Nodes {
		if n.Ranges > 0 {
			_, _ = fmt.Fprintf(w, "%s takes over ranges: %s %d of %d\n", n.Address, bar(n.Copied, n.Ranges), n.Copied, n.Ranges)
		}
	}
	printLosses(w, s.Losses)
	var open []string
	for _, n := range s.Nodes {
		if n.Open {
			open = append(open, n.Address)
		}
	}
	if len(open) > 0 {
		_, _ = fmt.Fprintf(w, OpenWarning, ListNames(open))
	}
}

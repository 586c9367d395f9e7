package api

import (
	"fmt"
	"io"
	"time"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
)

// datacenterHeading names a datacenter, with its status unless that is active.
func datacenterHeading(s *Status, name string) string {
	switch dc := DatacenterOf(s, name); {
	case dc.Paused:
		return fmt.Sprintf("Datacenter %s (unreachable, so adding it is paused)", name)
	case dc.AwaitsFailback:
		return fmt.Sprintf("Datacenter %s (%s, until nodedb failback)", name, dc.Status)
	case dc.Status != vnodes.Active.String():
		return fmt.Sprintf("Datacenter %s (%s)", name, dc.Status)
	}
	return "Datacenter " + name
}

// BlockedReturnWarning names the keyspaces that keep a datacenter on standby, and says what to do.
func BlockedReturnWarning(datacenter string, keyspaces []string) string {
	problem, fix := ringstatus.BlockedReturn(datacenter, keyspaces)
	return fmt.Sprintf("Datacenter %s %s. %s", datacenter, problem, fix)
}

// printNetwork writes a line for each direction between two datacenters, for each datacenter that can't return, and for
// the broken links.
func printNetwork(w io.Writer, n *ringstatus.Network) {
	for _, from := range n.Datacenters {
		for _, l := range from.Links {
			delay := "unknown"
			if l.RoundTripSeconds > 0 {
				delay = fmt.Sprintf("%.1f ms", 1000*l.RoundTripSeconds)
			}
			lag := time.Duration(l.LagSeconds * float64(time.Second)).Round(100 * time.Millisecond)
			_, _ = fmt.Fprintf(w, "From %s to %s: round trip %s, lag %v\n", from.Name, l.To, delay, lag)
		}
	}
	for _, dc := range n.Datacenters {
		if len(dc.BlockingKeyspaces) > 0 {
			_, _ = fmt.Fprintln(w, BlockedReturnWarning(dc.Name, dc.BlockingKeyspaces))
		}
	}
	var broken []string
	for _, l := range n.BrokenLinks {
		name := l.From + " to " + l.To
		if l.LargePacketsOnly {
			name += " (with large packets; check the MTU)"
		}
		broken = append(broken, name)
	}
	if len(broken) > 0 {
		_, _ = fmt.Fprintf(w, "Warning: these nodes are running, but cannot reach each other: %s.\n", ListNames(broken))
	}
}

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

// printNetwork writes a line for each direction between two datacenters, and one for the broken links.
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
	var broken []string
	for _, l := range n.BrokenLinks {
		broken = append(broken, l.From+" to "+l.To)
	}
	if len(broken) > 0 {
		_, _ = fmt.Fprintf(w, "Warning: links between nodes that are up are broken: %s.\n", ListNames(broken))
	}
}

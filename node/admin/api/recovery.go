package api

import (
	"fmt"
	"io"
	"strings"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

// Recovery describes the result of removing the unreachable nodes by force.
type Recovery struct {
	Survivors []string       `json:"survivors" nullable:"false" doc:"addresses of the nodes that answer"`
	Lost      []string       `json:"lost" nullable:"false" doc:"addresses of the nodes that do not answer; after the recovery they can never rejoin"`
	Keyspaces []LostKeyspace `json:"keyspaces" nullable:"false" doc:"keyspaces that have replicas on the lost nodes"`
	Done      bool           `json:"done" doc:"the recovery was carried out"`

	Datacenters     []string `json:"datacenters,omitempty" doc:"the datacenters that lose all their nodes"`
	Altered         []string `json:"altered_keyspaces,omitempty" doc:"keyspaces whose replication no longer names those datacenters"`
	Unavailable     []string `json:"unavailable_keyspaces,omitempty" doc:"keyspaces that can't be used until their replication is altered"`
	SuggestFailover bool     `json:"suggest_failover,omitempty" doc:"one of those datacenters is active, so a failover would keep it"`
}

// LostKeyspace is the part of a keyspace that is lost with the removed nodes.
type LostKeyspace = ringstatus.LostKeyspace

// PrintRecovery writes the nodes and data that a recovery loses, or has lost.
func PrintRecovery(w io.Writer, r *Recovery) {
	verb := "would continue with"
	if r.Done {
		verb = "continues with"
	}
	_, _ = fmt.Fprintf(w, "The cluster %s %s.\n"+
		"Permanently removed: %s. These host IDs can never rejoin.\n"+
		"Data, schema changes and topology changes that only these nodes had are lost.\n",
		verb, strings.Join(r.Survivors, ", "), strings.Join(r.Lost, ", "))
	for _, k := range r.Keyspaces {
		_, _ = fmt.Fprintf(w,
			"  keyspace %s: %.1f%% has no replica left; %.1f%% has fewer replicas and is streamed to other nodes\n",
			k.Name, 100*k.Gone, 100*k.Reduced)
		printLostSpans(w, k)
	}
	printUnmerged(w, r.Keyspaces)
	datacenters := strings.Join(r.Datacenters, ", ")
	if len(r.Altered) > 0 {
		_, _ = fmt.Fprintf(w, "The replication of these keyspaces no longer includes %s: %s.\n", datacenters, strings.Join(r.Altered, ", "))
	}
	if len(r.Unavailable) > 0 {
		_, _ = fmt.Fprintf(w, "These keyspaces were only in %s: %s. Give them replicas with ALTER KEYSPACE, "+
			"and restore them from a backup.\n", datacenters, strings.Join(r.Unavailable, ", "))
	}
	_, _ = fmt.Fprintln(w, "If the removed nodes are only cut off, stop them, and make sure that nobody recovers there: "+
		"the two sides could never be merged.")
	if r.SuggestFailover && !r.Done {
		_, _ = fmt.Fprintf(w, "If %s may come back, run nodedb failover instead: it removes no node, and says whether "+
			"acknowledged writes are safe. You can still run nodedb recover afterwards.\n", datacenters)
	}
}

// printLosses says what the removal of nodes loses.
func printLosses(w io.Writer, losses []LostKeyspace) {
	var reduced []string
	for _, k := range losses {
		if k.Gone > 0 {
			_, _ = fmt.Fprintf(w, "Data is lost: the removed nodes held the only replicas of %s of keyspace %s. Restore it from a backup.\n",
				FormatLostShare(k.Gone), k.Name)
		}
		printLostSpans(w, k)
		if k.Reduced > 0 {
			reduced = append(reduced, k.Name)
		}
	}
	if len(reduced) > 0 {
		_, _ = fmt.Fprintf(w, "Other replicas remain in %s. Writes that reached only the removed nodes are lost.\n", ListNames(reduced))
	}
	printUnmerged(w, losses)
}

func printUnmerged(w io.Writer, losses []LostKeyspace) {
	var names []string
	for _, k := range losses {
		if k.Unmerged {
			names = append(names, k.Name)
		}
	}
	if len(names) > 0 {
		_, _ = fmt.Fprintf(w, "NOT GUARANTEED: the failover that is under way relies on these nodes. Without them, writes "+
			"acknowledged at QUORUM or SERIAL may be missing in %s.\n", ListNames(names))
	}
}

func printLostSpans(w io.Writer, k LostKeyspace) {
	if k.Spans != "" {
		_, _ = fmt.Fprintf(w, "  Ordered tables of %s may lose much more than that. These have spans with no replica left: %s\n", k.Name, k.Spans)
	}
}

// FormatLostShare formats a positive fraction as a percentage that is never rounded to zero.
func FormatLostShare(share float64) string { return fmt.Sprintf("%.1f%%", max(100*share, 0.1)) }

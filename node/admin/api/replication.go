package api

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"
)

// ReplicationPlan lists keyspaces with their replication factors, and those that automatic replication gives them.
type ReplicationPlan struct {
	Keyspaces []KeyspaceReplication `json:"keyspaces" nullable:"false"`
	Bytes     uint64                `json:"bytes" doc:"bytes to stream, estimated from the data of the node that answers"`
	Unsized   []string              `json:"unsized,omitempty" doc:"keyspaces that move but are not counted in bytes"`
	Applied   bool                  `json:"applied" doc:"the planned changes have begun"`
}

// KeyspaceReplication is one keyspace of a ReplicationPlan.
type KeyspaceReplication struct {
	Name      string            `json:"name"`
	Automatic bool              `json:"automatic" doc:"its factors follow the number of nodes, before the plan"`
	Factors   map[string]string `json:"factors" doc:"replication_factor, or a factor for each datacenter"`
	Planned   map[string]string `json:"planned,omitempty" doc:"its factors once it is automatic; missing if it stays"`
}

// PrintReplication writes a plan as a table, and what to do next.
func PrintReplication(w io.Writer, p *ReplicationPlan) {
	t := newTable(w, "keyspace", "replication factor", "plan")
	changed, fixed := 0, 0
	for _, k := range p.Keyspaces {
		plan := "stays automatic"
		if len(k.Planned) > 0 {
			changed++
			plan = "becomes automatic: " + factorsText(k.Planned)
		} else if !k.Automatic {
			fixed++
			plan = "stays fixed"
		}
		t.AppendRow(table.Row{k.Name, factorsText(k.Factors), plan})
	}
	t.Render()
	switch what := english.Plural(changed, "keyspace", "") + ", with about " + humanize.IBytes(p.Bytes) + " to stream."; {
	case changed == 0:
		_, _ = fmt.Fprintln(w, "There is nothing to change.")
	case p.Applied:
		_, _ = fmt.Fprintln(w, "Changed", what, "nodedb status shows the progress.")
	default:
		_, _ = fmt.Fprintln(w, "Add --apply to change", what)
	}
	printUnsized(w, p.Unsized)
	if fixed > 0 {
		_, _ = fmt.Fprintln(w, "To make a fixed factor automatic, name its keyspace: nodedb replication KEYSPACE")
	}
}

func factorsText(factors map[string]string) string {
	var parts []string
	for _, dc := range slices.Sorted(maps.Keys(factors)) {
		parts = append(parts, strings.TrimSuffix(factors[dc]+" in "+dc, " in replication_factor"))
	}
	return strings.Join(parts, ", ")
}

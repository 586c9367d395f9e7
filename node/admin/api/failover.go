package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
)

// Failover is the plan of a failover.
type Failover struct {
	From       []FailoverDatacenter `json:"from" nullable:"false" doc:"the datacenters that go on standby"`
	Promoted   []string             `json:"promoted,omitempty" doc:"datacenters that become active although they have not caught up"`
	Keyspaces  []FailoverKeyspace   `json:"keyspaces" nullable:"false"`
	Metadata   FailoverMetadata     `json:"metadata"`
	Down       []string             `json:"down,omitempty" doc:"addresses of unreachable nodes in the datacenters that stay active"`
	Guaranteed bool                 `json:"guaranteed" doc:"nothing acknowledged at QUORUM or SERIAL can be lost; otherwise accept_data_loss is required"`
	Done       bool                 `json:"done" doc:"the failover was begun"`
}

// FailoverDatacenter is a datacenter that a failover withdraws.
type FailoverDatacenter struct {
	Name      string `json:"name"`
	Status    string `json:"status" enum:"active,withdrawing,standby,returning" doc:"before the failover"`
	Reachable bool   `json:"reachable" doc:"some of its nodes answer, so it stays on standby until a failback"`
}

// FailoverKeyspace is what a failover means for a keyspace.
type FailoverKeyspace struct {
	Name       string `json:"name"`
	Affected   bool   `json:"affected" doc:"it has replicas in the withdrawn datacenters"`
	Guaranteed bool   `json:"guaranteed" doc:"the remaining replicas have every write acknowledged at QUORUM or SERIAL"`
	NoReplica  bool   `json:"no_replica" doc:"some or all of its rows have no active replica, and still require the withdrawn datacenters"`
}

// FailoverMetadata is what a failover means for the schema and the ring.
type FailoverMetadata struct {
	Voters     int  `json:"voters"`
	Reachable  int  `json:"reachable_voters"`
	Recovery   bool `json:"recovery" doc:"there is no majority of voters, so the reachable nodes take over"`
	Guaranteed bool `json:"guaranteed" doc:"the reachable nodes know every change of the schema and the ring"`
}

// Failback is the result of a failback.
type Failback struct {
	Datacenters []string `json:"datacenters" nullable:"false" doc:"the datacenters that return as soon as they are reachable, unless a warning names them"`
	Warnings    []string `json:"warnings,omitempty" doc:"the keyspaces that keep a datacenter on standby, and what to do"`
}

// DatacenterStatus is the status of a datacenter.
type DatacenterStatus = ringstatus.Datacenter

// SplitBrainAdvice is the way out of diverged histories.
const SplitBrainAdvice = ringstatus.SplitBrainAdvice

// Names returns the names of the datacenters that the failover withdraws.
func (f *Failover) Names() (names []string) {
	for _, d := range f.From {
		names = append(names, d.Name)
	}
	return names
}

// PrintFailover writes the plan of a failover.
func PrintFailover(w io.Writer, f *Failover) {
	var b strings.Builder
	from := strings.Join(f.Names(), ", ")
	for _, d := range f.From {
		reach, until := "unreachable", "It returns by itself once it is reachable."
		if d.Reachable {
			reach = "reachable"
		}
		if d.Reachable || !f.Guaranteed {
			until = "It returns when you run nodedb failback."
		}
		if d.Status == "withdrawing" || d.Status == "standby" {
			fmt.Fprintf(&b, "Datacenter %s is %s, and its status is %s already.\n", d.Name, reach, d.Status)
			continue
		}
		fmt.Fprintf(&b, "Datacenter %s is %s, and goes on standby: it keeps its nodes and data, but no longer counts for "+
			"QUORUM and SERIAL. %s\n", d.Name, reach, until)
	}
	for _, name := range f.Promoted {
		fmt.Fprintf(&b, "Datacenter %s becomes active, although it has not caught up.\n", name)
	}
	printWrapped(w, textWidthOf(w), b.String()+"\n")
	b.Reset()
	for _, k := range f.Keyspaces {
		_, _ = fmt.Fprintf(w, "  keyspace %s: %s\n", k.Name, k.outcome(from))
	}
	_, _ = fmt.Fprintf(w, "  metadata: %s\n\n", f.Metadata.outcome())
	fmt.Fprintf(&b, "Writes that %s acknowledged at LOCAL_QUORUM, LOCAL_SERIAL, LOCAL_ONE or ONE, and has not passed on, "+
		"arrive only when it returns.\n", from)
	if len(f.Down) > 0 {
		fmt.Fprintf(&b, "Also unreachable: %s. QUORUM and SERIAL may fail for their rows, and the failover can't finish, "+
			"until these nodes are started, replaced or removed. Start them if you can: the guarantees above count on their "+
			"data, so replacing or removing them can lose writes acknowledged at QUORUM or SERIAL.\n", ListNames(f.Down))
	}
	if !f.Metadata.Guaranteed {
		fmt.Fprintf(&b, "If %s is only cut off, stop its nodes: otherwise both sides can grant the same advisory lock, "+
			"and neither holder gets an error until the sides meet again.\n", from)
	}
	if f.Metadata.Recovery {
		fmt.Fprintf(&b, "If %s is only cut off, make sure that nobody fails over there: the two sides could never be merged.\n", from)
	}
	printWrapped(w, textWidthOf(w), b.String())
}

func (k FailoverKeyspace) outcome(from string) string {
	const noReplica = "NO REPLICA LEFT for some or all rows; those are available only while %s is reachable"
	switch {
	case !k.Affected:
		return "not affected"
	case !k.Guaranteed && k.NoReplica:
		return "NOT GUARANTEED, and " + fmt.Sprintf(noReplica, from)
	case !k.Guaranteed:
		return "NOT GUARANTEED: QUORUM and SERIAL writes may be missing, and transactions torn"
	case k.NoReplica:
		return fmt.Sprintf(noReplica, from)
	}
	return "every write acknowledged at QUORUM or SERIAL is kept"
}

func (m FailoverMetadata) outcome() string {
	voters := fmt.Sprintf("%d of %d voters answer", m.Reachable, m.Voters)
	switch {
	case !m.Guaranteed:
		return "NOT GUARANTEED: " + voters + ", so changes of the schema or the ring may be missing. " +
			"If so, the other side can never return"
	case m.Recovery:
		return voters + "; the reachable nodes take over, and keep every change"
	}
	return voters + "; no recovery is required"
}

// DatacenterOf returns the status of a datacenter.
func DatacenterOf(s *Status, name string) DatacenterStatus {
	if i := slices.IndexFunc(s.Datacenters, func(d DatacenterStatus) bool { return d.Name == name }); i >= 0 {
		return s.Datacenters[i]
	}
	return DatacenterStatus{Name: name, Status: "active"}
}

// FollowDatacenters polls the status through ask until settled is true for each of the named datacenters, and prints a
// line for each change. s is then the newest status.
func FollowDatacenters(
	ctx context.Context, s *Status, names []string, w io.Writer, ask func(*Status) error, settled func(DatacenterStatus) bool,
) error {
	said, heard := map[string]string{}, time.Now()
	for {
		var now Status
		if err := ask(&now); err == nil {
			*s, heard = now, time.Now()
			if printProgress(w, s, names, said); !slices.ContainsFunc(names, func(dc string) bool { return !settled(DatacenterOf(s, dc)) }) {
				return nil
			}
		} else if time.Since(heard) > followPatience {
			return fmt.Errorf("lost contact with the node; the other nodes go on, see nodedb status: %w", err)
		}
		if clock.Sleep(ctx, followEvery) != nil {
			return errors.New("stopped waiting; the nodes go on in the background, see nodedb status")
		}
	}
}

func printProgress(w io.Writer, s *Status, names []string, said map[string]string) {
	ranges, merged := 0, 0
	for _, n := range s.Nodes {
		ranges, merged = ranges+n.Ranges, merged+n.Copied
	}
	for _, dc := range names {
		d := DatacenterOf(s, dc)
		line := dc + ": " + d.Status
		if ranges > 0 && (d.Status == "withdrawing" || d.Status == "returning") {
			line += fmt.Sprintf("; merging ranges: %s %d of %d", bar(merged, ranges), merged, ranges)
		}
		if len(d.BlockingKeyspaces) > 0 {
			line += "\n" + BlockedReturnWarning(dc, d.BlockingKeyspaces)
		}
		if line != said[dc] {
			said[dc] = line
			_, _ = fmt.Fprintln(w, line)
		}
	}
}

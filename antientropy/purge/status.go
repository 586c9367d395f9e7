package purge

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Space is what tables take in the cluster, and what of it waits to be purged.
type Space struct {
	Now    time.Time    `json:"now"`
	HeldBy []string     `json:"held_by" doc:"what delays purging of the ranges that it affects, such as nodes that are down or range streaming"`
	Tables []TableSpace `json:"tables"`

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// TableSpace is one table's.
type TableSpace struct {
	Keyspace string      `json:"keyspace"`
	Table    string      `json:"table"`
	Grace    int64       `json:"grace_seconds"`
	Purged   *time.Time  `json:"purged" doc:"data deleted or expired before this time is purged in all ranges; null if some range has purged nothing yet"`
	Closed   *time.Time  `json:"closed" doc:"the highest purge horizon: a write with a timestamp up to it may reopen the table; null if there is none"`
	WaitsFor string      `json:"waits_for" doc:"what delays purging of this table; empty if nothing does"`
	Nodes    []NodeSpace `json:"nodes" doc:"the nodes that answered"`
	Internal bool        `json:"internal,omitempty" doc:"nodedb keeps the table for itself, such as a change log or an index"`

	Ranges []RangesSpace `json:"ranges,omitempty" doc:"the token ranges, grouped by what they wait for; absent if all wait for the same"`

	Unreported []string `json:"unreported,omitempty" doc:"nodes that did not answer, and are missing from every sum over nodes"`
	Partial    bool     `json:"partial,omitempty" doc:"a node did not answer or has not counted its rows yet, so sums of live and waiting data are too low"`
}

// RangesSpace describes the token ranges of a table that wait for the same thing.
type RangesSpace struct {
	Share    float64    `json:"share" doc:"their part of all tokens, from 0 to 1"`
	Purged   *time.Time `json:"purged" doc:"data deleted or expired before this time is purged in all of them"`
	WaitsFor string     `json:"waits_for"`
}

// NodeSpace is what one node has counted of a table.
type NodeSpace struct {
	Address      string     `json:"address"`
	DiskBytes    uint64     `json:"disk_bytes" doc:"size of the SSTables, plus the uncompressed writes that are not flushed yet"`
	FreeBytes    uint64     `json:"free_bytes" doc:"free space on the node's disk"`
	Counted      *time.Time `json:"counted" doc:"when the live and waiting figures were counted; null if not yet"`
	LiveBytes    int64      `json:"live_bytes" doc:"uncompressed size"`
	WaitingRows  int64      `json:"waiting_rows" doc:"rows and partitions with something deleted or expired"`
	WaitingBytes int64      `json:"waiting_bytes" doc:"uncompressed size"`
	Entries      int64      `json:"-"` // storeapi.Census.Rows, for estimates of rows
}

// Status asks all members.
func (p *Purger) Status(ctx context.Context) Space {
	st := p.Log.State()
	reports, _ := p.ask(ctx, st, question{Sizes: true}) // each has its own error
	s := Space{Now: time.UnixMicro(p.Now()).UTC(), HeldBy: []string{}, Tables: []TableSpace{}}
	for i := range reports {
		if err := reports[i].err; err != nil {
			s.HeldBy = append(s.HeldBy, st.Members[i].Address+": "+err.Error())
		}
	}
	if st.Moving() {
		s.HeldBy = append(s.HeldBy, waitStreaming)
	}
	surveyed := newSurvey(st, reports)
	for _, t := range tablesOf(st) {
		s.Tables = append(s.Tables, p.tableStatus(surveyed, t))
		s.FullNames.Add(st.Catalog, t.Keyspace+"."+t.Name)
	}
	return s
}

func (p *Purger) tableStatus(surveyed *purgeSurvey, t *schema.Table) TableSpace {
	st, reports := surveyed.st, surveyed.reports
	h := st.Horizons.Of(t.Storage)
	s := TableSpace{Keyspace: t.Keyspace, Table: t.Name, Grace: p.grace(t) / time.Second.Microseconds(), Purged: dateOf(Of(st, t).Horizon), Closed: dateOf(h.Closed), Nodes: []NodeSpace{}}
	waiting, problem := int64(0), ""
	for i := range reports {
		r, address := reports[i].byTable[t.Storage], st.Members[i].Address
		if c := &r.Census; reports[i].Life != 0 {
			s.Nodes = append(s.Nodes, NodeSpace{
				Address: address, DiskBytes: r.Disk + reports[i].Unflushed[t.Storage],
				FreeBytes: reports[i].Free, Counted: dateOf(cmp.Or(r.Counted, row.NoDeletion)),
				LiveBytes: c.Bytes - c.DeadBytes, WaitingRows: c.Waiting, WaitingBytes: c.DeadBytes, Entries: c.Rows,
			})
			waiting += c.Waiting
			s.Partial = s.Partial || r.Counted == 0
		} else {
			s.Unreported, s.Partial = append(s.Unreported, address), true
		}
		if r.Problem != "" {
			problem = address + ": " + r.Problem
		}
	}
	s.Internal = st.Catalog.IsInternal(t)
	slices.SortFunc(s.Nodes, func(a, b NodeSpace) int { return vnodes.CompareAddresses(a.Address, b.Address) })
	slices.SortFunc(s.Unreported, vnodes.CompareAddresses)
	steps := p.plan(surveyed, t)
	inRound := slices.ContainsFunc(steps, func(span row.Span[step]) bool { return span.Value.from.InRound() })
	if inRound || waiting > 0 || problem != "" {
		s.WaitsFor, s.Ranges = describeWaits(steps, surveyed.holds(t), problem)
	}
	return s
}

// describeWaits groups a table's spans by what they wait for. problem is what keeps a member from doing its part.
func describeWaits(steps row.Spans[step], holds row.Spans[hold], problem string) (text string, groups []RangesSpace) {
	shares, purged := map[string]float64{}, map[string]int64{}
	explained := row.Combine(steps, holds, func(next step, held hold) step {
		why := cmp.Or(problem, next.waitsFor, waitRound)
		if next.from.InRound() {
			why = cmp.Or(next.waitsFor, problem, "a repair of its replicas")
		} else if next.waitsFor == waitBackdated {
			why = waitBackdated
		}
		next.waitsFor = cmp.Or(held.replica, held.reason, why)
		return next
	})
	for r, next := range row.EachSpan(explained) {
		why := next.waitsFor
		if lowest, seen := purged[why]; !seen || next.from.Agreed < lowest {
			purged[why] = next.from.Agreed
		}
		shares[why] += r.Share()
	}
	reasons := slices.Sorted(maps.Keys(shares))
	if len(reasons) == 1 {
		return reasons[0], nil
	}
	for i, why := range reasons {
		groups = append(groups, RangesSpace{shares[why], dateOf(purged[why]), why})
		percent := fmt.Sprintf("%.0f%%", min(99, 100*shares[why]))
		if shares[why] < 0.01 {
			percent = "under 1%"
		}
		reasons[i] = fmt.Sprintf("%s (%s of ranges)", why, percent)
	}
	return strings.Join(reasons, "; "), groups
}

// dateOf shows a timestamp before the year 1 as the start of that year: JSON has no earlier dates.
func dateOf(timestamp int64) *time.Time {
	if timestamp == row.NoDeletion {
		return nil
	}
	return new(time.UnixMicro(max(timestamp, time.Time{}.UnixMicro())).UTC())
}

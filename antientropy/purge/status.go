package purge

import (
	"cmp"
	"context"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Space is what tables take in the cluster, and what of it waits to be purged.
type Space struct {
	Now    time.Time    `json:"now"`
	HeldBy []string     `json:"held_by" doc:"what delays purging of all tables, such as nodes that are down or range streaming"`
	Tables []TableSpace `json:"tables"`
}

// TableSpace is one table's.
type TableSpace struct {
	Keyspace string      `json:"keyspace"`
	Table    string      `json:"table"`
	Grace    int64       `json:"grace_seconds"`
	Purged   *time.Time  `json:"purged" doc:"data deleted or expired before this time is purged; null if nothing is purged yet"`
	Closed   *time.Time  `json:"closed" doc:"the purge horizon: a write with a timestamp up to it reopens the table; null if there is none"`
	WaitsFor string      `json:"waits_for" doc:"what delays purging of this table; empty if nothing does"`
	Nodes    []NodeSpace `json:"nodes" doc:"the nodes that answered"`

	Unreported []string `json:"unreported,omitempty" doc:"nodes that did not answer, and are missing from every sum over nodes"`
	Partial    bool     `json:"partial,omitempty" doc:"a node did not answer or has not counted its rows yet, so sums of live and waiting data are too low"`
}

// NodeSpace is what one node has counted of a table.
type NodeSpace struct {
	Address      string     `json:"address"`
	DiskBytes    uint64     `json:"disk_bytes" doc:"size of the SSTables, without writes that are not flushed yet"`
	FreeBytes    uint64     `json:"free_bytes" doc:"free space on the node's disk"`
	Counted      *time.Time `json:"counted" doc:"when the live and waiting figures were counted; null if not yet"`
	LiveBytes    int64      `json:"live_bytes" doc:"uncompressed size"`
	WaitingRows  int64      `json:"waiting_rows" doc:"rows and partitions with something deleted or expired"`
	WaitingBytes int64      `json:"waiting_bytes" doc:"uncompressed size"`
}

// Status asks all members.
func (p *Purger) Status(ctx context.Context) Space {
	st := p.Log.State()
	reports, _ := p.ask(ctx, st, question{Sizes: true}) // each has its own error
	s := Space{Now: time.UnixMicro(p.Now()).UTC(), HeldBy: []string{}, Tables: []TableSpace{}}
	held := ""
	for i := range reports {
		if err := reports[i].err; err != nil {
			held, s.HeldBy = st.Members[i].Address, append(s.HeldBy, st.Members[i].Address+": "+err.Error())
		}
	}
	if st.Moving() {
		held, s.HeldBy = "range streaming", append(s.HeldBy, "range streaming")
	}
	for _, t := range tablesOf(st) {
		s.Tables = append(s.Tables, p.tableStatus(st, t, reports, held))
	}
	return s
}

func (p *Purger) tableStatus(st *metalog.State, t *schema.Table, reports []report, held string) TableSpace {
	h := st.Horizons.Of(t.Storage)
	s := TableSpace{Keyspace: t.Keyspace, Table: t.Name, Grace: p.grace(t) / time.Second.Microseconds(), Purged: dateOf(h.Agreed), Closed: dateOf(h.Closed), Nodes: []NodeSpace{}}
	waiting, problem := int64(0), ""
	for i := range reports {
		r, address := reports[i].byTable[t.Storage], st.Members[i].Address
		if c := &r.Census; reports[i].Life != 0 {
			s.Nodes = append(s.Nodes, NodeSpace{address, r.Disk, reports[i].Free, dateOf(cmp.Or(r.Counted, row.NoDeletion)), c.Bytes - c.DeadBytes, c.Waiting, c.DeadBytes})
			waiting += c.Waiting
			s.Partial = s.Partial || r.Counted == 0
		} else {
			s.Unreported, s.Partial = append(s.Unreported, address), true
		}
		if r.Problem != "" {
			problem = address + ": " + r.Problem
		}
	}
	switch _, why := p.next(t, h, reports); {
	case h.Agreed < h.Closed:
		s.WaitsFor = cmp.Or(held, problem, "a repair of its replicas")
	case waiting > 0 || problem != "":
		s.WaitsFor = cmp.Or(held, problem, why, "the next round")
	}
	return s
}

// dateOf shows a timestamp before the year 1 as the start of that year: JSON has no earlier dates.
func dateOf(timestamp int64) *time.Time {
	if timestamp == row.NoDeletion {
		return nil
	}
	return new(time.UnixMicro(max(timestamp, time.Time{}.UnixMicro())).UTC())
}

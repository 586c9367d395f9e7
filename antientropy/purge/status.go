package purge

import (
	"cmp"
	"context"
	"time"

	"nodedb/gossip/metalog"
	"nodedb/vnodes/row"
	"nodedb/vnodes/schema"
)

// Tombstones is what waits to be purged in the cluster.
type Tombstones struct {
	Now    time.Time         `json:"now"`
	HeldBy []string          `json:"held_by" doc:"what holds all tables up: nodes that are down, ranges that move"`
	Tables []TableTombstones `json:"tables"`
}

// TableTombstones is one table's.
type TableTombstones struct {
	Keyspace string           `json:"keyspace"`
	Table    string           `json:"table"`
	Grace    int64            `json:"grace_seconds"`
	Purged   *time.Time       `json:"purged" doc:"what was deleted or had expired by then is purged; null: nothing is"`
	Closed   *time.Time       `json:"closed" doc:"writes with a timestamp up to this are refused; null: none are"`
	WaitsFor string           `json:"waits_for" doc:"empty: nothing waits"`
	Nodes    []NodeTombstones `json:"nodes" doc:"those that have counted it"`
}

// NodeTombstones is what one node has counted of a table.
type NodeTombstones struct {
	Address      string    `json:"address"`
	Counted      time.Time `json:"counted"`
	LiveBytes    int64     `json:"live_bytes" doc:"not compressed"`
	WaitingRows  int64     `json:"waiting_rows" doc:"rows and partitions with something deleted or expired"`
	WaitingBytes int64     `json:"waiting_bytes" doc:"not compressed"`
}

// Status asks all members.
func (p *Purger) Status(ctx context.Context) Tombstones {
	st := p.Log.State()
	reports, _ := p.ask(ctx, st, question{}) // each has its own error
	s := Tombstones{Now: time.UnixMicro(p.Now()).UTC(), HeldBy: []string{}, Tables: []TableTombstones{}}
	held := ""
	for i := range reports {
		if err := reports[i].err; err != nil {
			held, s.HeldBy = st.Members[i].Address, append(s.HeldBy, st.Members[i].Address+": "+err.Error())
		}
	}
	if st.Moving() {
		held, s.HeldBy = "ranges that move", append(s.HeldBy, "ranges that move")
	}
	for _, t := range tablesOf(st) {
		s.Tables = append(s.Tables, p.tableStatus(st, t, reports, held))
	}
	return s
}

func (p *Purger) tableStatus(st *metalog.State, t *schema.Table, reports []report, held string) TableTombstones {
	h := st.Horizons.Of(t.Storage)
	s := TableTombstones{Keyspace: t.Keyspace, Table: t.Name, Grace: p.grace(t) / time.Second.Microseconds(), Purged: dateOf(h.Agreed), Closed: dateOf(h.Closed), Nodes: []NodeTombstones{}}
	waiting, problem := int64(0), ""
	for i := range reports {
		r, address := reports[i].byTable[t.Storage], st.Members[i].Address
		if c := &r.Census; r.Counted != 0 {
			s.Nodes = append(s.Nodes, NodeTombstones{address, *dateOf(r.Counted), c.Bytes - c.DeadBytes, c.Waiting, c.DeadBytes})
			waiting += c.Waiting
		}
		if r.Problem != "" {
			problem = address + ": " + r.Problem
		}
	}
	switch _, why := p.next(t, h, reports); {
	case h.Agreed < h.Closed:
		s.WaitsFor = cmp.Or(held, problem, "the comparison of its replicas")
	case waiting > 0 || problem != "":
		s.WaitsFor = cmp.Or(held, problem, why, "the next round")
	}
	return s
}

func dateOf(timestamp int64) *time.Time {
	if timestamp == row.NoDeletion {
		return nil
	}
	return new(time.UnixMicro(timestamp).UTC())
}

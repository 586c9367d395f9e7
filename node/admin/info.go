package node

import (
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrDrained says that an operator has asked this node to stop.
var ErrDrained = errors.New("this node was asked to drain and stop")

// Info is a node, and the members as it knows them.
type Info struct {
	Cluster        string       `json:"cluster"`
	HostID         string       `json:"host_id"`
	Release        string       `json:"release"`
	Compatible     string       `json:"compatible" doc:"the release of Cassandra that drivers are told"`
	Started        time.Time    `json:"started"`
	Uptime         int64        `json:"uptime_seconds"`
	Heap           uint64       `json:"heap_bytes"`
	Memory         int64        `json:"memory_bytes" doc:"that it may use"`
	Compactions    int64        `json:"compactions" doc:"that run"`
	CompactionDebt uint64       `json:"compaction_debt_bytes"`
	Members        []MemberInfo `json:"members"`
}

// MemberInfo is a member with its place on the ring.
type MemberInfo struct {
	RingNode
	Positions []string `json:"positions" doc:"its tokens"`
	Owns      float64  `json:"owns" doc:"the share of the ring of which it has a copy"`
	Schema    string   `json:"schema_version" doc:"empty: it didn't tell"`
}

func (n *Node) info(r *http.Request) (Info, error) {
	st, replication := n.log.State(), vnodes.Replication{Factor: 1}
	if name := r.URL.Query().Get("keyspace"); name != "" {
		ks, ok := st.Catalog.Keyspace(name)
		if !ok {
			return Info{}, wire.Errorf(wire.CodeInvalid, "there is no keyspace %s", name)
		}
		replication = ks.Replication
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	info := Info{Cluster: st.Name, HostID: n.cluster.self.String(), Release: n.Release, Compatible: cassandraRelease, Started: n.started.UTC(),
		Uptime: int64(time.Since(n.started).Seconds()), Heap: memory.HeapAlloc, Memory: storage.MemoryBytes()}
	info.Compactions, info.CompactionDebt = n.engine.Backlog()
	for _, seen := range n.examine() {
		one := MemberInfo{RingNode: seen.RingNode}
		id, _ := vnodes.ParseHostID(seen.HostID)
		if m, ok := st.Member(id); ok {
			for _, token := range m.Tokens {
				one.Positions = append(one.Positions, fmt.Sprint(int64(token)))
			}
		}
		for _, owned := range st.Ring.Place(replication).Owned(id) {
			one.Owns += width(owned)
		}
		if seen.Vitals != nil {
			one.Schema = uuid.UUID(seen.Vitals.Schema).String()
		}
		info.Members = append(info.Members, one)
	}
	return info, nil
}

// TableStats is what one node holds of tables.
type TableStats struct {
	Tables []TableStat `json:"tables"`
}

// TableStat is estimated from samples.
type TableStat struct {
	Keyspace   string `json:"keyspace"`
	Table      string `json:"table"`
	Bytes      uint64 `json:"bytes" doc:"in sorted files"`
	Partitions int64  `json:"partitions"`
	MeanBytes  int64  `json:"mean_partition_bytes"`
}

func (n *Node) tableStats(r *http.Request) (all TableStats, err error) {
	view := n.cluster.View()
	tables, err := TablesNamed(view.Catalog, r.URL.Query()["table"])
	for _, t := range tables {
		s, total := TableStat{Keyspace: t.Keyspace, Table: t.Name}, int64(0)
		place, _, _ := view.PlacementOf(t)
		for _, owned := range place.Owned(n.cluster.self) {
			partitions, mean, err := n.cluster.Estimate(t.Storage, owned)
			if err = errors.Join(err, r.Context().Err()); err != nil {
				return all, err
			}
			s.Partitions, total = s.Partitions+partitions, total+partitions*mean
		}
		if s.Bytes, err = n.engine.Size(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}); err != nil {
			return all, err
		}
		s.MeanBytes = total / max(s.Partitions, 1)
		all.Tables = append(all.Tables, s)
	}
	return all, err
}

// Endpoints are the replicas of a partition.
type Endpoints struct {
	Token     string   `json:"token"`
	Addresses []string `json:"addresses"`
}

func (n *Node) endpoints(r *http.Request) (e Endpoints, err error) {
	view := n.cluster.View()
	t, ok := view.Catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return e, fmt.Errorf("%s.%s: %w", r.PathValue("keyspace"), r.PathValue("table"), ErrNoTable)
	}
	texts := strings.SplitN(r.URL.Query().Get("key"), ":", len(t.PartitionKey))
	if len(texts) != len(t.PartitionKey) {
		return e, wire.Errorf(wire.CodeInvalid, "the key has %d columns: put colons between them", len(t.PartitionKey))
	}
	values := make([][]byte, len(texts))
	for i, c := range t.PartitionKey {
		if values[i], err = c.Type.ParseText(texts[i]); err != nil {
			return e, wire.Errorf(wire.CodeInvalid, "%s: %v", c.Name, err)
		}
	}
	key, err := t.PartitionKeyOf(values)
	if err != nil {
		return e, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	token := vnodes.PartitionToken(key)
	e.Token = fmt.Sprint(int64(token))
	place, _, _ := view.PlacementOf(t)
	for _, m := range place.Replicas(token).Old {
		e.Addresses = append(e.Addresses, m.Address)
	}
	return e, nil
}

func (n *Node) flush(r *http.Request) (httpapi.Health, error) {
	if _, err := TablesNamed(n.cluster.Catalog(), r.URL.Query()["table"]); err != nil {
		return wellDone, err
	}
	return wellDone, n.engine.Flush(r.Context())
}

func (n *Node) compact(r *http.Request) (httpapi.Health, error) {
	tables, err := TablesNamed(n.cluster.Catalog(), r.URL.Query()["table"])
	for i := 0; i < len(tables) && err == nil; i++ {
		err = n.engine.CompactTable(r.Context(), tables[i].Storage)
	}
	return wellDone, err
}

// drain is answered: the doors finish what is in flight.
func (n *Node) drain(r *http.Request) (httpapi.Health, error) {
	err := n.engine.Flush(r.Context())
	if err == nil {
		n.fatal(ErrDrained)
	}
	return wellDone, err
}

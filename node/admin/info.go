package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"time"
	"uuid"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

func (a *API) info(r *http.Request) (api.Info, error) {
	st, replication := a.Log.State(), vnodes.Replication{Factor: 1}
	if name := r.URL.Query().Get("keyspace"); name != "" {
		ks, ok := st.Catalog.Keyspace(name)
		if !ok {
			return api.Info{}, wire.Errorf(wire.CodeInvalid, "keyspace %s does not exist", name)
		}
		replication = ks.Replication
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	info := api.Info{Cluster: st.Name, HostID: a.Self.String(), Release: a.Release, Compatible: a.Compatible, Started: a.Started.UTC(),
		Uptime: int64(time.Since(a.Started).Seconds()), Heap: memory.HeapAlloc, Memory: hardware.Local().Memory}
	info.Compactions, info.CompactionDebt = a.Store.Backlog()
	info.Moving = st.Catalog.Moving()
	info.Reads, info.Writes = a.latencies()
	if httpapi.IsOn(r, "ranges") {
		info.Ranges = tokenRanges(st.Ring.Place(replication))
	}
	status := a.status(httpapi.IsOn(r, "local"))
	info.Network, info.Tolerance = status.Network, status.Tolerance
	for _, seen := range a.examine(status) {
		one := api.MemberInfo{RingNode: seen.RingNode}
		id, _ := vnodes.ParseHostID(seen.HostID)
		if m, ok := st.Member(id); ok {
			for _, token := range m.Tokens {
				one.Positions = append(one.Positions, fmt.Sprint(int64(token)))
			}
		}
		for _, owned := range st.Ring.Place(replication).Owned(id) {
			one.Owns += owned.Share()
		}
		if seen.Vitals != nil {
			one.Schema = uuid.UUID(seen.Vitals.Schema).String()
		}
		info.Members = append(info.Members, one)
	}
	return info, nil
}

func tokenRanges(place *vnodes.Placement) (list []api.TokenRange) {
	for _, r := range place.Ranges() {
		one := api.TokenRange{Start: fmt.Sprint(int64(r.Range.Start)), End: fmt.Sprint(int64(r.Range.End)), Replicas: []string{}}
		for _, n := range r.Replicas.Old {
			one.Replicas = append(one.Replicas, n.ID.String())
		}
		list = append(list, one)
	}
	return list
}

// latencies sums the histograms of all tables.
func (a *API) latencies() (reads, writes api.Percentiles) {
	var allReads, allWrites metrics.Distribution
	for _, t := range a.Coordinator.TimesOfUsed() {
		allReads.Add(new(t.Reads.Snapshot()))
		allWrites.Add(new(t.Writes.Snapshot()))
	}
	return microseconds(&allReads), microseconds(&allWrites)
}

func (a *API) tableStats(r *http.Request) (all api.TableStats, err error) {
	view := a.Cluster.View()
	tables, err := view.Catalog.TablesNamed(r.URL.Query()["table"])
	for _, t := range tables {
		s, total := a.statisticsOf(t, httpapi.RoleOf(r)), int64(0)
		place, _, _ := view.PlacementOf(t)
		for _, owned := range place.Owned(a.Self) {
			partitions, mean, err := a.Cluster.Estimate(t.Storage, owned)
			if err = errors.Join(err, r.Context().Err()); err != nil {
				return all, err
			}
			s.Partitions, total = s.Partitions+partitions, total+partitions*mean
		}
		if s.Bytes, err = a.Store.TableBytes(t.Storage); err != nil {
			return all, err
		}
		s.MemtableBytes = a.Store.UnflushedBytes(t.Storage)
		s.Bytes += s.MemtableBytes
		all.FullNames.Add(view.Catalog, t.Keyspace+"."+t.Name)
		s.MeanBytes = total / max(s.Partitions, 1)
		all.Tables = append(all.Tables, s)
	}
	return all, err
}

func (a *API) endpoints(r *http.Request) (e api.Endpoints, err error) {
	view := a.Cluster.View()
	t, ok := view.Catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return e, errNoTable(view.Catalog, r)
	}
	if role := httpapi.RoleOf(r); t.Ordered != nil && !mayReadKeys(view.Catalog, role, t) { // a binary search would find keys
		return e, wire.Errorf(wire.CodeUnauthorized, "%s is an ordered table, so its replicas reveal its keys: "+
			"role %s needs SELECT on it, and UNMASK if it has masks", t.FullName(), role)
	}
	texts := strings.SplitN(r.URL.Query().Get("key"), ":", len(t.PartitionKey))
	if len(texts) != len(t.PartitionKey) {
		return e, wire.Errorf(wire.CodeInvalid, "the partition key has %d columns: separate their values with colons",
			len(t.PartitionKey))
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
	token := t.Token(key)
	e.Token = fmt.Sprint(int64(token))
	place, _, _ := view.PlacementOf(t)
	for _, m := range place.Replicas(token, key).Old {
		e.Addresses = append(e.Addresses, m.Address)
	}
	return e, nil
}

func (a *API) flush(r *http.Request) (httpapi.Health, error) {
	if _, err := a.Cluster.Catalog().TablesNamed(r.URL.Query()["table"]); err != nil {
		return wellDone, err
	}
	return wellDone, a.Store.Flush(r.Context())
}

func (a *API) compact(r *http.Request) (httpapi.Health, error) {
	tables, err := a.Cluster.Catalog().TablesNamed(r.URL.Query()["table"])
	if err != nil {
		return wellDone, err
	}
	for _, t := range tables { // a table that lacks room must not keep the others from freeing some
		a.Store.Statistics.Forget(t.Storage)
		swept := a.Purger.SweepNow(r.Context(), t.Storage)
		if err = cmp.Or(err, swept, a.Store.CompactTable(r.Context(), t.Storage)); r.Context().Err() != nil {
			return wellDone, r.Context().Err()
		}
	}
	return wellDone, err
}

// Space collects the disk usage of tables from all members.
func (a *API) Space(ctx context.Context) api.Space { return a.Purger.Status(ctx) }

// tables answers /v1/tables.
func (a *API) tables(w http.ResponseWriter, r *http.Request) {
	httpapi.Reply(w, a.Space(r.Context()))
}

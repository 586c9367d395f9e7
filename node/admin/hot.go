package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxWatch bounds one look for hot partitions, and maxHot those that are told of.
const (
	maxWatch = 20 * time.Second
	maxHot   = 100
)

// Hot makes all members count their clients' requests for a duration, and returns the most requested partitions. Those of
// internal tables are among them only if internal is set.
func (a *API) Hot(ctx context.Context, long time.Duration, top int, internal bool) api.Hot {
	view := a.Cluster.View()
	members := a.Log.State().Members
	seen, failed := make([]watched, len(members)), make([]error, len(members))
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() { seen[i], failed[i] = a.askHot(ctx, &members[i].Node, long) })
	}
	all.Wait()
	heats, ends := make([]pressure.Heat, len(seen)), make([]pressure.Heat, len(seen))
	for i := range seen {
		heats[i], ends[i].Top = seen[i].Heat, seen[i].Ends
		if !internal {
			heats[i].Top = slices.DeleteFunc(heats[i].Top, func(h pressure.Hot) bool { return isInternal(view.Catalog, h) })
		}
	}
	sum := pressure.Join(top, heats...)
	hot := api.Hot{Seconds: long.Seconds(), Reads: sum.All.Reads, Writes: sum.All.Writes, Partitions: []api.HotPartition{}, Unheard: []string{}}
	hot.Ascending = append([]string{}, doctor.Ascending(view.Catalog, 0, ends...)...)
	hot.Transactions = sumTransactions(view.Catalog, seen, top)
	for i, err := range failed {
		if err == nil {
			continue
		}
		if !a.Cluster.Alive(members[i].ID) {
			err = errNodeDown
		}
		hot.Unheard = append(hot.Unheard, members[i].Address+": "+whyUnheard(err, long+peers.Timeout))
	}
	for _, h := range sum.Top {
		t, ok := view.Catalog.TableByStorage(h.Partition.Table)
		if !ok {
			continue
		}
		key := []byte(h.Partition.Key)
		p := api.HotPartition{Table: t.Keyspace + "." + t.Name, Partition: partitionText(t, key), Reads: h.Requests.Reads, Writes: h.Requests.Writes}
		p.SharedReads, p.CombinedWrites, p.Grows = h.Requests.Shared, h.Requests.Combined, doctor.Grows(t, &h.Requests)
		place, _, _ := view.PlacementOf(t)
		for _, m := range place.Replicas(t.Token(key), key).All() {
			p.Replicas = append(p.Replicas, m.Address)
		}
		hot.Partitions = append(hot.Partitions, p)
		hot.FullNames.Add(view.Catalog, p.Table)
	}
	hot.FullNames.Add(view.Catalog, hot.Ascending...)
	for _, c := range hot.Transactions.Conflicts {
		hot.FullNames.Add(view.Catalog, c.Table)
	}
	return hot
}

func isInternal(c *schema.Catalog, h pressure.Hot) bool {
	t, ok := c.TableByStorage(h.Partition.Table)
	return ok && c.IsInternal(t)
}

// hottest keeps the first maxHot partitions of internal tables, and as many of other tables.
func hottest(c *schema.Catalog, sorted []pressure.Hot) []pressure.Hot {
	counts := map[bool]int{}
	return slices.DeleteFunc(sorted, func(h pressure.Hot) bool {
		internal := isInternal(c, h)
		counts[internal]++
		return counts[internal] > maxHot
	})
}

// askHot is VerbHot: a duration, answered by a watched, both in msgpack.
func (a *API) askHot(ctx context.Context, m *vnodes.Node, long time.Duration) (heat watched, _ error) {
	if m.ID == a.Self {
		return a.watch(ctx, long)
	}
	body, _ := msgpack.Marshal(long) // a number
	done := make(chan error, 1)
	a.Transport.Send(&rpc.Call{To: a.Cluster.Peer(m), Verb: rpc.VerbHot, Body: body, Timeout: long + peers.Timeout, Done: func(body []byte, err error) {
		if err == nil {
			err = msgpack.Unmarshal(body, &heat)
		}
		done <- err
	}})
	err := <-done
	return heat, err
}

func (a *API) handleHot(in *rpc.Inbound) {
	var long time.Duration
	if err := msgpack.Unmarshal(in.Body, &long); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()})
		return
	}
	go func() { // few at a time: Watch refuses more
		heat, err := a.watch(context.Background(), min(long, maxWatch))
		body, _ := msgpack.Marshal(heat) // numbers and texts
		in.Reply(body, err)
	}()
}

// hot answers /v1/hot[?for=5s&top=10].
func (a *API) hot(w http.ResponseWriter, r *http.Request) {
	long, _ := time.ParseDuration(cmp.Or(r.URL.Query().Get("for"), "1s"))
	if long <= 0 || long > maxWatch {
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, `the parameter "for" must be a duration of at most %v`, maxWatch))
		return
	}
	httpapi.Reply(w, a.Hot(r.Context(), long, httpapi.IntegerOf(r, "top", 10), httpapi.IsOn(r, "internal")))
}

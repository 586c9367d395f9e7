package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// openRepair wires anti-entropy: it reads the store itself, and writes as the request path does.
func (n *Node) openRepair(life uint64) (err error) {
	c := n.cluster
	n.repairer, err = antientropy.New(antientropy.Options{
		Self: c.self, Alive: c.Alive, Peer: c.Peer, Await: c.Await, Transport: n.transport, Store: n.engine, System: n.engine, Pending: n.withheld,
		Requested:    n.replica.Requested,
		Hinted:       n.replica.Hinted,
		Live:         n.livePart,
		AuditEntries: n.engine.Audit,
		Version:      n.engine.Version,
		Life:         life,
		View: func() stream.View {
			v := c.View()
			return stream.View{Epoch: v.Epoch, Ring: v.Ring, Catalog: v.Catalog, Horizons: v.Horizons}
		},
		Apply: func(needs, ring uint64, mutations [][]byte, done func(error)) {
			n.replica.Write(&coordinator.WriteMessage{Fence: coordinator.Fence{Needs: needs, Ring: ring}, Repair: true, Mutations: mutations}, done)
		},
		Now:    func() time.Time { return time.UnixMicro(n.clock.Steady()) }, // a wall clock that jumps must not make agreements old or new
		Target: time.Duration(n.Config.AntiEntropyTarget), Grace: time.Duration(n.Config.AntiEntropyGrace), Throttle: int64(n.Config.AntiEntropyThrottle),
		Logger: n.logger, Metrics: n.metrics,
	})
	if err != nil {
		return err
	}
	c.repairer = n.repairer
	n.repairer.Register(n.transport)
	return nil
}

// lostHints has a node's ranges compared that missed writes. For this node's own full disk that would be in vain now: roomAgain does it.
func (n *Node) lostHints(id vnodes.HostID) {
	if id != n.cluster.self || n.engine.Room() == nil {
		n.repairer.LostHints(id)
	}
}

// roomAgain has this node's ranges compared: while its disk was full it missed writes, and had no room for hints of them either.
func (n *Node) roomAgain() {
	if n.ready.Load() {
		n.repairer.LostHints(n.cluster.self)
	}
}

// AntiEntropy is what system_views.anti_entropy shows.
func (c *cluster) AntiEntropy() []systables.RangeAgreement {
	catalog := c.Catalog()
	var out []systables.RangeAgreement
	for _, r := range c.repairer.Records() {
		if t, ok := catalog.TableByStorage(r.Table); ok {
			out = append(out, systables.RangeAgreement{
				Keyspace: t.Keyspace, Table: t.Name, Range: r.Range, Agreed: r.Agreed, Compared: r.Compared, Problem: r.Problem,
				Rows: int64(r.Rows), Partitions: int64(r.Partitions), Sent: int64(r.Sent), Received: int64(r.Received),
				TotalRows: int64(r.TotalRows), TotalSent: int64(r.TotalSent), TotalReceived: int64(r.TotalReceived),
			})
		}
	}
	return out
}

// Agreements gives what this node knows of the ranges that it owns, and when all their owners last agreed.
func (n *Node) Agreements() []systables.RangeAgreement { return n.cluster.AntiEntropy() }

// repairRecordsTimeout bounds the wait for the other nodes' records.
const repairRecordsTimeout = 10 * time.Second

// repairStatus answers /v1/repair: what is known of every range, the newest record of its owners.
func (n *Node) repairStatus(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), repairRecordsTimeout)
	defer cancel()
	records, unheard := n.repairer.ClusterRecords(ctx)
	status := RepairStatus{Now: time.UnixMicro(n.clock.Steady()).UTC(), Target: time.Duration(n.Config.AntiEntropyTarget).String(), Ranges: []RepairRange{}, Unheard: unheard}
	catalog := n.cluster.Catalog()
	for _, rec := range records {
		if t, ok := catalog.TableByStorage(rec.Table); ok {
			status.Ranges = append(status.Ranges, repairRange(t, &rec))
		}
	}
	httpapi.Reply(w, status)
}

func repairRange(t *schema.Table, rec *antientropy.Status) RepairRange {
	return RepairRange{
		Keyspace: t.Keyspace, Table: t.Name, Start: token(rec.Range.Start), End: token(rec.Range.End), Agreed: stamp(rec.Agreed), Compared: stamp(rec.Compared),
		Problem: rec.Problem, Rows: rec.Rows, Partitions: rec.Partitions, Sent: rec.Sent, Received: rec.Received,
		TotalRows: rec.TotalRows, TotalSent: rec.TotalSent, TotalReceived: rec.TotalReceived,
		Read: stamp(rec.Read), Scanned: rec.Scanned, Seconds: rec.Took.Seconds(),
	}
}

func token(t vnodes.Token) string { return strconv.FormatInt(int64(t), 10) }

func stamp(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// lineTimeout is how long a client may take to read one line of progress.
const lineTimeout = 30 * time.Second

// repairTable answers POST /v1/repair/KEYSPACE/TABLE[?verify=true]: a line of JSON for each look at the progress, the last with ended.
func (n *Node) repairTable(w http.ResponseWriter, r *http.Request) {
	t, entries, ok := repaired(n.cluster.Catalog(), r.PathValue("keyspace"), r.PathValue("table"))
	verify, err := strconv.ParseBool(orElse(r.URL.Query().Get("verify"), "false"))
	switch {
	case err != nil:
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "verify: want true or false, got %q", r.URL.Query().Get("verify")))
		return
	case !ok:
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%s.%s: %v", r.PathValue("keyspace"), r.PathValue("table"), ErrNoTable))
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	control := http.NewResponseController(w)
	enc := json.NewEncoder(w)
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	err = n.repair(ctx, t, entries, verify, func(p RepairProgress) {
		_ = control.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every writer has deadlines
		if enc.Encode(p) != nil || control.Flush() != nil || !n.ready.Load() {
			cancel() // nobody reads, or the node drains
		}
	})
	if err != nil && ctx.Err() == nil {
		_ = enc.Encode(RepairProgress{Ended: true, Problems: []string{err.Error()}})
	}
}

// repaired finds the table that a name stands for; of a view or an index also its entries, else 0.
func repaired(c *schema.Catalog, keyspace, name string) (t *schema.Table, entries row.StorageID, ok bool) {
	k := c.Keyspaces[keyspace]
	if t, ok = c.Table(keyspace, name); ok || k == nil {
		return t, 0, ok
	}
	if v := k.View(name); v != nil {
		return v.Base, v.Storage, true
	}
	t, x := k.Index(name)
	if x != nil && t.Keeps(x) {
		entries = x.Storage
	}
	return t, entries, x != nil
}

// repair compares the replicas of a table, and then has each node check the entries, if any are named.
func (n *Node) repair(ctx context.Context, t *schema.Table, entries row.StorageID, verify bool, report func(RepairProgress)) error {
	rows, err := n.repairer.Repair(ctx, n.Host.NewID(), t.Storage, verify, func(p *antientropy.Progress) {
		if !p.Ended || entries == 0 {
			report(n.progressOf(t, p))
		}
	})
	if err != nil || entries == 0 {
		return err
	}
	_, err = n.repairer.Audit(ctx, n.Host.NewID(), entries, verify, func(p *antientropy.Progress) {
		rows.Ended = p.Ended
		out := n.progressOf(t, rows)
		out.Problems = slices.Concat(out.Problems, p.Problems)
		out.Entries = &RepairEntries{Checked: p.Entries, Missing: p.Missing, Stale: p.Stale}
		for i := 0; p.Ended && i < len(p.Differences); i++ {
			d := &p.Differences[i]
			out.Entries.Rows = append(out.Entries.Rows, RepairRow{n.addressOf(d.Here), partitionText(t, d.Key), clusteringText(t, d.Clustering)})
		}
		report(out)
	})
	return err
}

func (n *Node) addressOf(id vnodes.HostID) string {
	if m, ok := n.cluster.View().Ring.Node(id); ok {
		return m.Address
	}
	return id.String()
}

func orElse(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// progressOf names what a repair found in the table's own terms. The differences are told once, at the end.
func (n *Node) progressOf(t *schema.Table, p *antientropy.Progress) RepairProgress {
	out := RepairProgress{
		Ended: p.Ended, Ranges: p.Ranges, Done: p.Done, Rows: p.Rows, Partitions: p.Partitions, Fetched: p.Fetched, Pushed: p.Pushed,
		Sent: p.Sent, Received: p.Received, Problems: p.Problems,
	}
	if !p.Ended {
		return out
	}
	for i := range p.Differences {
		d := &p.Differences[i]
		out.Differences = append(out.Differences, RepairDifference{
			Node: n.addressOf(d.There), Against: n.addressOf(d.Here), Partition: partitionText(t, d.Key), Clustering: clusteringText(t, d.Clustering), What: whatDiffers(d),
		})
	}
	return out
}

func whatDiffers(d *antientropy.Difference) string {
	switch {
	case !d.HasThere:
		return "missing"
	case !d.HasHere:
		return "extra"
	}
	return "different"
}

// partitionText writes a partition key as CQL.
func partitionText(t *schema.Table, key []byte) string {
	values, err := t.SplitPartitionKey(nil, key)
	if err != nil {
		return fmt.Sprintf("0x%x", key)
	}
	return columnsText(t.PartitionKey, values)
}

// clusteringText writes a clustering key as CQL; "" is the partition's header.
func clusteringText(t *schema.Table, key []byte) string {
	if key == nil {
		return ""
	}
	values, err := t.SplitClustering(nil, key)
	if err != nil {
		return fmt.Sprintf("0x%x", key)
	}
	return columnsText(t.Clustering, values)
}

func columnsText(columns []*schema.Column, values [][]byte) string {
	var out []byte
	for i, c := range columns {
		if i > 0 {
			out = append(out, " AND "...)
		}
		out = append(append(out, c.Name...), " = "...)
		if i < len(values) {
			out = c.Type.AppendLiteral(out, values[i])
		}
	}
	return string(out)
}

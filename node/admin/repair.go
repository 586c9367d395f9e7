package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// repairRecordsTimeout bounds the wait for the other nodes' records.
const repairRecordsTimeout = 10 * time.Second

// repairStatus answers /v1/repair: what is known of every range, the newest record of its owners.
func (a *API) repairStatus(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), repairRecordsTimeout)
	defer cancel()
	records, unheard := a.Repairer.ClusterRecords(ctx)
	status := api.RepairStatus{Now: time.UnixMicro(a.Clock.Steady()).UTC(), Target: time.Duration(a.Config.AntiEntropyTarget).String(), Ranges: []api.RepairRange{}, Unheard: unheard}
	catalog := a.Cluster.Catalog()
	for _, rec := range records {
		if t, ok := catalog.TableByStorage(rec.Table); ok {
			status.Ranges = append(status.Ranges, repairRangeFor(catalog, httpapi.RoleOf(r), t, &rec))
			status.FullNames.Add(catalog, t.Keyspace+"."+t.Name)
		}
	}
	httpapi.Reply(w, status)
}

// repairRangeFor returns a range as a role may see it. The tokens of an ordered table are the first bytes of its keys.
func repairRangeFor(catalog *schema.Catalog, role string, t *schema.Table, rec *antientropy.Status) api.RepairRange {
	shown := repairRange(t, rec)
	shown.Internal = catalog.IsInternal(t)
	if t.Ordered != nil && !mayReadKeys(catalog, role, t) {
		shown.Start, shown.End = "", ""
	}
	return shown
}

func repairRange(t *schema.Table, rec *antientropy.Status) api.RepairRange {
	return api.RepairRange{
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
func (a *API) repairTable(w http.ResponseWriter, r *http.Request) {
	t, entries, ok := repaired(a.Cluster.Catalog(), r.PathValue("keyspace"), r.PathValue("table"))
	verify := httpapi.IsOn(r, "verify")
	if !ok {
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", errNoTable(a.Cluster.Catalog(), r)))
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	control := http.NewResponseController(w)
	enc := json.NewEncoder(w)
	var err error
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	report := func(p api.RepairProgress) {
		_ = control.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every writer has deadlines
		if enc.Encode(p) != nil || control.Flush() != nil || !a.Ready() {
			cancel() // nobody reads, or the node drains
		}
	}
	if globals := globalsNamed(t, r.PathValue("table")); len(globals) > 0 {
		err = a.repairGlobals(ctx, t, globals, verify, report)
	} else {
		err = a.repair(ctx, t, entries, verify, report)
	}
	if err != nil && ctx.Err() == nil {
		_ = enc.Encode(api.RepairProgress{Ended: true, Problems: []string{err.Error()}})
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
	if x != nil && x.IsKept(t) && t.Series == nil { // an index of a series table has no entries
		entries = x.Storage
	}
	return t, entries, x != nil
}

// repair compares the replicas of a table, and then has each node check the entries, if any are named.
func (a *API) repair(ctx context.Context, t *schema.Table, entries row.StorageID, verify bool, report func(api.RepairProgress)) error {
	rows, err := a.Repairer.Repair(ctx, a.NewID(), t.Storage, verify, func(p *antientropy.Progress) {
		if !p.Ended || entries == 0 {
			report(a.progressOf(t, p))
		}
	})
	if err != nil || entries == 0 {
		return err
	}
	_, err = a.Repairer.Audit(ctx, a.NewID(), entries, verify, func(p *antientropy.Progress) {
		rows.Ended = p.Ended
		out := a.progressOf(t, rows)
		out.Problems = slices.Concat(out.Problems, p.Problems)
		out.Entries = &api.RepairEntries{Checked: p.Entries, Missing: p.Missing, Stale: p.Stale}
		for i := 0; p.Ended && i < len(p.Differences); i++ {
			d := &p.Differences[i]
			out.Entries.Rows = append(out.Entries.Rows, api.RepairRow{
				Node: a.addressOf(d.Here), Partition: partitionText(t, d.Key), Clustering: clusteringText(t, d.Clustering),
			})
		}
		report(out)
	})
	return err
}

func (a *API) addressOf(id vnodes.HostID) string {
	if m, ok := a.Cluster.View().Ring.Node(id); ok {
		return m.Address
	}
	return id.String()
}

// progressOf names what a repair found in the table's own terms. The differences are told once, at the end.
func (a *API) progressOf(t *schema.Table, p *antientropy.Progress) api.RepairProgress {
	out := api.RepairProgress{
		Ended: p.Ended, Ranges: p.Ranges, Done: p.Done, Rows: p.Rows, Partitions: p.Partitions, Fetched: p.Fetched, Pushed: p.Pushed,
		Sent: p.Sent, Received: p.Received, Problems: p.Problems,
	}
	if !p.Ended {
		return out
	}
	for i := range p.Differences {
		d := &p.Differences[i]
		out.Differences = append(out.Differences, api.RepairDifference{
			Node: a.addressOf(d.There), Against: a.addressOf(d.Here), Partition: partitionText(t, d.Key), Clustering: clusteringText(t, d.Clustering), What: whatDiffers(d),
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

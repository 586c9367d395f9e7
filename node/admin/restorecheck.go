package admin

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// What a restore asks a node besides writing: the schema to plan against, and afterwards how many of its rows are hidden.

func (a *API) storedCatalog(r *http.Request) (api.StoredCatalog, error) {
	catalog := *a.Cluster.Catalog().Public()
	answer := api.StoredCatalog{Roles: catalog.Roles.Names(), Purged: map[string]int64{}}
	tables, err := catalog.TablesNamed(r.URL.Query()["table"])
	if err != nil {
		return answer, err
	}
	for _, t := range tables {
		if purged := a.Cluster.View().Horizons.Of(t.Storage).LastPurged(); purged > 0 {
			answer.Purged[t.Keyspace+"."+t.Name] = purged
		}
	}
	if httpapi.IsOn(r, "sequences") {
		ctx, cancel := context.WithTimeout(r.Context(), settleTimeout)
		defer cancel()
		answer.Sequences = positionsOf(ctx, a.Executor().Sequences(), tables)
	}
	if httpapi.IsOn(r, "grants") {
		answer.Grants = grantsOf(catalog.Roles)
	}
	catalog.Roles = nil // a restore doesn't need the password hashes
	answer.Catalog = catalog.Append(nil)
	return answer, nil
}

// grantsOf returns the sorted memberships and permissions of each role but the superusers, who can gain nothing.
func grantsOf(roles *schema.Roles) map[string][]string {
	all := map[string][]string{}
	for _, name := range roles.Names() {
		role, _ := roles.Role(name)
		if role.Superuser {
			continue
		}
		grants := []string{}
		for _, other := range role.MemberOf {
			grants = append(grants, "the role "+other)
		}
		for resource, held := range role.Granted {
			for _, permission := range held.Names() {
				grants = append(grants, permission+" on "+resource)
			}
		}
		slices.Sort(grants)
		all[name] = grants
	}
	return all
}

// hiddenRows compares outlines of rows (snapshot.Outline) with a table. The body is that of restore. It writes nothing.
func (a *API) hiddenRows(r *http.Request) (answer api.HiddenRows, err error) {
	t, err := restoredTable(a.Cluster.Catalog(), r)
	if err != nil {
		return answer, err
	}
	ms, err := restoredRows(r.Context(), t, http.MaxBytesReader(nil, r.Body, maxRestoreBody), new([]byte), true)
	if err != nil {
		return answer, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	if len(ms) == 0 {
		answer.Empty = t.Hidden() == nil && a.isEmpty(r.Context(), t) // a DROP … USING TIMESTAMP hides as a tombstone does
		return answer, nil
	}
	answer.Hidden, err = a.countHidden(r.Context(), t, row.KeyedRows(ms))
	if err != nil {
		return answer, wire.Errorf(wire.CodeOverloaded, "reading the restored rows from all replicas: %v", err)
	}
	return answer, nil
}

// isEmpty reports whether a read of all replicas finds neither a row nor a tombstone. A read that fails proves nothing.
func (a *API) isEmpty(ctx context.Context, t *schema.Table) bool {
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	spec := storeapi.ReadSpec{Storage: t.Storage, Range: all, Now: a.Clock.Seconds(), ByteLimit: 1}
	for found, err := range a.partitions(ctx, t, spec) {
		if found != nil || err != nil {
			return false
		}
	}
	return true
}

// partitions yields what all replicas have of a read, page after page. An error ends it.
func (a *API) partitions(ctx context.Context, t *schema.Table, spec storeapi.ReadSpec) iter.Seq2[*row.Mutation, error] {
	return func(yield func(*row.Mutation, error) bool) {
		for more := true; more; more = spec.After != nil {
			page, stop, err := a.readPartitions(ctx, t, spec)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range page {
				if !yield(&page[i], nil) {
					return
				}
			}
			spec.After = stop
		}
	}
}

// passedBy reports whether a scan that stopped at a position (nil: at its end) has read the row, if there is one.
func passedBy(p *row.PrimaryKey, stop *row.Position) bool {
	if stop == nil || stop.Done && len(stop.Key) == 0 && p.Token == stop.Token {
		return true
	}
	switch order := cmp.Or(cmp.Compare(p.Token, stop.Token), bytes.Compare(p.Key, stop.Key)); {
	case order != 0:
		return order < 0
	case stop.Done || stop.Clustering == nil:
		return stop.Done
	}
	order := bytes.Compare(p.Clustering, stop.Clustering)
	return p.Static || order < 0 || order == 0 && !stop.Inclusive
}

// leastRows is the size of the shortest read of countHidden.
var leastRows = sizes.Vary("admin.leastRows", 16, 1)

// countHidden scans the table alongside outlines that are in its order. Each read starts at the next outline, and is about
// twice as long as the last was useful, so the work grows with the outlines and not with the table.
func (a *API) countHidden(ctx context.Context, t *schema.Table, outlines []row.Keyed) (hidden int64, err error) {
	spec := storeapi.ReadSpec{Storage: t.Storage, Now: a.Clock.Seconds(), RowLimit: leastRows}
	for len(outlines) > 0 {
		if spec.After == nil {
			spec.After = outlines[0].Start()
			spec.Range = vnodes.Range{Start: outlines[0].Token - 1, End: outlines[len(outlines)-1].Token}
		}
		ms, stop, err := a.readPartitions(ctx, t, spec)
		if err != nil {
			return 0, err
		}
		actual, passed := row.KeyedRows(ms), 0
		for ; passed < len(outlines) && passedBy(&outlines[passed].PrimaryKey, stop); passed++ {
			var cells row.View
			cells, actual = seekRow(actual, outlines[passed].PrimaryKey)
			if snapshot.Hides(t.Hidden().Visible(cells), outlines[passed].Cells, spec.Now) {
				hidden++
			}
		}
		outlines = outlines[passed:]
		spec.After, spec.RowLimit = nil, 2*passed+leastRows
		if passed == 0 {
			spec.After = stop
		}
	}
	return hidden, nil
}

// seekRow returns the cells at a place in sorted rows, or nil, and the rows after that place.
func seekRow(rows []row.Keyed, at row.PrimaryKey) (row.View, []row.Keyed) {
	for i := range rows {
		switch order := rows[i].Compare(&at); {
		case order == 0:
			return rows[i].Cells, rows[i+1:]
		case order > 0:
			return nil, rows[i:]
		}
	}
	return nil, nil
}

// readPartitions reads one page, with its tombstones, from all live replicas. A quorum could miss a tombstone that hides a
// restored row after the next repair: one written at ONE, or one that only some replicas have purged.
func (a *API) readPartitions(ctx context.Context, t *schema.Table, spec storeapi.ReadSpec) ([]row.Mutation, *row.Position, error) {
	request := coordinator.ReadRequest{Level: consistency.All, Table: t, Spec: spec}
	page, err := coordinator.ReadAndWait(a.withoutDown(ctx, t), a.Coordinator.Read, &request)
	if err != nil {
		return nil, nil, err
	}
	return row.PageMutations(t.Storage, page)
}

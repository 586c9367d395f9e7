package exec

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A materialized view has no place for a row whose key in the view is too long, or is one empty value other than text.
// So a write of such a row is refused, and so is a new view of a table that has one.

// checkViewKeys refuses written rows that a materialized view of their table would leave out.
func (m *mutator) checkViewKeys(key []byte, rows []row.Entry) error {
	t := m.w.Table
	for _, v := range t.Views {
		if slices.ContainsFunc(rows, func(e row.Entry) bool { return leavesOut(v, t, key, e, m.r.env.Now) }) {
			return viewKeyError("The row", v, "Write another value, or drop the view")
		}
	}
	return nil
}

func viewKeyError(subject string, v *schema.View, advice string) error {
	return wire.Errorf(wire.CodeInvalid, "%s has values that cannot be a key of materialized view %s, because they are "+
		"empty, or longer than %d bytes. %s", subject, v.Name, schema.MaxKey, advice).WithState(sqlstate.ProgramLimitExceeded)
}

// leavesOut reports whether a view selects a row, and has no place for it.
func leavesOut(v *schema.View, base *schema.Table, key []byte, e row.Entry, now int64) bool {
	if v.OfItems() {
		return false
	}
	size := len(key) + len(e.Clustering)
	for _, names := range [][]string{v.PartitionKey, v.Clustering} {
		for _, name := range names {
			c, _ := base.Column(name)
			if c.Kind != schema.Regular {
				continue
			}
			cell, ok := row.View(e.Fragment).Find(c.ID)
			if !ok || !cell.LiveAt(now) {
				return false
			}
			size += len(cell.Value)
		}
	}
	if size <= schema.MaxKey/2 && !hasEmptyKey(v, base, key, e) {
		return false
	}
	inPlace := *v // the same rows under the table's own key
	inPlace.PartitionKey, inPlace.Clustering = build.Names(base.PartitionKey), build.Names(base.Clustering)
	inPlace.Desc = make([]bool, len(base.Clustering))
	_, selected := inPlace.Of(base).Place(key, e.Clustering, e.Fragment, now)
	_, placed := v.Of(base).Place(key, e.Clustering, e.Fragment, now)
	return selected && !placed
}

// hasEmptyKey reports whether a row's partition key in a view is one empty value.
func hasEmptyKey(v *schema.View, base *schema.Table, key []byte, e row.Entry) bool {
	if len(v.PartitionKey) > 1 {
		return false
	}
	var values [][]byte
	c, _ := base.Column(v.PartitionKey[0])
	switch c.Kind {
	case schema.PartitionKey:
		values, _ = base.SplitPartitionKey(nil, key) // the request has built the keys
	case schema.Clustering:
		values, _ = base.SplitClustering(nil, e.Clustering)
	default:
		cell, _ := row.View(e.Fragment).Find(c.ID)
		return len(cell.Value) == 0
	}
	return c.Position < len(values) && len(values[c.Position]) == 0
}

// CREATE MATERIALIZED VIEW reads the table's rows for at most viewCheckPatience, so that it ends before a driver gives up.
const viewCheckPatience, viewCheckRows = 5 * time.Second, 5000

// checkRowsForView refuses a new view that would leave out a stored row. It returns a warning if it has not seen all rows.
func (r *request) checkRowsForView(ch *schema.Change) (warning string, _ error) {
	if ch.Op != schema.CreateView || !r.plan.Written {
		return "", nil
	}
	after, _, err := r.x.Catalog().Apply(ch, 1)
	base, exists := r.x.Catalog().Table(ch.Keyspace, ch.More.Base)
	if err != nil || !exists { // the metadata log judges the change
		return "", nil
	}
	changed, _ := after.Table(ch.Keyspace, ch.More.Base)
	if len(changed.Views) == len(base.Views) { // IF NOT EXISTS
		return "", nil
	}
	v := changed.Views[slices.IndexFunc(changed.Views, func(v *schema.View) bool { return v.Name == ch.Name })]
	ctx, cancel := context.WithTimeout(r.ctx, viewCheckPatience)
	defer cancel()
	switch found, err := r.x.findLeftOut(ctx, v, base); {
	case found:
		return "", viewKeyError("A row of table "+base.FullName(), v, "Change or delete such rows first")
	case err != nil:
		return fmt.Sprintf("Not all rows of table %s could be checked. The view leaves out any whose key in it is empty, "+
			"or longer than %d bytes", base.FullName(), schema.MaxKey), nil
	}
	return "", nil
}

// findLeftOut reports whether a table has a row that a view leaves out.
func (x *Executor) findLeftOut(ctx context.Context, v *schema.View, t *schema.Table) (bool, error) {
	columns := t.Key()
	for _, c := range t.Regulars {
		if slices.Contains(v.PartitionKey, c.Name) || slices.Contains(v.Clustering, c.Name) {
			columns = append(slices.Clip(columns), c)
		}
	}
	p, err := x.PlanStored(t.Keyspace, build.Select(build.NameOf(t), nil, build.Names(columns)...))
	params := Params{Level: consistency.One, PageSize: viewCheckRows, Timestamp: NoTimestamp}
	values := make([][]byte, len(columns))
	for more := true; more && err == nil; {
		var res *Result
		if res, err = x.Run(ctx, p, &params); err != nil {
			break
		}
		for rest := res.Rows; len(rest) > 0; {
			for i := range values {
				n := int(types.Int32(rest[:4]))
				if values[i], rest = nil, rest[4:]; n >= 0 {
					values[i], rest = rest[:n:n], rest[n:]
				}
			}
			if key, e, ok := storedRow(t, columns, values); ok && leavesOut(v, t, key, e, 0) {
				return true, nil
			}
		}
		params.PageState, more = res.PageState, res.PageState != nil
	}
	return false, err
}

// storedRow encodes the values of a table's key and of some further columns. It reports false if one of them is null.
func storedRow(t *schema.Table, columns []*schema.Column, values [][]byte) (key []byte, e row.Entry, ok bool) {
	if slices.ContainsFunc(values, func(v []byte) bool { return v == nil }) {
		return nil, e, false
	}
	partition, whole := len(t.PartitionKey), len(t.PartitionKey)+len(t.Clustering)
	key, err := t.PartitionKeyOf(values[:partition])
	if err == nil {
		e.Clustering, err = t.AppendClustering([]byte{}, values[partition:whole])
	}
	const latest = math.MaxInt64 // no drop of a column hides such a cell
	var cells row.Builder
	cells.Add(row.Cell{Column: row.Marker, Kind: row.Live, Timestamp: latest})
	for i, c := range columns[whole:] {
		cells.Add(row.Cell{Column: c.ID, Kind: row.Live, Timestamp: latest, Value: values[whole+i]})
	}
	e.Fragment = cells.Append(nil)
	return key, e, err == nil
}

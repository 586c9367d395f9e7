package exec

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// CQL drivers see the json type as text. This file converts what they bind and what they receive.

// hasJSON is Type.HasJSON without a call for the common case, a scalar.
func hasJSON(t *types.Type) bool { return t.Kind == types.JSON || len(t.Elems) > 0 && t.HasJSON() }

// bindDocuments returns the values with documents in place of JSON text. It doesn't change the slice that it is given.
func (r *request) bindDocuments(p *plan.Plan, values [][]byte) ([][]byte, error) {
	copied := false
	for i := range p.Markers {
		t := p.Markers[i].Type
		if !hasJSON(t) {
			continue
		}
		mark := r.env.Scratch.Used()
		if err := r.env.Charge(types.ParseBytes(types.JSONType, values[i])); err != nil {
			return nil, err
		}
		document, err := t.FromDriver(values[i])
		if r.env.Scratch.ReleaseTo(mark); err != nil {
			return nil, p.Places[i].Errorf("Invalid value of type %s: %v", t, err)
		}
		if err := r.env.Retain(len(document)); err != nil {
			return nil, err
		}
		if !copied {
			values, copied = slices.Clone(values), true
		}
		values[i] = document
	}
	return values, nil
}

// HasDocuments reports whether the rows have to pass through DriverRows.
func (r *Result) HasDocuments() bool {
	for i := range r.Columns {
		if hasJSON(r.Columns[i].Type) {
			return true
		}
	}
	return false
}

// DriverRows returns a copy of the rows with text in place of documents. The copy is charged to m.
func (r *Result) DriverRows(m *budget.Meter) ([]byte, error) {
	var rows []byte
	in := wire.NewDecoder(r.Rows)
	for i := range r.RowCount * len(r.Columns) {
		t, value := r.Columns[i%len(r.Columns)].Type, in.Bytes()
		size := len(value)
		if hasJSON(t) {
			size = t.TextBytes(value)
		}
		if err := m.Charge(2 * (4 + size)); err != nil {
			return nil, plan.MemoryError(err)
		}
		if value == nil {
			rows = types.AppendElement(rows, nil)
			continue
		}
		var mark int
		rows, mark = types.BeginElement(rows)
		rows = t.AppendForDriver(rows, value)
		types.EndElement(rows, mark)
	}
	return rows, nil
}

// checkMicros refuses a driver's milliseconds for a timestamp of a database.
func (r *request) checkMicros(marker *plan.ColumnSpec, value []byte) error {
	if !r.params.FromDriver {
		return nil
	}
	return plan.CheckMicros(marker.Name, marker.Type, value)
}

package constraints

import (
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// NotNull checks the rows that a CQL write leaves. CQL can make a column null without writing a null: an UPDATE creates
// a row, a value expires before its row, or a DELETE with an old timestamp removes a part of a row. SQL's writes do
// none of this, so CheckWrite is enough for them.
//
// A row that already has the fault stays writable, because earlier releases have stored such rows.
type NotNull struct {
	Catalog *schema.Catalog // inside the round
	Table   *schema.Table   // of the plan
	Now     int64
	// KeepTTL says that the client has chosen a TTL. Otherwise the written values may get the TTL of their row.
	KeepTTL bool
}

// Check checks a mutation against a page that has the rows that it changes. It may adjust the TTLs in m, and add the
// cells of UnsetInNewRows.
func (n NotNull) Check(page []byte, m *row.Mutation) (adjusted bool, _ error) {
	if err := unsetInPartition(n.Table, [][]byte{page}, m, n.Now); err != nil {
		return false, err
	}
	required := plan.RequiredColumns(n.Catalog.Current(n.Table))
	if len(required) == 0 {
		return false, nil
	}
	before, err := txn.ContentsOf(n.Table, [][]byte{page})
	if err != nil {
		return false, err
	}
	after, err := txn.ContentsOf(n.Table, [][]byte{page}, m)
	if err != nil {
		return false, err
	}
	for i, entry := range m.Rows {
		was, is := before.Rows[string(entry.Clustering)], after.Rows[string(entry.Clustering)]
		if l, existed := n.lifetime(was); existed && !n.KeepTTL && n.checkRow(required, was, is) != nil {
			m.Rows[i].Fragment, adjusted = withLifetime(entry.Fragment, l), true
		}
	}
	if adjusted {
		if after, err = txn.ContentsOf(n.Table, [][]byte{page}, m); err != nil {
			return false, err
		}
	}
	for key, is := range after.Rows {
		if err := n.checkRow(required, before.Rows[key], is); err != nil {
			return false, err
		}
	}
	return adjusted, nil
}

func (n NotNull) checkRow(required []*schema.Column, was, is row.View) error {
	before, after := n.faults(required, was), n.faults(required, is)
	for i, c := range required {
		if after[i] <= before[i] {
			continue
		}
		if planned, ok := n.Table.ColumnByID(c.ID); !ok || !planned.NotNull() {
			change := "column " + c.Name + " got the constraint NOT NULL"
			return &view.SchemaChanged{Table: n.Table.FullName(), Change: change}
		}
		why := "the statement would leave the row without that value"
		if after[i] == expiresEarly {
			why = "the value would expire before its row. Write the whole row with one TTL"
		} else if _, existed := n.lifetime(was); !existed {
			why = "the row does not exist, and CQL's UPDATE would create it. Set that column too, or add IF EXISTS"
		}
		e := wire.Errorf(wire.CodeInvalid,
			`null value in column "%s" of relation "%s" violates not-null constraint: %s`,
			c.Name, n.Table.Name, why)
		return plan.NullIn(c, e.WithState(sqlstate.NotNullViolation).InTable(n.Table.Keyspace, n.Table.Name))
	}
	return nil
}

// nullFault says how a row violates NOT NULL. A greater fault is worse, and 0 is none.
type nullFault uint8

const (
	expiresEarly nullFault = iota + 1
	isNull
)

// faults returns a row's fault in each of some columns.
func (n NotNull) faults(required []*schema.Column, v row.View) []nullFault {
	faults, cells := make([]nullFault, len(required)), v.Index()
	whole, exists := n.lifetime(v)
	for i := 0; exists && i < len(required); i++ {
		if cell, ok := cells.Find(required[i].ID); !ok || !cell.LiveAt(n.Now) {
			faults[i] = isNull
		} else if cell.Expiry != whole.Expiry {
			faults[i] = expiresEarly
		}
	}
	return faults
}

func (n NotNull) lifetime(v row.View) (_ row.Lifetime, exists bool) {
	cells := v.Index()
	return cells.Longest(0, cells.Len(), n.Now)
}

// withLifetime returns a fragment whose values have a lifetime.
func withLifetime(fragment row.View, l row.Lifetime) row.View {
	var b row.Builder
	cells := fragment.Index()
	b.Delete(cells.Deletion())
	for i := range cells.Len() {
		cell := cells.At(i)
		if cell.Kind == row.Live {
			cell.TTL, cell.Expiry = l.TTL, l.Expiry
		}
		b.Add(cell)
	}
	return b.Append(nil)
}

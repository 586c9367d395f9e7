package view

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestNewCheckTakesNegativeZeroForZeroInSQL(t *testing.T) {
	notZero := schema.Check{Op: "!=", Value: make([]byte, 8), Text: "0"}
	c := &schema.Column{Name: "v", ID: 5, Kind: schema.Regular, Type: types.DoubleType}
	c.Checks = []schema.Check{notZero}
	var b row.Builder
	b.Add(row.Cell{Column: c.ID, Timestamp: 1, Value: []byte{0x80, 0, 0, 0, 0, 0, 0, 0}})
	m := &row.Mutation{Rows: []row.Entry{{Fragment: b.Append(nil)}}}
	for _, sql := range []bool{false, true} {
		planned := &schema.Table{}
		planned.SQL = sql
		if rules := addedRules(planned, c); rules.allow(m) == sql {
			t.Errorf("with SQL = %t, a write of -0 by an older plan passes CHECK v != 0: %[1]t", sql)
		}
	}
}

package distributed

import (
	"slices"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// beginPart prepares the next write of a statement that has writes inside WITH. The write before has ended.
func (q *query) beginPart(x *eval.Run, w *sql.Write) {
	t := &q.touched
	if q.buffer == nil || slices.Contains(t.begun, w) {
		eval.FailAs(sqlstate.FeatureNotSupported, "a write inside WITH can run only once, and only in its own transaction")
	}
	t.begun, t.memory.Run = append(t.begun, w), x
	t.recording = q.Locks || slices.ContainsFunc(q.AllWrites, func(other *sql.Write) bool {
		return other.Table.Storage == w.Table.Storage && other.Overwrites() && !slices.Contains(t.begun, other)
	})
	q.openWriter(x.Ctx, w)
	x.Pace.Wait(func() { q.buffer.BeginWrite(w.Intent()) })
}

// touchedRows are the rows that the parts of a statement have written. As in PostgreSQL, a later UPDATE, DELETE or
// FOR UPDATE skips them, and ON CONFLICT DO UPDATE fails at them.
type touchedRows struct {
	begun     []*sql.Write
	recording bool // a later part may meet the rows of the running one
	rows      map[touchedRow]bool
	memory    eval.Account
}

type touchedRow struct {
	table row.StorageID
	key   string
}

// touchedRowBytes is the memory of a touchedRow beside its key.
const touchedRowBytes = 96

func touchedRowOf(table *schema.Table, key [][]byte) touchedRow {
	var all []byte
	for _, value := range key {
		all = types.AppendElement(all, value)
	}
	return touchedRow{table.Storage, string(all)}
}

// has is safe for concurrent use while no row is added. t may be nil.
func (t *touchedRows) has(table *schema.Table, key [][]byte) bool {
	return t != nil && t.rows != nil && t.rows[touchedRowOf(table, key)]
}

// add ignores the keys that are nil.
func (t *touchedRows) add(table *schema.Table, keys ...[][]byte) {
	for _, key := range keys {
		if t.recording && key != nil {
			touched := touchedRowOf(table, key)
			t.memory.Grow(touchedRowBytes + len(touched.key))
			put(&t.rows, touched, true)
		}
	}
}

// addInserted adds the rows of a blind write.
func (t *touchedRows) addInserted(w *sql.Write, values []*eval.Vector) {
	if !t.recording {
		return
	}
	var key []*eval.Vector
	for _, c := range w.Table.Key() {
		if i := slices.Index(w.Blind.Columns, c); i >= 0 {
			key = append(key, values[i])
		}
	}
	for i := range values[0].Null {
		t.add(w.Table, valuesAt(key, i))
	}
}

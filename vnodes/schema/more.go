package schema

import (
	"bytes"
	"slices"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Changes from version 4 on, and catalogs from version 5 on, have parts in MessagePack, behind their length: maps by the names of the Go fields. So the
// names of the fields of More, tableMore and all that they hold are stored, and one more is a new version: TestMoreBytes holds them.

// More is what a change says of views, functions, rules of columns and COMPACT STORAGE.
type More struct {
	Base      string        // CreateView: the table
	View      View          // CreateView: its columns, key and WHERE
	Function  Function      // CreateFunction; DropFunction: its signature
	Replace   bool          // CreateFunction, CreateSQLView: OR REPLACE
	Compact   bool          // CreateTable: WITH COMPACT STORAGE; AlterTable: DROP COMPACT STORAGE
	Rules     []ColumnRules // of new columns, or of the one that is altered
	SetMask   bool          // AlterTable: its mask is replaced
	SetChecks bool          // AlterTable: its checks are
	Drop      *Drop         `msgpack:",omitempty"` // AlterTable, from version 7 on
	SQL       *SQLChange    `msgpack:",omitempty"` // from version 8 on
	Expiry    *Expiry       `msgpack:",omitempty"` // AlterTable, from version 9 on
	Txn       *TxnChange    `msgpack:",omitempty"` // from version 9 on
	Log       *LogChange    `msgpack:",omitempty"` // from version 11 on
	Spans     *SpanChange   `msgpack:",omitempty"` // from version 11 on
	Draft     *DraftChange  `msgpack:",omitempty"` // from version 12 on

	// Companions has a change of a table keep the invariants of companions.go. Without it, the change has the effect that
	// it had in earlier releases. From version 12 on.
	Companions bool `msgpack:",omitempty"`
	// Sorted makes new indexes sorted where they can be, and KeyOrder gives a new table its Table.KeyOrder. From version 12 on.
	Sorted, KeyOrder bool `msgpack:",omitempty"`

	Recovery *RecoveryChange `msgpack:",omitempty"` // from version 13 on
	Factors  FactorMode      `msgpack:",omitempty"` // CreateKeyspace, AlterKeyspace; from version 13 on

	Properties []Property `msgpack:",omitempty"` // SetProperties; from version 13 on
}

// ColumnRules are the rules of a column by its name.
type ColumnRules struct {
	Column string
	Type   string // of a column that is altered: the one that the rules were made for
	Rules  Rules
}

// tableMore is what a table has in a catalog of version 5.
type tableMore struct {
	Compact bool
	Rules   []ColumnRules
	Views   []*View
	Dropped []DroppedColumn `msgpack:",omitempty"` // from version 8 on

	// From version 10 on:
	MigratingSince uint64         `msgpack:",omitempty"`
	Unique         []storedUnique `msgpack:",omitempty"`

	Building []string   `msgpack:",omitempty"` // from version 11 on
	Log      *ChangeLog `msgpack:",omitempty"` // from version 12 on
	Ordered  *Ordered   `msgpack:",omitempty"` // from version 12 on

	LogDeleted bool      `msgpack:",omitempty"` // from version 12 on
	PartOf     *[16]byte `msgpack:",omitempty"` // from version 13 on

	CameWithOwner bool `msgpack:",omitempty"` // only with PartOf
	Provisional   bool `msgpack:",omitempty"` // from version 13 on

	Constraints *Constraints  `msgpack:",omitempty"` // from version 13 on
	Shapes      []storedShape `msgpack:",omitempty"` // likewise
	Sorted      []string      `msgpack:",omitempty"` // likewise: names of indexes
	KeyOrder    row.StorageID `msgpack:",omitempty"` // likewise

	Missing []storedMissing `msgpack:",omitempty"` // from version 15 on
}

func (t *Table) more() (m tableMore, some bool) {
	m = tableMore{Compact: t.Compact, Views: append([]*View(nil), t.Views...), Dropped: t.Dropped, Log: t.Log, LogDeleted: t.LogDeleted}
	for _, c := range t.Columns {
		if c.Missing != nil {
			m.Missing = append(m.Missing, storedMissing{c.Name, *c.Missing})
		}
		if own := c.Own(); !own.none() {
			m.Rules = append(m.Rules, ColumnRules{Column: c.Name, Rules: own})
		}
	}
	for _, x := range t.Indexes.Unique() {
		m.Unique = append(m.Unique, storedUnique{x.Name, *x.Unique})
	}
	m.MigratingSince, m.Building, m.Provisional = t.MigratingSince, t.Indexes.building(), t.Provisional
	if t.PartOf != [16]byte{} {
		m.PartOf, m.CameWithOwner = &t.PartOf, t.CameWithOwner
	}
	if !t.Constraints.none() {
		m.Constraints = &t.Constraints
	}
	for _, x := range t.Indexes {
		if x.Shape != nil {
			m.Shapes = append(m.Shapes, storedShape{x.Name, *x.Shape})
		}
		if x.Sorted {
			m.Sorted = append(m.Sorted, x.Name)
		}
	}
	if m.Ordered, m.KeyOrder = t.Ordered, t.KeyOrder; m.Ordered != nil || m.PartOf != nil || m.Provisional || m.hasVersion13() {
		return m, true
	}
	return m, m.Log != nil || m.LogDeleted || m.MigratingSince != 0 || len(m.Unique)+len(m.Building) > 0 || m.Compact ||
		len(m.Rules)+len(m.Views)+len(m.Dropped)+len(m.Missing) > 0
}

func (m *tableMore) hasVersion13() bool {
	return m.Constraints != nil || m.Shapes != nil || m.Sorted != nil || m.KeyOrder != 0
}

func appendPacked(dst []byte, v any) []byte {
	var b bytes.Buffer
	e := msgpack.NewEncoder(&b)
	e.SetSortMapKeys(true).UseCompactInts(true)
	_ = e.Encode(v) // plain values into memory
	return appendString(dst, b.String())
}

func (r *reader) packed(what string, v any) {
	text := r.string(what)
	if err := msgpack.Unmarshal([]byte(text), v); err != nil || !bytes.Equal(appendPacked(nil, v), appendString(nil, text)) {
		r.fail(what)
	}
}

func (r *reader) tableMore(t *Table) {
	if !r.bool("views and rules") {
		return
	}
	var m tableMore
	r.packed("views and rules", &m)
	t.Compact, t.Views = m.Compact, m.Views
	t.setDropped(m.Dropped)
	r.missingValues(t, m.Missing)
	t.MigratingSince, t.LogDeleted, t.Provisional = m.MigratingSince, m.LogDeleted, m.Provisional
	if m.PartOf != nil {
		t.PartOf, t.CameWithOwner = *m.PartOf, m.CameWithOwner
	}
	r.shapes(t, m.Shapes)
	r.uniques(t, m.Unique)
	r.sorted(t, m.Sorted)
	t.KeyOrder = m.KeyOrder
	if m.Constraints != nil {
		t.Constraints = *m.Constraints
	}
	own := &t.Constraints
	if slices.Contains(own.Checks, nil) || slices.Contains(own.Generated, nil) || slices.Contains(own.ForeignKeys, nil) ||
		t.checkConstraints() != nil {
		r.fail("constraints of " + t.Name)
	}
	r.building(t, m.Building)
	r.changeLog(t, m.Log)
	r.ordered(t, m.Ordered)
	for _, one := range m.Rules {
		if c := t.byName[one.Column]; c != nil {
			c.Rules = one.Rules
		}
	}
	if r.Err == nil {
		t.maskGenerated()
	}
	if slices.ContainsFunc(t.Views, func(v *View) bool { return v == nil || v.checkStored(t) != nil }) {
		r.fail("view of " + t.Name)
	}
}

func (r *reader) functions(k *Keyspace) {
	for n := r.count("functions"); n > 0 && r.Err == nil; n-- {
		f := new(Function)
		r.packed("function", f)
		k.Functions = append(k.Functions, f)
	}
}

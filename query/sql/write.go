package sql

import (
	"context"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Writer is the Source of a run that writes.
type Writer interface {
	Write(x *eval.Run, w *Write, need eval.Set, yield func(*eval.Batch) bool)
	// Default evaluates an expression of plan.DefaultOf, or fails.
	Default(ctx context.Context, e *plan.Expr) []byte
}

// Write is the operator of INSERT, UPDATE and DELETE. It checks all rows of its input, and only then writes them. Each
// row is written by a CQL statement, which brings its constraints, guardrails and permissions. DESIGN.md has the rules.
//
// Its output is the rows that it wrote: the input's columns, and Current after the write (before it, for DELETE).
type Write struct {
	Kind  string
	Table *schema.Table
	Input *operators.Shared
	Scan  *Scan // that finds the rows of an UPDATE or DELETE, or nil

	// Blind writes a row without reading it. With Key, it writes only a row that does not exist.
	Blind *RowStatement
	// Counts, if not nil, is the column that says how many rows a Blind DELETE removes for a row of the input.
	Counts *eval.Expr
	// Ordered makes the last of several rows with one key win.
	Ordered bool
	// Unique makes it an error that the row with an inserted key exists.
	Unique bool
	// Arbiters are the unique indexes of ON CONFLICT. A row that has the inserted values in one of them takes the place of
	// the row that Key names.
	Arbiters []*schema.Index
	// Repeated returns the keys that the input has more than once, if that is an error.
	Repeated operators.Node
	// Mixed returns the partitions to which the input gives different static values, or is nil.
	Mixed operators.Node

	// Key names each row, which is then read and written in one lightweight transaction. nil: no row is read.
	Key *RowStatement
	// Change is written to a row that exists and meets Where. nil: such a row is left as it is.
	Change *RowStatement
	Where  []*eval.Expr
	// Recheck has the volatile conditions that the input has met. They are evaluated again if their columns have changed.
	Recheck []*eval.Expr
	// Subqueries, if not nil, adds columns for Where and Change to the row that Existing gives it. It reads no table.
	Subqueries operators.Node
	Existing   *operators.Given
	// Current are the columns that hold the row, in the order of Table.Columns. Where and Change see the values that the
	// transaction reads there, and those of the input in all other columns.
	Current []*eval.Expr
	// NewKey has a value for each column of the key if SET may change one, and the table's rows can move.
	NewKey []*eval.Expr
	// Same are conditions that say that SET leaves a key column as it is. It is an error if one is false.
	Same []*eval.Expr
	// Pinned are the places in Current of the columns from which the input has computed something that Where or Change
	// uses. It is an error if one has changed since.
	Pinned []int
	// Distinct is how many of Key's values tell rows apart. The input is sorted by them, and only the first of equal rows
	// is written. 0: all rows differ.
	Distinct int
	// Partition and Statics are Key and Change for the row that a partition with only static values has.
	Partition, Statics *RowStatement
	// Sweep says that Statics also applies to the partitions that the statement has left without rows.
	Sweep bool

	// FreshKeys says that an INSERT gives each row a random hidden key.
	FreshKeys bool
	// Uses has the columns that the operator's own expressions read, and those of Pinned.
	Uses eval.Set
	// One is nil unless the statement has one row, and needs no operators.
	One *OneWrite

	// MayFailLate says that RETURNING can fail, so that even a single row must not be committed when it is written.
	MayFailLate bool

	Returns bool // the statement has RETURNING
	InSteps bool // RETURNING sees the side effects of Change, so each row is returned before the next is written

	changeUses eval.Set // the columns that Change reads
}

// RowStatement is a CQL write with an expression for each of its bind parameters.
type RowStatement struct {
	Plan    *plan.Plan
	Columns []*schema.Column
	Values  []*eval.Expr
}

// Shape implements operators.Node.
func (w *Write) Shape() operators.Shape {
	s := operators.Shape{Name: w.Kind, Inputs: []*operators.Node{new(operators.Node(w.Input))}, Makes: eval.ColumnsOf(w.Current...)}
	if w.Repeated != nil {
		s.Inputs = append(s.Inputs, &w.Repeated)
	}
	if w.Mixed != nil {
		s.Inputs = append(s.Inputs, &w.Mixed)
	}
	return s
}

// Rows implements operators.Node.
func (w *Write) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	x.Source.(Writer).Write(x, w, need, yield)
}

// Explain implements operators.Explainer.
func (w *Write) Explain(*eval.Run, eval.Set) string {
	line := w.Kind[:1] + strings.ToLower(w.Kind[1:]) + " " + w.Table.Keyspace + "." + w.Table.Name
	if w.Counts != nil {
		line += " by one deletion for each series"
	} else if w.Key != nil {
		line += " by a lightweight transaction for each row"
	}
	return line
}

// Overwrites reports whether it is meant to change or delete rows that exist.
func (w *Write) Overwrites() bool { return w.Kind != "INSERT" || w.Change != nil }

// Intent describes the write to its transaction.
func (w *Write) Intent() plan.Intent {
	intent := plan.Intent{Target: w.Table, Deletes: w.Kind == "DELETE", Skips: w.Key != nil && w.Change == nil}
	if w.isBlindUpdate() && w.Change.Plan != nil {
		intent.Overwrites = w.Change.Plan.Intent().Overwrites
	}
	if w.Kind == "UPDATE" && w.Change != nil && w.Change.Plan != nil && !w.Returns && w.NewKey == nil && intent.Overwrites == nil {
		intent.Touches = w.touchedColumns()
	}
	return intent
}

// touchedColumns returns the columns that an UPDATE sets or looks at.
func (w *Write) touchedColumns() (list []row.ColumnID) {
	for _, write := range w.Change.Plan.Writes() {
		for _, cell := range slices.Concat(write.Cells, write.Statics) {
			list = append(list, cell.Column.ID)
		}
	}
	for i, c := range w.Table.Columns {
		if c.Kind >= schema.Static && w.Uses.Has(w.Current[i].Index) {
			list = append(list, c.ID)
		}
	}
	return list
}

// isBlindUpdate reports whether it sets columns of existing rows without looking at any of their values.
func (w *Write) isBlindUpdate() bool {
	if w.Kind != "UPDATE" || w.Change == nil || len(w.Where)+len(w.Recheck)+len(w.Pinned)+len(w.NewKey) > 0 {
		return false
	}
	for i, c := range w.Table.Columns {
		if c.Kind >= schema.Static && w.changeUses.Has(w.Current[i].Index) {
			return false
		}
	}
	return true
}

// uses returns the columns that the operator's own expressions read.
func (w *Write) uses() eval.Set {
	used := eval.ColumnsOf(slices.Concat(w.Where, w.Recheck, w.Same, w.NewKey)...).Or(eval.ColumnsOf(w.Counts))
	if w.Subqueries != nil {
		used = used.Or(usedIn(w.Subqueries))
	}
	for _, s := range []*RowStatement{w.Blind, w.Key, w.Change} {
		if s != nil {
			used = used.Or(eval.ColumnsOf(s.Values...))
		}
	}
	return used
}

// writeBinder is one write that is being bound.
type writeBinder struct {
	*binder
	st     *syntax.Write
	w      *Write
	t      *schema.Table
	with   *scope
	target relation       // the table's columns; empty until the statement reads the table
	scan   *Scan          // of target
	input  operators.Node // of w.Input
}

// write binds a statement, and also returns its RETURNING, or no fields.
func (b *binder) write(st *syntax.Write, s *scope) (*Write, relation) {
	if b.Analyze {
		eval.FailAs("0A000", "EXPLAIN ANALYZE of %s is not supported; use EXPLAIN", st.Kind)
	}
	wb := &writeBinder{binder: b, st: st, with: s}
	for _, f := range st.With {
		wb.with.with = append(slices.Clip(wb.with.with), b.define(f, st.Recursive, wb.with.inner(nil)))
	}
	wb.t = b.writtenTable(st.Table)
	if b.written = wb.t; b.Compound && !wb.t.Transactional() {
		eval.FailAs("0A000", "a statement with INSERT, UPDATE or DELETE inside WITH can write only transactional tables, "+
			"and %s is not transactional: use separate statements", wb.t.FullName())
	}
	wb.w = &Write{Kind: st.Kind, Table: wb.t, Input: &operators.Shared{}, Returns: st.Returning != nil}
	wb.checkIdentity()
	switch {
	case st.Kind == "INSERT":
		wb.insert()
	case wb.t.IsLog():
		eval.FailAs("0A000", "%s", plan.AppendOnly(wb.t, st.Kind))
	case b.Compound || !wb.byKey(): // the deletion of a range would include the rows of the other writes
		wb.change()
		wb.w.Scan = wb.scan
	}
	r, returned := wb.returning()
	if wb.w.Key != nil && wb.w.Blind == nil {
		wb.w.Pinned = wb.derived()
	}
	narrowWrite(b.plan, wb.t, st.Kind, st.Table.Columns, st.Conflict != nil && st.Set != nil)
	wb.requireUnmask(returned)
	wb.requireSelectMasked()
	wb.w.review(b.plan)
	b.refuseMasksFromThePast()
	wb.w.Uses = wb.w.uses()
	for _, i := range wb.w.Pinned {
		wb.w.Uses = wb.w.Uses.Or(eval.ColumnsOf(wb.w.Current[i]))
	}
	if wb.w.Change != nil {
		wb.w.changeUses = eval.ColumnsOf(wb.w.Change.Values...)
	}
	kept := wb.w.Uses.Or(returned.Without(eval.ColumnsOf(wb.w.Current...)))
	wb.w.Input.Input, wb.w.Input.Columns = wb.input, kept.And(operators.Outputs(wb.input))
	b.readers[wb.w.Input] = 2 // the check and the write: it stays materialized
	if !b.Explain {
		b.AllWrites = append(b.AllWrites, wb.w)
	}
	return wb.w, r
}

// writtenTable looks a table up without requiring the permission to read it.
func (b *binder) writtenTable(f *syntax.From) *schema.Table {
	defer func(needs []plan.Need) { b.plan.Needs = needs }(b.plan.Needs)
	b.at = f.At
	t := b.use(build.Select(b.nameOf(f), nil)).Body.(*plan.Select).Table
	if b.noteTable(f, t.Keyspace); t.Options.IsSequence() {
		eval.FailAs(sqlstate.WrongObjectType, "%s is a sequence: use setval to change it", t.Name)
	}
	return t
}

func (b *writeBinder) keys() []*schema.Column { return slices.Concat(b.t.PartitionKey, b.t.Clustering) }

func (b *binder) columnOf(t *schema.Table, name string) *schema.Column {
	c, ok := t.Column(name)
	if !ok {
		_, err := build.Plan(build.Select(build.NameOf(t), nil, name), b.schema, "") // its error suggests a name
		eval.FailAs("42703", "%v", err)
	}
	return c
}

// read binds the table's columns, for a statement that reads its rows.
func (b *writeBinder) read() {
	b.at = b.st.Table.At
	if b.t.IsCounter() {
		eval.FailAs("0A000", "counter table %s supports only UPDATE … SET c = c + n and DELETE, "+
			"by primary key and without RETURNING", b.t.FullName())
	}
	as := *b.st.Table
	as.Columns = nil
	b.target = b.table(&as).named(&as)
	scan := b.Scans[len(b.Scans)-1]
	b.scan = scan
	for _, c := range b.t.Columns {
		i := slices.IndexFunc(scan.Selectors, func(s Selector) bool { return s.ColumnName() == c.Name })
		if i < 0 { // a hidden key
			i = len(scan.Selectors)
			scan.Selectors = append(scan.Selectors, columnSelector(b.column(c.Name, c.Type), c.Name))
		}
		b.w.Current = append(b.w.Current, scan.Selectors[i].Expr)
	}
}

func (b *writeBinder) current(c *schema.Column) *eval.Expr {
	return b.w.Current[slices.Index(b.t.Columns, c)]
}

// unscanned returns fields for expressions that are not evaluated over a scan, and so cannot use CQL's selectors.
func unscanned(fields []field) []field {
	fields = slices.Clone(fields)
	for i := range fields {
		fields[i].scan = nil
	}
	return fields
}

// keyed plans an UPDATE of s.Columns, or a DELETE if there are none, of the rows that some key columns name. keys has a
// value for each key column. A DELETE is of whole rows, unless deleted names columns.
func (b *writeBinder) keyed(s RowStatement, columns []*schema.Column, keys []*eval.Expr, deleted ...string) *RowStatement {
	b.at = b.st.Table.At
	if table, where := build.NameOf(b.t), build.Equal(build.Names(columns)...); s.Columns != nil {
		s.Plan = b.use(build.Update(table, where, build.Names(s.Columns)...))
	} else {
		s.Plan = b.use(build.Delete(table, where, deleted...))
	}
	s.Columns, s.Values = slices.Concat(s.Columns, columns), slices.Concat(s.Values, keys[:len(columns)])
	return &s
}

// returning binds RETURNING, and also returns the columns that it reads.
func (b *writeBinder) returning() (r relation, reads eval.Set) {
	if b.st.Returning == nil {
		return relation{node: b.w}, nil
	}
	k := b.newBlock(relation{b.w, b.withGenerated(unscanned(b.target.fields))}, b.with)
	k.returns = b
	items := k.items(b.st.Returning)
	r = b.project(relation{k.node, items})
	for n := r.node; n != b.w; n = *n.Shape().Inputs[0] {
		reads = reads.Or(n.Shape().Uses())
	}
	if b.w.Blind != nil && b.w.Key == nil {
		b.readBack(reads)
	}
	// All rows are written before the first is returned, so a client that stops fetching leaves nothing half done.
	r.node = b.materialized(r)
	return r, reads
}

// returnsStoredValues reports whether a tree only passes on constants and values of the write, each at most once. So its
// result is no larger than a row may be.
func (w *Write) returnsStoredValues(root operators.Node) bool {
	list, below := projectionOf(root)
	var read eval.Set
	for _, c := range list {
		e := c.value.Relabelled()
		if e.Op != eval.OpValue && (e.Op != eval.OpColumn || read.Has(e.Index)) {
			return false
		}
		read = read.Or(e.Columns())
	}
	return below == w
}

// requireUnmask keeps a role that sees masks from reading masked columns of the table: the transaction reads clear
// values, and a scan would have the statement write masked ones back.
func (b *writeBinder) requireUnmask(returned eval.Set) {
	if b.w.Current == nil || !b.t.Masked() {
		return
	}
	reads, scans := b.w.uses().Or(returned).Or(usedIn(b.input)), 0
	for _, s := range b.Scans {
		if s.Table.ID == b.t.ID || s.Table.Base != nil && s.Table.Base.ID == b.t.ID {
			scans++
		}
	}
	for i, c := range b.t.Columns {
		copied := scans > 1 && b.w.Change != nil && slices.Contains(b.w.Change.Columns, c)
		if c.Mask != nil && (copied || reads.Has(b.w.Current[i].Index) || slices.Contains(b.w.Pinned, i)) {
			b.plan.Needs = append(b.plan.Needs, plan.Need{May: schema.MayUnmask, On: schema.TableResource(b.t.Keyspace, b.t.Name)})
			return
		}
	}
}

// requireSelectMasked keeps an INSERT from finding a row by the real value of a masked column. That requires what CQL's
// WHERE does. A statement that learns only whether a value is taken is exempt where a plain INSERT would tell as much.
func (b *writeBinder) requireSelectMasked() {
	if b.w.Blind == nil || b.w.Key == nil {
		return
	}
	usesRow := b.w.Change != nil && (b.st.Conflict != nil || !b.w.Unique)
	var sought []*schema.Column
	if usesRow || !RefusesDuplicates(b.t) {
		sought = b.keys()
	}
	if usesRow {
		for _, x := range b.w.Arbiters {
			sought = append(sought, x.Columns(b.t)...)
		}
	}
	if slices.ContainsFunc(sought, func(c *schema.Column) bool { return c.Mask != nil }) {
		on := schema.TableResource(b.t.Keyspace, b.t.Name)
		b.plan.Needs = append(b.plan.Needs, plan.Need{May: schema.MayUnmask | schema.MaySelectMasked, On: on})
	}
}

// usedIn returns the columns that the operators of a tree read.
func usedIn(n operators.Node) eval.Set {
	s := n.Shape()
	used := s.Uses()
	for _, in := range s.Inputs {
		used = used.Or(usedIn(*in))
	}
	return used
}

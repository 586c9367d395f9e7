package plan

import (
	"cmp"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxTransactionStatements bounds the LETs and writes of one BEGIN TRANSACTION.
const MaxTransactionStatements = 4096

// Transaction is a planned BEGIN TRANSACTION. Its expressions find the values of LETs in Env.References.
type Transaction struct {
	Lets       []Let
	References int        // the length of Env.References
	Select     *Select    // what it returns; or
	Returns    []*Expr    // one row; or neither
	If         *Predicate // nil without
	Writes     []*Write
}

// Let reads at most one row. Env.References[Slot] is not null if there is one, and its values follow.
type Let struct {
	Select *Select
	Slot   int
}

// Predicate is a transaction's IF, or a part of it.
type Predicate struct {
	terms []*Predicate
	or    bool

	left   *Expr
	op     cql.Operator
	not    bool
	values []*Expr
	list   *Expr // IN ?
}

// CheckTransactional returns nil if transactions may use a table, and otherwise says how to allow it.
func CheckTransactional(t *schema.Table) error {
	name := t.QuotedName()
	refuse := func(format string, args ...any) error {
		return wire.Errorf(wire.CodeInvalid, format, args...).WithState(sqlstate.NotInPrerequisiteState)
	}
	switch {
	case t.Virtual, t.View != nil:
		return refuse("Transactions cannot use %s, which is a system table or a materialized view", name)
	case t.IsCounter():
		return refuse("Counter columns cannot be accessed within a transaction: %s is a counter table", name)
	case t.Supports(schema.TraitTransactional) != nil:
		return refuse("%v such as %s", t.Supports(schema.TraitTransactional), name)
	case !t.Transactional():
		return refuse("Table %s is not transactional: run ALTER TABLE %[1]s WITH %s = '%s'", name,
			schema.OptionTransactionalMode, schema.ModeMixedReads)
	case t.MigratingSince != 0:
		return refuse("Table %s is still becoming transactional, which requires all nodes to be up and the table to be "+
			"repaired once: try again later. nodedb doctor names the nodes that are down or on standby", name)
	}
	return nil
}

func (c *compiler) transaction(st *cql.Transaction) (*Transaction, error) {
	if n := len(st.Lets) + len(st.Writes); n > MaxTransactionStatements {
		return nil, at(st, "The transaction has %d statements, more than the limit of %d", n, MaxTransactionStatements)
	}
	tx := &Transaction{}
	c.lets = map[string]Let{}
	for _, let := range st.Lets {
		sel, err := c.transactionRead(let.Select)
		if err != nil {
			return nil, err
		}
		if limit := sel.Limit; sel.JSON || !sel.OneRow() && (!sel.Where.onePartition() || limit == nil || !mayBeOne(limit)) {
			return nil, at(let.Select, "SELECT must specify either all primary key elements or all partition key elements and "+
				"LIMIT 1. In both cases partition key elements must be always specified with equality operators; LET assignment %s",
				let.Name.Name)
		}
		if sel.Table.Masked() { // its values may be compared and copied
			c.plan.Needs = append(c.plan.Needs, Need{May: schema.MayUnmask, On: c.guarded(let.Select.Table)})
		}
		tx.Lets = append(tx.Lets, Let{sel, tx.References})
		tx.References += 1 + len(sel.Exprs)
	}
	c.plan.Columns = nil
	if err := c.transactionSelect(st, tx); err != nil {
		return nil, err
	}
	for i, let := range st.Lets { // only now: in a SELECT … FROM, a name is a column
		c.lets[let.Name.Name] = tx.Lets[i]
	}
	err := c.returns(st.Returns, tx)
	if err == nil && st.If != nil {
		tx.If, err = c.predicate(st.If)
	}
	for i := 0; i < len(st.Writes) && err == nil; i++ {
		var w *Write
		w, err = c.transactionWrite(st.Writes[i])
		tx.Writes = append(tx.Writes, w)
	}
	c.plan.PartitionKey = nil
	return tx, err
}

func mayBeOne(limit *Expr) bool { return !limit.Constant() || types.Int32(limit.Value) == 1 }

func (c *compiler) transactionSelect(st *cql.Transaction, tx *Transaction) (err error) {
	if st.Select == nil {
		return nil
	}
	if tx.Select, err = c.transactionRead(st.Select); err == nil && c.table.Masked() {
		err = c.maskedSelect(st.Select)
	}
	return err
}

// checkTransactional points at a table that transactions may not use.
func (c *compiler) checkTransactional(n cql.Name) error {
	t, err := c.lookup(n)
	if err != nil {
		return err
	}
	if err := CheckTransactional(t); err != nil {
		refusal := *wire.From(wire.CodeInvalid, err)
		refusal.Message = where(n.Pos) + refusal.Message
		return &refusal
	}
	return nil
}

func (c *compiler) transactionRead(st *cql.Select) (*Select, error) {
	if err := c.checkTransactional(st.Table); err != nil {
		return nil, err
	}
	switch {
	case len(st.GroupBy) > 0:
		return nil, at(st, "No GROUP BY clause allowed within a transaction")
	case st.AsOf != nil || st.Versions:
		return nil, at(st, "No AS OF SYSTEM TIME clause allowed within a transaction")
	case len(st.OrderBy) > 0:
		return nil, at(st, "No ORDER BY clause allowed within a transaction")
	}
	sel, err := c.selectStatement(st)
	switch {
	case err != nil:
		return nil, err
	case sel.Grouped:
		return nil, at(st, "No aggregation functions allowed within a transaction")
	case sel.Where.Keys == nil:
		return nil, at(st, "Range queries are not allowed for reads within a transaction: restrict the whole partition key")
	case len(sel.Where.Filters) > 0 || sel.Distinct:
		return nil, at(st, "Reads within a transaction select rows by their primary key only, without filtering or DISTINCT")
	}
	return sel, nil
}

// returns compiles a SELECT of references.
func (c *compiler) returns(list []cql.Selector, tx *Transaction) error {
	for _, item := range list {
		if _, whole := c.wholeLet(item.Expr); whole {
			return at(item.Expr, "SELECT references must specify a column.")
		}
		if len(tx.Lets) == 0 {
			return at(item.Expr, "A SELECT without FROM returns the columns of LETs, and the transaction has none")
		}
		x, err := c.selector(item)
		if err != nil {
			return err
		}
		name := item.Alias
		if name == "" {
			name = cql.ColumnName(item.Expr)
		}
		tx.Returns = append(tx.Returns, x)
		c.output(&Select{}, name, x.Type)
	}
	return nil
}

func (c *compiler) transactionWrite(st cql.Statement) (w *Write, err error) {
	switch st := st.(type) {
	case *cql.Insert:
		if err = c.checkTransactional(st.Table); err == nil {
			w, err = c.insert(st)
		}
	case *cql.Update:
		if err = c.checkTransactional(st.Table); err == nil {
			w, err = c.update(st)
		}
	case *cql.Delete:
		if err = c.checkTransactional(st.Table); err == nil {
			w, err = c.delete(st)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case w.If != nil:
		return nil, at(st, "Updates within transactions may not specify their own conditions: use LET and IF … THEN")
	case w.Timestamp != nil:
		return nil, at(st, "Updates within transactions may not specify custom timestamps")
	case w.Where != nil && w.Where.hasReference():
		return nil, at(st, "A primary key column cannot be set or compared to a LET reference: the rows of a transaction "+
			"must be known before it reads")
	}
	return w, nil
}

func (w *Where) hasReference() bool {
	var has func(x *Expr) bool
	has = func(x *Expr) bool { return x != nil && (x.Op == OpReference || slices.ContainsFunc(x.Args, has)) }
	relations := slices.Clone(w.Keys)
	for i := range w.Clustering {
		relations = append(relations, w.Clustering[i].Relations...)
	}
	return slices.ContainsFunc(relations, func(r *Relation) bool {
		return slices.ContainsFunc(slices.Concat(r.List, []Operand{r.Operand}), func(o Operand) bool {
			return has(o.Whole) || slices.ContainsFunc(o.Parts, has)
		})
	})
}

// wholeLet finds the LET that an expression names without a column.
func (c *compiler) wholeLet(e cql.Expr) (let Let, ok bool) {
	if name, is := e.(*cql.Column); is && c.standIns[name] == nil {
		let, ok = c.lets[name.Name]
	}
	return let, ok
}

// reference compiles name.column.
func (c *compiler) reference(let Let, e *cql.Field) (*Expr, error) {
	i := slices.Index(let.Select.Names, e.Name.Name)
	if i < 0 {
		return nil, at(e.Name, "LET %s does not select a column %s%s", e.Of, e.Name.Name, meant(e.Name.Name, let.Select.Names))
	}
	return &Expr{Op: OpReference, Type: let.Select.Exprs[i].Type, Index: let.Slot + 1 + i, Name: e.Name.Name}, nil
}

// listElement compiles list[index] of a reference. It is null beyond the list's end.
func (c *compiler) listElement(of *Expr, e *cql.Element) (*Expr, error) {
	index, err := c.expr(e.Key, types.IntType, "idx("+of.Name+")")
	if err != nil {
		return nil, err
	}
	element := &Function{Name: "[]", Call: func(_ *Env, _ *Expr, args [][]byte) ([]byte, error) {
		for it := of.Type.Elements(args[0]); len(args[1]) == 4 && it.Next(); {
			if it.Index() == int(types.Int32(args[1])) {
				return it.Value(), nil
			}
		}
		return nil, nil
	}}
	return &Expr{Op: OpCall, Type: of.Type.Elems[0], Func: element, Args: []*Expr{of, index}, Name: of.Name}, nil
}

// adjusted compiles column + value and column - value in a transaction, of the row as the earlier writes leave it.
func (c *compiler) adjusted(a *cql.Assignment, col *schema.Column) (*Expr, error) {
	op := byte('+')
	if a.Op == cql.Subtract {
		op = '-'
	}
	by := withoutUnit(col.Type)
	if rank(by) == 0 && !by.IsText() || c.shiftsMicros(col.Type, a.Value) {
		by = types.DurationType
	}
	x := &Expr{Op: OpCall, Name: string(op), at: a.Pos}
	operate := binaryOperator(x, op, col.Type, by)
	if operate == nil || a.Op == cql.Prepend {
		return nil, at(a, "Invalid operation on column %s of type %s: a transaction can add to or subtract from numbers and "+
			"times, and append to texts, as in %[1]s = %[1]s + value", col.Name, col.Type)
	}
	v, err := c.expr(a.Value, by, col.Name)
	if err != nil {
		return nil, err
	}
	// Whether the result passes a CHECK or a unique index tells what the column holds.
	on := schema.TableResource(c.table.Keyspace, c.table.Name)
	if c.plan.Needs = append(c.plan.Needs, Need{May: schema.MaySelect, On: on}); col.Mask != nil {
		c.plan.Needs = append(c.plan.Needs, Need{May: schema.MayUnmask, On: on})
	}
	x.Args = []*Expr{{Op: OpColumn, Type: col.Type, Index: c.ordinal[col], Column: col, Name: col.Name}, v}
	x.Func = &Function{Name: x.Name, Nulls: true, Call: func(env *Env, _ *Expr, args [][]byte) ([]byte, error) {
		switch {
		case args[1] == nil:
			return nil, dberr.With(dberr.NullValue,
				v.Errorf("Invalid null value to add to or subtract from column %s", col.Name))
		case args[0] == nil:
			return nil, nil
		}
		result, err := operate(env, args[0], args[1])
		if err != nil && !isOverflow(err) {
			return nil, v.Errorf("The operation %s %c value failed: %v", col.Name, op, err)
		}
		return result, err
	}}
	return x, nil
}

func (c *compiler) predicate(p *cql.Predicate) (x *Predicate, err error) {
	x = &Predicate{or: p.Or, op: p.Op, not: p.Not}
	for _, term := range p.Terms {
		one, err := c.predicate(term)
		if err != nil {
			return nil, err
		}
		x.terms = append(x.terms, one)
	}
	let, whole := c.wholeLet(p.Left)
	switch {
	case p.Terms != nil:
	case whole && p.Op == cql.IsNotNull:
		x.left = &Expr{Op: OpReference, Type: types.BooleanType, Index: let.Slot}
	case p.Op == cql.IsNotNull:
		x.left, err = c.expr(p.Left, nil, "[condition]")
	case p.Op == cql.In:
		err = c.membership(p, x)
	default:
		err = c.compared(p, x)
	}
	return x, err
}

// compared compiles both sides of a comparison. A literal or a marker takes the type of the other side.
func (c *compiler) compared(p *cql.Predicate, x *Predicate) (err error) {
	var right *Expr
	if typed(p.Left) {
		if x.left, err = c.expr(p.Left, nil, "[condition]"); err == nil {
			right, err = c.comparand(p.Value, x.left)
		}
	} else if right, err = c.expr(p.Value, nil, "[condition]"); err == nil {
		x.left, err = c.comparand(p.Left, right)
	}
	if err != nil {
		return err
	}
	if p.Op != cql.Eq && p.Op != cql.NotEq && x.left.Type.Contains(types.Duration) {
		return at(p, "Slice conditions ( %s ) are not supported on durations", p.Op)
	}
	x.values = []*Expr{right}
	return nil
}

func (c *compiler) membership(p *cql.Predicate, x *Predicate) (err error) {
	if x.left, err = c.expr(p.Left, nil, "[condition]"); err != nil {
		return err
	}
	if p.Value != nil {
		x.list, err = c.expr(p.Value, types.NewList(x.left.Type, true), "in("+x.left.Name+")")
	}
	for i := 0; i < len(p.Values) && err == nil; i++ {
		var v *Expr
		v, err = c.comparand(p.Values[i], x.left)
		x.values = append(x.values, v)
	}
	return err
}

// comparand compiles what is compared with other: a value of its type, or a number of any type beside a number.
func (c *compiler) comparand(e cql.Expr, other *Expr) (*Expr, error) {
	if k, ok := e.(*cql.Constant); ok && k.Type == cql.Null {
		return nil, at(e, "A comparison with null is never true: use IS NULL or IS NOT NULL")
	}
	if typed(e) && rank(other.Type) > 0 {
		if x, err := c.expr(e, nil, other.Name); err == nil && rank(x.Type) > 0 {
			return inUnitOf(other.Type, x), nil
		}
	}
	return c.expr(e, other.Type, other.Name)
}

// Holds evaluates the predicate. A comparison with null is false.
func (p *Predicate) Holds(env *Env) (bool, error) {
	if p.left == nil {
		for _, term := range p.terms {
			if ok, err := term.Holds(env); err != nil || ok == p.or {
				return ok, err
			}
		}
		return !p.or, nil
	}
	left, err := p.left.operand(env)
	if err != nil || p.op == cql.IsNotNull {
		return (left == nil) == p.not, err
	}
	if p.list != nil {
		list, err := p.list.operand(env)
		for it := p.list.Type.Elements(list); err == nil && list != nil && it.Next(); {
			if p.compares(left, p.left.Type, it.Value()) {
				return true, nil
			}
		}
		return false, err
	}
	for _, x := range p.values {
		right, err := x.operand(env)
		if err != nil || p.compares(left, x.Type, right) {
			return err == nil, err
		}
	}
	return false, nil
}

func (e *Expr) operand(env *Env) ([]byte, error) {
	v, err := e.Eval(env)
	if IsUnset(v) {
		return nil, e.Errorf("Invalid 'unset' value in condition")
	}
	return v, err
}

// compares applies the operator to the left value and a right one of a type.
func (p *Predicate) compares(left []byte, t *types.Type, right []byte) bool {
	op := p.op
	if op == cql.In {
		op = cql.Eq
	}
	switch {
	case left == nil || right == nil:
		return false
	case rank(t) == 0 || rank(p.left.Type) == 0 || t.Kind == p.left.Type.Kind:
		return holds(op, compareValues(p.left.Type, left, right))
	case len(left) == 0 || len(right) == 0:
		return holds(op, cmp.Compare(len(left), len(right)))
	}
	a, b := widen(p.left.Type, left), widen(t, right)
	if a.kind == 'f' || b.kind == 'f' {
		return holds(op, cmp.Compare(a.float(), b.float()))
	}
	return holds(op, types.DecimalType.Compare(types.AppendDecimal(nil, a.exact()), types.AppendDecimal(nil, b.exact())))
}

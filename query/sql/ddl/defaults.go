package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file translates DEFAULT and CHECK to CQL, where that can express them.

var (
	// immutable are the calls that a default may have beside casts. They are computed once, so each must always give
	// the same result.
	immutable = strings.Fields("+ - * / % ^ || ARRAY NOT lower upper concat repeat chr abs round pi make_date " +
		"make_interval to_json to_jsonb json_build_object jsonb_build_object json_build_array jsonb_build_array")
	nowFunctions = strings.Fields("now current_timestamp localtimestamp transaction_timestamp statement_timestamp " +
		"clock_timestamp currenttimestamp")
	// clocks give the current time as a value of a type.
	clocks = map[types.Kind]string{types.Timestamp: "currenttimestamp()", types.Date: "currentdate()", types.Time: "currenttime()"}
)

func isConstant(e *syntax.Expr) bool {
	switch e.Kind {
	case syntax.Number, syntax.String, syntax.Null:
		return true
	case syntax.Cast, syntax.Call:
		allowed := e.Kind == syntax.Cast && !e.Args[0].Has(isRelativeText) || slices.Contains(immutable, e.Text)
		return allowed && !slices.ContainsFunc(e.Args, func(arg *syntax.Expr) bool { return !isConstant(arg) })
	}
	return false
}

// isRelativeText reports whether an expression is a text such as 'now'::text. A cast of it reads the clock for each row.
// As in PostgreSQL, an untyped 'now' is read only once.
func isRelativeText(e *syntax.Expr) bool {
	isText := e.Kind == syntax.Cast && storedAs(e.Text) == "text" || e.Kind == syntax.Call && e.Text != "ARRAY"
	return isText && slices.ContainsFunc(e.Args, func(arg *syntax.Expr) bool {
		return arg.Kind == syntax.String && datetime.IsRelative(arg.Text)
	})
}

// columnDefault translates the DEFAULT or the identity of a column.
type columnDefault struct {
	script *script
	table  *schema.Table // may not exist yet
	column *schema.Column
	stored string // the source of an expression from the catalog; "": the expression is in the statement
}

// term returns the default as a CQL term, or "" for NULL.
func (d columnDefault) term(e *syntax.Expr, id *syntax.Identity) (term string, err error) {
	if id != nil {
		return d.identityTerm(id)
	}
	if e == nil {
		return "", nil
	}
	if d.stored == "" {
		d.script.at = e.At
	}
	switch {
	case isConstant(e) && (d.column.Type.HasMicros() || holdsIntervals(d.column.Type)): // CQL's literal would differ
		if term, err = d.script.literalOf(d.table, d.cast(e, castNameOf(d.column))+"::text"); term != "null" {
			term = schema.SQLTerm(term + "::" + castNameOf(d.column))
		}
	case e.Kind == syntax.String && d.column.Type.IsAddress() && !sql.RulesFor(d.script.schema, d.table).Has(dialect.PostgresInput):
		term = types.QuoteString(e.Text) // this table's cast has CQL's meaning
	case isConstant(e):
		term, err = d.script.literalOf(d.table, d.cast(e, castNameOf(d.column)))
	case sql.SequenceIn(e) != "":
		term, err = d.sequenceTerm(e)
	default:
		term, err = d.volatileTerm(e)
	}
	if err == nil && term == "" {
		term, err = d.expressionTerm(e)
	}
	if err != nil {
		return "", err
	}
	if term, err = plan.CheckDefault(d.column, term); err != nil {
		return "", d.script.placed(err)
	}
	return term, nil
}

func holdsIntervals(t *types.Type) bool {
	return t.IsInterval() || slices.ContainsFunc(t.Elems, holdsIntervals)
}

// expressionTerm returns the term that evaluates a default as SQL.
func (d columnDefault) expressionTerm(e *syntax.Expr) (string, error) {
	s, t := d.script, d.table
	text := d.text(e)
	if d.stored == "" {
		text = sql.QualifyReferences(s.schema, s.keyspace, t.Keyspace, text)
	}
	f, err := s.bindFormula(&schema.Table{Keyspace: t.Keyspace, Name: t.Name}, text, d.column) // it must not read a column
	if err == nil && d.stored == "" {                                                          // a default's times are read for each row
		text, err = s.fixLiterals(t, text, slices.DeleteFunc(f.Literals, func(l sql.Literal) bool { return !l.IsBytes() }))
	}
	return schema.SQLTerm(text), err
}

func (d columnDefault) text(e *syntax.Expr) string {
	return cmp.Or(d.stored, d.script.source)[e.At:e.End]
}

func (d columnDefault) cast(e *syntax.Expr, typeName string) string {
	if typeName == "blob" && sql.RulesFor(d.script.schema, d.table).Has(dialect.PostgresInput) { // a cast to blob reads CQL's 0x
		typeName = "bytea"
	}
	return "CAST((" + d.text(e) + ") AS " + typeName + ")"
}

// literalOf evaluates a constant expression by the rules of a table, and returns its value as a CQL literal.
func (s *script) literalOf(t *schema.Table, expression string) (string, error) {
	defer s.rows.memory.ReleaseTo(s.rows.memory.Used())
	text := "SELECT " + expression
	parsed, bad := syntax.Parse(text)
	if bad != nil {
		return "", s.placed(wire.From(wire.CodeSyntax, bad))
	}
	p, err := sql.PrepareFor(t, text, parsed, s.engine.Schema(), s.keyspace)
	if err != nil {
		return "", s.placed(err)
	}
	term := "null"
	err = s.rows.eachRowOf(s.ctx, p, s.params.Level, func(columns []plan.ColumnSpec, row [][]byte) error {
		if row[0] != nil {
			term = string(eval.Stored(columns[0].Type).AppendLiteral(nil, row[0]))
		}
		return nil
	})
	if err != nil {
		return "", s.placed(err)
	}
	return term, nil
}

// volatileTerm returns "" for a default that CQL has no term for.
func (d columnDefault) volatileTerm(e *syntax.Expr) (string, error) {
	kind := d.column.Type.Kind
	if e.Kind == syntax.Cast && len(e.Args) == 1 && storedAs(e.Text) == d.column.Type.String() {
		e = e.Args[0]
	}
	switch name := functionOf(e); {
	case name == "nextval" || name == "identity": // as the catalog of earlier releases has it
		sequence, ok := plan.SequenceOf(&schema.Column{Declaration: schema.Declaration{Default: d.text(e)}})
		if !ok {
			return "", nil
		}
		if sequence.HasOptions() {
			return sequence.Term(), nil
		}
		return d.identityTerm(&syntax.Identity{Start: sequence.Start, Always: sequence.Always, Serial: !sequence.Always})
	case eval.IsTime(d.column.Type) && dialect.TransactionTime.In(d.script.keyspaceOf(d.table)): // CQL's clock does not stand still in a transaction
	case isNow(e) && clocks[kind] != "":
		return clocks[kind], nil
	case (name == "current_date" || name == "currentdate") && kind == types.Date,
		(name == "localtime" || name == "current_time" || name == "currenttime") && kind == types.Time:
		return clocks[kind], nil
	case name == "current_date" && kind == types.Timestamp:
		return "totimestamp(currentdate())", nil
	case name == "now" && kind == types.Timeuuid:
		return "now()", nil
	case name == "gen_random_uuid" || name == "uuid_generate_v4" || name == "uuid":
		if d.column.Type.IsText() {
			return "CAST(uuid() AS text)", nil
		}
		return "uuid()", nil
	case (name == "+" || name == "-") && kind == types.Timestamp && len(e.Args) == 2 && isNow(e.Args[0]) && isConstant(e.Args[1]):
		offset, err := d.script.literalOf(d.table, d.cast(e.Args[1], "interval"))
		return clocks[kind] + " " + name + " " + offset, err
	}
	return "", nil
}

// storedAs returns the CQL type that stores the type of a cast.
func storedAs(name string) string {
	if name == "timestamp" {
		return name
	}
	stored, _ := plan.StoredType(cmp.Or(longNames[name], name)) // it has no modifiers to be wrong
	return stored
}

// functionOf returns the name of a call, also of one without parentheses.
func functionOf(e *syntax.Expr) string {
	switch {
	case e.Kind == syntax.Call:
		return e.Text
	case e.Kind == syntax.Name && len(e.Path) == 1 &&
		(strings.HasPrefix(e.Path[0], "current_") || strings.HasPrefix(e.Path[0], "localtime")):
		return e.Path[0]
	}
	return ""
}

func isNow(e *syntax.Expr) bool {
	if functionOf(e) == "timezone" && len(e.Args) == 2 {
		zone := uncast(e.Args[0])
		return zone.Kind == syntax.String && strings.EqualFold(zone.Text, "utc") && isNow(e.Args[1])
	}
	return slices.Contains(nowFunctions, functionOf(e)) && len(e.Args) == 0
}

// uncast removes the casts that pg_dump writes, which change no value.
func uncast(e *syntax.Expr) *syntax.Expr {
	for e.Kind == syntax.Cast && len(e.Args) == 1 {
		inner := e.Args[0]
		toNumber := e.Text == "numeric" || e.Text == "double"
		if toNumber && inner.Kind != syntax.Number || !toNumber && e.Text != "text" {
			break
		}
		e = inner
	}
	return e
}

// comparisons are CQL's operators, by SQL's.
var comparisons = map[string]string{"=": "=", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">="}

// asRules translates a condition to CHECK terms of columns, which it appends to terms by column name. It reports whether it could.
func asRules(e *syntax.Expr, columns []*schema.Column, terms map[string][]cql.Check) bool {
	switch op := functionOf(e); {
	case op == "AND":
		return !slices.ContainsFunc(e.Args, func(part *syntax.Expr) bool { return !asRules(part, columns, terms) })
	case op == "BETWEEN":
		return addComparison(e.Args[0], ">=", e.Args[1], columns, terms) && addComparison(e.Args[0], "<=", e.Args[2], columns, terms)
	case comparisons[op] != "" && len(e.Args) == 2:
		return addComparison(e.Args[0], comparisons[op], e.Args[1], columns, terms)
	}
	return false
}

func addComparison(left *syntax.Expr, op string, right *syntax.Expr, columns []*schema.Column, terms map[string][]cql.Check) bool {
	subject := ""
	if name := functionOf(left); left.Kind == syntax.Call && len(left.Args) == 1 {
		subject = map[string]string{"length": "LENGTH", "char_length": "LENGTH", "octet_length": "OCTET_LENGTH"}[name]
		if left = left.Args[0]; subject == "" {
			return false
		}
	}
	name, right := uncast(left), uncast(right)
	i := slices.IndexFunc(columns, func(c *schema.Column) bool {
		return name.Kind == syntax.Name && slices.Equal(name.Path, []string{c.Name})
	})
	if i < 0 || columns[i].IsEnum() || columns[i].Collation() != "" || name != left && !columns[i].Type.IsText() {
		return false
	}
	c, term := columns[i], cql.Check{Of: subject, Op: op}
	switch {
	case right.Kind == syntax.String && subject == "" && (c.Type.IsText() || c.Type.Kind == types.Date):
		value := right.Text
		if declared, _, _ := c.TypeName(); declared == "character" { // it is stored without padding
			value = strings.TrimRight(value, " ")
		}
		term.Value = build.Text(value)
	case right.Kind == syntax.Number:
		number := right.Text
		if sign, digits, ok := strings.Cut(number, "."); ok && strings.Trim(sign, "+-") == "" {
			number = sign + "0." + digits // CQL requires a digit before the point
		}
		var err error
		if term.Value, err = cql.ParseTerm(number); err != nil { // the catalog stores the number as it is written
			return false
		}
	default:
		return false
	}
	terms[c.Name] = append(terms[c.Name], term)
	return true
}

// identityTerm returns the default of a serial or identity column. In a database its sequence has a name of its own.
func (d columnDefault) identityTerm(id *syntax.Identity) (string, error) {
	sequence := plan.Sequence{Start: id.Start, Always: id.Always, ByDefault: !id.Always && !id.Serial}
	if k := d.script.keyspaceOf(d.table); dialect.DeclaredNames.In(k) {
		sequence.Name = d.script.freeName(d.table, []string{d.column.Name}, "seq", func(name string) bool { return isTaken(k, name) })
	}
	if id.Sequence != "" {
		sequence.Name = id.Sequence
	}
	if o := id.Options; !o.CountsUp() {
		o.Type = sequence.Numbers(d.column).Type
		numbers := withOptions(schema.Sequence{}, &o)
		if err := numbers.Check(); err != nil {
			return "", d.script.errorf(sqlstate.InvalidParameterValue, "%v", err)
		}
		sequence = sequence.WithNumbers(d.table, d.column, numbers)
	}
	term, err := plan.CheckDefault(d.column, sequence.Term())
	if err != nil {
		return "", d.script.errorf(sqlstate.InvalidParameterValue, "%v", err)
	}
	return term, nil
}

// sequenceTerm returns the default nextval('name'), or "" if it has to be stored as it is written.
func (d columnDefault) sequenceTerm(e *syntax.Expr) (string, error) {
	name, bad := syntax.ParseName(sql.SequenceIn(e))
	if bad != nil || d.stored != "" {
		return "", nil
	}
	switch q, of := sql.FindSequence(d.script.schema, d.script.keyspace, name); {
	case q != nil && of == nil:
		return plan.NextOf(d.table.Keyspace, q), d.script.need(q, plan.MayDraw)
	case of != nil && of == d.column: // the default that it has
		return d.column.Default, nil
	}
	return "", nil
}

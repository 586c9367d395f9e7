package ddl

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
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

// defaultTerm returns the default of a column of a table, which may not exist yet, as a CQL term, or "" for NULL.
func (s *script) defaultTerm(t *schema.Table, c *schema.Column, e *syntax.Expr, id *syntax.Identity) (term string, err error) {
	if id != nil {
		return s.identityTerm(t, c, id)
	}
	if e == nil {
		return "", nil
	}
	switch s.at = e.At; {
	case isConstant(e) && c.InMicroseconds(): // as a number, no other program could read it
		if term, err = s.evaluateText(e, castNameOf(c)); term != "null" {
			term = schema.SQLTerm(term + "::" + castNameOf(c))
		}
	case isConstant(e):
		term, err = s.evaluate(e, castNameOf(c))
	case sql.SequenceIn(e) != "":
		term, err = s.sequenceTerm(t, c, e)
	default:
		term, err = s.volatileTerm(t, c, e)
	}
	if err == nil && term == "" {
		term, err = s.expressionTerm(t, c, e)
	}
	if err != nil {
		return "", err
	}
	if term, err = plan.CheckDefault(c, term); err != nil {
		return "", s.placed(err)
	}
	return term, nil
}

// expressionTerm returns the term that evaluates a default as SQL.
func (s *script) expressionTerm(t *schema.Table, c *schema.Column, e *syntax.Expr) (string, error) {
	text := s.qualified(t, s.source[e.At:e.End])
	_, err := s.bindFormula(&schema.Table{Keyspace: t.Keyspace, Name: t.Name}, text, c) // it must not read a column
	return schema.SQLTerm(text), err
}

// evaluateText returns a constant of a type as a string literal.
func (s *script) evaluateText(e *syntax.Expr, typeName string) (string, error) {
	return s.literalOf("CAST((" + s.source[e.At:e.End] + ") AS " + typeName + ")::text")
}

// evaluate returns a constant of a type as a CQL literal.
func (s *script) evaluate(e *syntax.Expr, typeName string) (string, error) {
	return s.literalOf("CAST((" + s.source[e.At:e.End] + ") AS " + typeName + ")")
}

func (s *script) literalOf(expression string) (string, error) {
	term := "null"
	err := s.eachRow("SELECT "+expression, s.params.Level, func(columns []plan.ColumnSpec, row [][]byte) error {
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
func (s *script) volatileTerm(t *schema.Table, c *schema.Column, e *syntax.Expr) (string, error) {
	kind := c.Type.Kind
	if e.Kind == syntax.Cast && len(e.Args) == 1 && storedAs(e.Text) == c.Type.String() {
		e = e.Args[0]
	}
	switch name := functionOf(e); {
	case name == "nextval" || name == "identity": // as the catalog of earlier releases has it
		sequence, ok := plan.SequenceOf(&schema.Column{Declaration: schema.Declaration{Default: s.source[e.At:e.End]}})
		if !ok {
			return "", nil
		}
		return s.identityTerm(t, c, &syntax.Identity{Start: sequence.Start, Always: sequence.Always, Serial: !sequence.Always})
	case eval.IsTime(c.Type) && inDatabase(s.keyspaceOf(t)): // CQL's clock does not stand still in a transaction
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
		if c.Type.IsText() {
			return "CAST(uuid() AS text)", nil
		}
		return "uuid()", nil
	case (name == "+" || name == "-") && kind == types.Timestamp && len(e.Args) == 2 && isNow(e.Args[0]) && isConstant(e.Args[1]):
		offset, err := s.evaluate(e.Args[1], "interval")
		return clocks[kind] + " " + name + " " + offset, err
	}
	return "", nil
}

// storedAs returns the CQL type that stores the type of a cast.
func storedAs(name string) string {
	if name == "timestamp" {
		return name
	}
	if long := longNames[name]; long != "" {
		name = long
	}
	stored, _ := plan.StoredType(name) // it has no modifiers to be wrong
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
	if i < 0 || columns[i].IsEnum() || name != left && !columns[i].Type.IsText() {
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

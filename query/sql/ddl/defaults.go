package ddl

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file translates DEFAULT and CHECK to CQL, in which they are stored and evaluated.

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
		allowed := e.Kind == syntax.Cast || slices.Contains(immutable, e.Text)
		return allowed && !slices.ContainsFunc(e.Args, func(arg *syntax.Expr) bool { return !isConstant(arg) })
	}
	return false
}

// defaultTerm returns a default as a CQL term, or "" for NULL.
func (s *script) defaultTerm(c *schema.Column, e *syntax.Expr, id *syntax.Identity) (term string, err error) {
	if id != nil {
		return s.identityTerm(c, id)
	}
	if e == nil {
		return "", nil
	}
	if s.at = e.At; isConstant(e) {
		term, err = s.evaluate(e, castNameOf(c))
	} else {
		term, err = s.volatileTerm(c, e)
	}
	if err != nil {
		return "", err
	}
	if term, err = plan.CheckDefault(c, term); err != nil {
		return "", s.placed(err)
	}
	return term, nil
}

// evaluate returns a constant of a type as a CQL literal.
func (s *script) evaluate(e *syntax.Expr, typeName string) (string, error) {
	term := "null"
	query := "SELECT CAST((" + s.source[e.At:e.End] + ") AS " + typeName + ")"
	err := s.eachRow(query, s.params.Level, func(columns []plan.ColumnSpec, row [][]byte) error {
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

func (s *script) volatileTerm(c *schema.Column, e *syntax.Expr) (string, error) {
	kind := c.Type.Kind
	if e.Kind == syntax.Cast && len(e.Args) == 1 && storedAs(e.Text) == c.Type.String() {
		e = e.Args[0]
	}
	switch name := functionOf(e); {
	case name == "nextval" || name == "identity": // as pg_dump copies it from the catalog
		sequence, ok := plan.SequenceOf(&schema.Column{Declaration: schema.Declaration{Default: s.source[e.At:e.End]}})
		if !ok {
			return "", s.errorf(sqlstate.FeatureNotSupported, "sequences are not objects of their own: use a serial or identity column")
		}
		return s.identityTerm(c, &syntax.Identity{Start: sequence.Start, Always: sequence.Always})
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
	return "", s.errorf(sqlstate.FeatureNotSupported, "this DEFAULT is not supported for column %s of type %s: use a constant, "+
		"now() with or without an interval, CURRENT_DATE, LOCALTIME or gen_random_uuid()", c.Name, castNameOf(c))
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

// addCheck translates a condition to CHECK terms of columns, which it appends to terms by column name.
func (s *script) addCheck(e *syntax.Expr, columns []*schema.Column, terms map[string][]cql.Check) error {
	s.at = e.At
	switch op := functionOf(e); {
	case op == "AND":
		for _, part := range e.Args {
			if err := s.addCheck(part, columns, terms); err != nil {
				return err
			}
		}
		return nil
	case op == "BETWEEN":
		if addComparison(e.Args[0], ">=", e.Args[1], columns, terms) && addComparison(e.Args[0], "<=", e.Args[2], columns, terms) {
			return nil
		}
	case comparisons[op] != "" && len(e.Args) == 2:
		if addComparison(e.Args[0], comparisons[op], e.Args[1], columns, terms) {
			return nil
		}
	}
	return s.errorf(sqlstate.FeatureNotSupported, "this CHECK cannot be enforced: a CHECK may only compare a new column, "+
		"or its length(), with a number or a string, and join such comparisons with AND. Remove it, and check in the application")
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
	if i < 0 || name != left && !columns[i].Type.IsText() {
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

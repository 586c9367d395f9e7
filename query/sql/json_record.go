package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// recordFunction is json_to_record or one of its relatives. Each column of its result is an expression over a JSON object.
type recordFunction struct {
	document  *types.Type
	arguments int  // with 2, the first is a row that has the columns and their defaults
	set       bool // the document is an array of objects
}

// recordFunctions is filled by init only.
var recordFunctions = map[string]recordFunction{}

func init() {
	for prefix, t := range map[string]*types.Type{"json": eval.JSONText, "jsonb": eval.JSONB} {
		for name, arguments := range map[string]int{prefix + "_to_record": 1, prefix + "_populate_record": 2} {
			recordFunctions[name] = recordFunction{t, arguments, false}
			recordFunctions[name+"set"] = recordFunction{t, arguments, true}
		}
	}
	for name, f := range recordFunctions {
		define(f.arguments, f.arguments, nil, name) // for the list of functions: the construct comes first
		constructs[name] = f.value
	}
}

// recordColumn is a column of a recordFunction's result.
type recordColumn struct {
	name   string
	absent *eval.Expr                  // its value if the object lacks the name
	parse  func(*eval.Expr) *eval.Expr // makes its value from a text
}

// rows binds a call in FROM. It returns what generates the objects, and the fields of each.
func (f recordFunction) rows(k *block, call *syntax.Expr, as *syntax.From) (g *eval.Generator, fields []field) {
	columns, _ := f.columns(k, call, as)
	if f.set {
		g = k.generator(f.elements(call), call.Text)
	} else {
		g = eval.Once(f.object(k, call))
		g.As = []*eval.Expr{k.column(call.Text, g.Types[0])}
	}
	for _, c := range columns {
		fields = append(fields, field{Expr: c.of(k, call.Text, g.As[0]), name: c.name})
	}
	return g, fields
}

// value binds a call outside FROM, which returns a record.
func (f recordFunction) value(k *block, call *syntax.Expr) *eval.Expr {
	if f.arguments == 1 {
		eval.FailAs(sqlstate.FeatureNotSupported, "could not determine the row type of %s: call it in FROM, "+
			"with a column definition list", call.Text)
	}
	columns, baseIsNull := f.columns(k, call, &syntax.From{})
	object := f.object(k, call)
	var names []string
	var values []*eval.Expr
	for _, c := range columns {
		names, values = append(names, c.name), append(values, c.of(k, call.Text, object))
	}
	record := eval.Record(names, values...)
	isNull := k.function("AND", baseIsNull, eval.IsNull(object))
	return eval.Form(eval.OpCase, record.Type, isNull, eval.Constant(record.Type, nil), record)
}

// elements returns the call that generates the objects of a set.
func (f recordFunction) elements(call *syntax.Expr) *syntax.Expr {
	each := *call
	each.Text, each.Args = eval.TypeName(f.document)+"_array_elements", call.Args[f.arguments-1:]
	return &each
}

func (f recordFunction) object(k *block, call *syntax.Expr) *eval.Expr {
	if f.set {
		return k.setCall(f.elements(call))
	}
	args := k.exprs(call.Args[f.arguments-1:])
	k.overload(call.Text, [][]*types.Type{{documentType(f.document, args[0])}}, args)
	return args[0]
}

// columns returns those of the column definition list or of the first argument, and whether that argument is NULL.
func (f recordFunction) columns(k *block, call *syntax.Expr, as *syntax.From) (list []recordColumn, baseIsNull *eval.Expr) {
	takes(call.Text, len(call.Args), f.arguments, f.arguments)
	base := call.Args[0]
	isNull := base.Kind == syntax.Cast && base.Args[0].Kind == syntax.Null
	switch defined := f.arguments == 1 || isNull && base.Text == "record"; {
	case defined && as.Types == nil:
		eval.FailAs(sqlstate.SyntaxError, "%s requires a column definition list, such as AS x (a int, b text)", call.Text)
	case defined:
		return definedColumns(k, as), constant(boolean, "true")
	case as.Types != nil:
		eval.FailAs(sqlstate.SyntaxError, "a column definition list is redundant: the first argument of %s has the columns", call.Text)
	case isNull:
		return columnsOfRowType(k, base), constant(boolean, "true")
	}
	row := k.expr(base)
	for _, member := range k.fieldsOf(row) {
		list = append(list, recordColumn{member.name, member.Expr, parserLike(k, member.Expr)})
	}
	return list, eval.IsNull(row)
}

// definedColumns binds a column definition list.
func definedColumns(k *block, as *syntax.From) (list []recordColumn) {
	for i, cast := range as.Types {
		c := recordColumn{name: as.Columns[i], absent: k.expr(cast)}
		if slices.Contains(as.Columns[:i], c.name) {
			eval.FailAs("42701", "column name %s is specified more than once", c.name)
		}
		if c.absent.Enum != nil {
			refuseInStoredText(k, "an enum in a column definition list")
		}
		c.absent = eval.Constant(c.absent.Type, nil)
		c.parse = func(input *eval.Expr) *eval.Expr {
			return declared(k.cast(cast, append([]*eval.Expr{withinLength(input, c.name, cast)}, k.exprs(cast.Args[1:])...)))
		}
		list = append(list, c)
	}
	return list
}

// withinLength refuses the texts that a cast to varchar(n) or character(n) would shorten.
func withinLength(input *eval.Expr, name string, cast *syntax.Expr) *eval.Expr {
	c := &schema.Column{Name: name, Type: text}
	switch {
	case len(cast.Args) > 1 && slices.Contains([]string{"varchar", "character", "bpchar"}, cast.Text):
		c.SQLType = "character varying(" + cast.Args[1].Text + ")"
	case cast.Text == "character":
		c.SQLType = "character(1)"
	}
	return fitted(input, c)
}

// columnsOfRowType binds NULL::name, where name is a table.
func columnsOfRowType(k *block, cast *syntax.Expr) (list []recordColumn) {
	refuseInStoredText(k, "the row type of a table")
	name := &syntax.From{At: cast.At, Name: cast.Text}
	if qualifier, rest, ok := strings.Cut(cast.Text, "."); ok {
		name.Keyspace, name.Name = qualifier, rest
	}
	t := k.writtenTable(name)
	for _, c := range t.Declared() {
		null := eval.Constant(ColumnType(c), nil)
		if array := k.storedArray(t, c); array != nil {
			null = eval.Constant(array, nil)
		}
		list = append(list, recordColumn{c.Name, null, func(input *eval.Expr) *eval.Expr {
			value := k.convert(fitted(parserLike(k, null)(input), c), null.Type)
			value.Declared = declaredOf(t, c)
			return value
		}})
	}
	return list
}

// refuseInStoredText keeps out of views and expressions the names that a RENAME would not follow.
func refuseInStoredText(k *block, what string) {
	if len(k.within) > 0 || k.tables != nil || k.inSchema {
		eval.FailAs(sqlstate.FeatureNotSupported, "%s is not supported in a view or in an expression of a table", what)
	}
}

// parserLike returns what converts a text to the type of a value.
func parserLike(k *block, value *eval.Expr) func(*eval.Expr) *eval.Expr {
	return func(input *eval.Expr) *eval.Expr {
		if value.Type.Kind == types.Blob {
			return eval.Bytea(input)
		}
		return withEnum(k.convert(input, value.Type), value.Enum)
	}
}

// of returns the column's value for an object.
func (c recordColumn) of(k *block, function string, object *eval.Expr) *eval.Expr {
	k.charge(4*exprBytes + termBytes*object.Terms())
	value := c.parse(eval.MemberAsInput(function, object, c.name, c.absent.Type))
	if c.absent.Op == eval.OpValue && c.absent.Value.Null[0] {
		return value
	}
	isObject := k.function("=", k.function("json_typeof", object), constant(text, "object"))
	lacks := k.function("AND", isObject, eval.IsNull(k.function("->", object, constant(text, c.name))))
	return k.function("CASE", k.function("OR", eval.IsNull(object), lacks), c.absent, value)
}

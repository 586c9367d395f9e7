package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pgType is a row of pg_type.
type pgType struct {
	oid, array int64
	name, long string
	length     int
	category   string
	io         string // the start of the names of its input and output functions
	element    *pgType
}

const (
	bpcharOID, varcharOID, numericOID, textOID = 1042, 1043, 1700, 25
	varHeader                                  = 4 // PostgreSQL adds it to the modifiers of these types
)

// pgTypes has each type followed by its array type.
var pgTypes = withArrays([]pgType{
	{16, 1000, "bool", "boolean", 1, "B", "bool", nil},
	{17, 1001, "bytea", "bytea", -1, "U", "bytea", nil},
	{18, 1002, "char", `"char"`, 1, "Z", "char", nil},
	{19, 1003, "name", "name", 64, "S", "name", nil},
	{20, 1016, "int8", "bigint", 8, "N", "int8", nil},
	{21, 1005, "int2", "smallint", 2, "N", "int2", nil},
	{22, 1006, "int2vector", "int2vector", -1, "A", "int2vector", nil},
	{23, 1007, "int4", "integer", 4, "N", "int4", nil},
	{24, 1008, "regproc", "regproc", 4, "N", "regproc", nil},
	{25, 1009, "text", "text", -1, "S", "text", nil},
	{26, 1028, "oid", "oid", 4, "N", "oid", nil},
	{28, 1011, "xid", "xid", 4, "U", "xid", nil},
	{30, 1013, "oidvector", "oidvector", -1, "A", "oidvector", nil},
	{114, 199, "json", "json", -1, "U", "json_", nil},
	{194, 0, "pg_node_tree", "pg_node_tree", -1, "Z", "pg_node_tree_", nil},
	{700, 1021, "float4", "real", 4, "N", "float4", nil},
	{701, 1022, "float8", "double precision", 8, "N", "float8", nil},
	{705, 0, "unknown", "unknown", -2, "X", "unknown", nil},
	{869, 1041, "inet", "inet", -1, "I", "inet_", nil},
	{1033, 1034, "aclitem", "aclitem", 12, "U", "aclitem", nil},
	{1042, 1014, "bpchar", "character", -1, "S", "bpchar", nil},
	{1043, 1015, "varchar", "character varying", -1, "S", "varchar", nil},
	{1082, 1182, "date", "date", 4, "D", "date_", nil},
	{1083, 1183, "time", "time without time zone", 8, "D", "time_", nil},
	{1114, 1115, "timestamp", "timestamp without time zone", 8, "D", "timestamp_", nil},
	{1184, 1185, "timestamptz", "timestamp with time zone", 8, "D", "timestamptz_", nil},
	{1186, 1187, "interval", "interval", 16, "T", "interval_", nil},
	{1266, 1270, "timetz", "time with time zone", 12, "D", "timetz_", nil},
	{1700, 1231, "numeric", "numeric", -1, "N", "numeric_", nil},
	{2202, 2207, "regprocedure", "regprocedure", 4, "N", "regprocedure", nil},
	{2205, 2210, "regclass", "regclass", 4, "N", "regclass", nil},
	{2206, 2211, "regtype", "regtype", 4, "N", "regtype", nil},
	{2249, 2287, "record", "record", -1, "P", "record_", nil},
	{2277, 0, "anyarray", "anyarray", -1, "P", "anyarray_", nil},
	{2278, 0, "void", "void", 4, "P", "void_", nil},
	{2950, 2951, "uuid", "uuid", 16, "U", "uuid_", nil},
	{3220, 3221, "pg_lsn", "pg_lsn", 8, "U", "pg_lsn_", nil},
	{3802, 3807, "jsonb", "jsonb", -1, "U", "jsonb_", nil},
	{4089, 4090, "regnamespace", "regnamespace", 4, "N", "regnamespace", nil},
	{4096, 4097, "regrole", "regrole", 4, "N", "regrole", nil},
})

func withArrays(scalars []pgType) (all []*pgType) {
	for _, t := range scalars {
		if all = append(all, &t); t.array != 0 {
			all = append(all, arrayOf(&t))
		}
	}
	return all
}

func arrayOf(t *pgType) *pgType {
	return &pgType{t.array, 0, "_" + t.name, t.long + "[]", -1, choose(t.category == "P", "P", "A"), "array_", t}
}

// EachType goes through the built-in types.
func EachType(f func(oid int64, name, long string)) {
	for _, t := range pgTypes {
		f(t.oid, t.name, t.long)
	}
}

var typesByOID = func() map[int64]*pgType {
	all := map[int64]*pgType{}
	for _, t := range pgTypes {
		all[t.oid] = t
	}
	return all
}()

var typeAliases = map[string]string{"int": "int4", "decimal": "numeric", "float": "float8", "char": "bpchar"}

// typeNamed finds a type by any of its names, ignoring modifiers. It returns nil if there is none.
func typeNamed(name string) *pgType {
	if before, rest, ok := strings.Cut(name, "("); ok {
		_, after, _ := strings.Cut(rest, ")")
		name = before + after
	}
	name = strings.TrimPrefix(strings.Join(strings.Fields(strings.ToLower(name)), " "), PGCatalog+".")
	name = strings.TrimPrefix(name, `"`+PGCatalog+`".`)
	name, isArray := strings.CutSuffix(name, "[]")
	if alias, ok := typeAliases[name]; ok {
		name = alias
	}
	for _, t := range pgTypes {
		if t.long == name || t.name == strings.Trim(name, `"`) {
			return choose(isArray && t.element == nil, typesByOID[t.array], t)
		}
	}
	return nil
}

func (t *pgType) scalar() *pgType { return choose(t.element != nil, t.element, t) }

func (t *pgType) collation() int {
	if t.scalar().name == "name" && t.oid < firstOID {
		return cCollationOID
	}
	return choose(t.scalar().category == "S" || t.io == "pg_node_tree_", defaultCollationOID, 0)
}

func (t *pgType) byValue() bool { return t.length > 0 && t.length <= 8 }

func (t *pgType) alignment() string {
	switch length := t.scalar().length; {
	case length == 8, length != 4 && strings.Contains("TDPC", t.scalar().category):
		return "d"
	case t.element != nil || length == 4 || length == 12 || length == -1:
		return "i"
	case length == 2:
		return "s"
	}
	return "c"
}

func (t *pgType) storage() string {
	if t.oid == numericOID || t.category == "I" {
		return "m"
	}
	return choose(t.length == -1 && !strings.HasSuffix(t.io, "vector"), "x", "p")
}

// format is format_type.
func (t *pgType) format(modifier int64) string {
	switch {
	case modifier < 0:
		return t.long
	case t.element != nil:
		return t.element.format(modifier) + "[]"
	case t.oid == numericOID && modifier >= varHeader:
		return fmt.Sprintf("numeric(%d,%d)", (modifier-varHeader)>>16, (modifier-varHeader)&0xffff)
	case (t.oid == varcharOID || t.oid == bpcharOID) && modifier > varHeader:
		return fmt.Sprintf("%s(%d)", t.long, modifier-varHeader)
	case strings.HasPrefix(t.name, "time"):
		return strings.Replace(t.long, " ", fmt.Sprintf("(%d) ", modifier), 1)
	}
	return t.long
}

// functions returns typinput, typoutput, typreceive, typsend, typmodin, typmodout, typanalyze and typsubscript.
func (t *pgType) functions() [8]string {
	names := [8]string{t.io + "in", t.io + "out", t.io + "recv", t.io + "send"}
	switch of := strings.TrimSuffix(t.scalar().io, "_"); of {
	case "bpchar", "varchar", "numeric", "time", "timetz", "timestamp", "timestamptz", "interval":
		names[4], names[5] = of+"typmodin", of+"typmodout"
	}
	switch t.io {
	case "aclitem":
		names[2], names[3] = "", ""
	case "array_":
		names[6], names[7] = "array_typanalyze", "array_subscript_handler"
	case "int2vector", "oidvector":
		names[7] = "array_subscript_handler"
	case "name":
		names[7] = "raw_array_subscript_handler"
	case "jsonb_":
		names[7] = "jsonb_subscript_handler"
	}
	return names
}

// ioFunctions are the only built-in functions in pg_proc. Drivers recognize types by their names.
var ioFunctions, ioFunctionOIDs = func() (names []string, oids map[string]int) {
	oids = map[string]int{}
	for _, t := range append(slices.Clip(pgTypes), &pgType{io: "enum_"}) {
		for _, name := range t.functions() {
			if name != "" && oids[name] == 0 {
				oids[name], names = firstIOFunction+len(names), append(names, name)
			}
		}
	}
	return names, oids
}()

// firstIOFunction is the OID of ioFunctions[0]. PostgreSQL's releases use no OIDs from 8000 to 9999.
const firstIOFunction = 8000

// attribute is a row of pg_attribute.
type attribute struct {
	name     string
	of       *pgType
	modifier int64
	notNull  bool
	column   *schema.Column // nil unless it is a table's
}

// attributes returns the columns of a relation. They are worked out once for each version of the schema.
func (r *reader) attributes(rel *relation) []attribute {
	lists, _ := r.Session.Get(settings.ListsAsArrays)
	cached := &rel.columns[choose(lists == "on", 1, 0)]
	if known := cached.Load(); known != nil {
		return *known
	}
	var list []attribute
	switch {
	case rel.system != nil:
		for _, c := range rel.system.Columns[:len(rel.system.Columns)-1] {
			of := typeNamed(choose(scalarOf(c.Type) == eval.Char, strings.Replace(c.declared, "char", `"char"`, 1), c.declared))
			list = append(list, attribute{c.Name, of, -1, !c.nullable, nil})
		}
	case rel.kind == "i":
		for i, c := range rel.indexed() {
			a := attribute{name: "expr", of: typesByOID[textOID], modifier: -1}
			if n := rel.on.number(c); n > 0 {
				a = r.attributes(rel.on)[n-1]
			} else if c == nil {
				a.name = cmp.Or(calledFunction(rel.term(i)), a.name)
				a.of = typeOf(r.Binder.ExpressionType(r.x, rel.on.table, &rel.shape.Terms[i].Value))
			}
			list = append(list, attribute{a.name, a.of, a.modifier, false, nil})
		}
	case rel.kind == "S":
		for _, c := range [][2]string{{"last_value", "int8"}, {"log_cnt", "int8"}, {"is_called", "bool"}} {
			list = append(list, attribute{c[0], typeNamed(c[1]), -1, true, nil})
		}
	case rel.kind == "v":
		view := r.view(rel)
		for i, name := range view.Names {
			a := attribute{of: typeOf(r.Binder.TypeOID(view.Types[i])), modifier: -1}
			if i < len(view.Columns) && view.Columns[i] != nil && view.Columns[i].SQLType != "" {
				a = r.attributeOf(view.Tables[i], view.Columns[i])
			}
			list = append(list, attribute{name, a.of, a.modifier, false, nil})
		}
	default:
		for _, c := range rel.table.Declared() {
			list = append(list, r.attributeOf(rel.table, c))
		}
	}
	cached.Store(&list)
	return list
}

// calledFunction returns the name of the function that an expression is a call of, or "".
func calledFunction(text string) string {
	if e, bad := syntax.ParseExpr(text); bad == nil && e.Kind == syntax.Call &&
		strings.HasPrefix(strings.ToLower(text[e.At:]), e.Text+"(") {
		return e.Text
	}
	return ""
}

func typeOf(oid int64) *pgType {
	return choose(typesByOID[oid] != nil, typesByOID[oid], typesByOID[textOID])
}

func (r *reader) attributeOf(t *schema.Table, c *schema.Column) attribute {
	// A partition that has only static values is a row whose clustering columns are NULL.
	notNull := c.NotNull() && (c.Kind != schema.Clustering || len(t.Statics) == 0)
	a := attribute{c.Name, typeOf(r.Binder.ColumnType(t, c)), -1, notNull, c}
	if c.Type.Kind == types.Inet { // it is sent as text
		a.of = typeNamed("inet")
	}
	if c.SQLType == "" {
		return a
	}
	if e := r.enumOf(t, c); e != nil {
		a.of = &e.pgType
	} else if declared := typeNamed(c.Uncollated()); declared != nil {
		a.of = declared
	}
	switch _, modifiers, _ := c.TypeName(); {
	case len(modifiers) == 0:
	case a.of.scalar().oid == numericOID:
		a.modifier = int64(modifiers[0]<<16|append(modifiers, 0)[1]&0xffff) + varHeader
	case a.of.scalar().category == "S":
		a.modifier = int64(modifiers[0]) + varHeader
	default:
		a.modifier = int64(modifiers[0])
	}
	return a
}

// typeOfCQL returns the type of a function's argument or result.
func (r *reader) typeOfCQL(f *function, name string) *pgType {
	return typeOf(r.Binder.TypeOID(eval.Must(f.in.keyspace.Type(name))))
}

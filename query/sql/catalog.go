package sql

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// PostgresVersion is what PostgreSQL's clients are told. Of an old one they ask the least of pg_catalog.
const PostgresVersion = "9.4.26"

// PostgresType is what PostgreSQL's clients take some of CQL's types for.
type PostgresType struct {
	OID        uint32
	Name, Long string
	Of         []*types.Type
}

// PostgresTypes begin with those for all other scalars, and for what has elements.
var PostgresTypes = []PostgresType{
	{25, "text", "text", nil},
	{114, "json", "json", []*types.Type{operators.JSONText}},
	{3802, "jsonb", "jsonb", []*types.Type{operators.JSONB}},
	{16, "bool", "boolean", []*types.Type{boolean}},
	{17, "bytea", "bytea", []*types.Type{types.BlobType}},
	{20, "int8", "bigint", []*types.Type{bigint, types.CounterType}},
	{21, "int2", "smallint", []*types.Type{types.SmallintType, types.TinyintType}},
	{23, "int4", "integer", []*types.Type{types.IntType}},
	{700, "float4", "real", []*types.Type{types.FloatType}},
	{701, "float8", "double precision", []*types.Type{double}},
	{1042, "bpchar", "character", []*types.Type{operators.Bpchar}},
	{1082, "date", "date", []*types.Type{types.DateType}},
	{1083, "time", "time without time zone", []*types.Type{types.TimeType}},
	{1114, "timestamp", "timestamp without time zone", []*types.Type{wallClock, operators.WallColumn}},
	{1184, "timestamptz", "timestamp with time zone", []*types.Type{instant, timestamp}},
	{1186, "interval", "interval", []*types.Type{interval, types.DurationType}},
	{1700, "numeric", "numeric", []*types.Type{decimal, types.VarintType}},
	{2950, "uuid", "uuid", []*types.Type{types.UUIDType, types.TimeuuidType}},
}

// PostgresTypeOf finds a type's.
func PostgresTypeOf(t *types.Type) *PostgresType {
	if array := postgresArrayOf(t); array != nil {
		return array
	}
	for i := range PostgresTypes {
		if slices.ContainsFunc(PostgresTypes[i].Of, t.Equal) {
			return &PostgresTypes[i]
		}
	}
	if stored := operators.Stored(t); stored != t {
		return PostgresTypeOf(stored)
	}
	return &PostgresTypes[min(len(t.Elems), 1)]
}

// catalogs are the tables that tools learn the schema from. They tell what system_schema tells everybody. A column is name:type; one with =value has that in
// all rows, and one that catalogRows doesn't reach is NULL.
var catalogs = map[string]string{
	"information_schema.schemata": "schema_name:text catalog_name:text=nodedb",
	"information_schema.tables":   "table_schema:text table_name:text table_type:text table_catalog:text=nodedb",
	"information_schema.columns": "table_schema:text table_name:text column_name:text ordinal_position:int data_type:text udt_name:text is_nullable:text " +
		"column_default:text table_catalog:text=nodedb",
	"pg_catalog.pg_namespace": "oid:oid nspname:text nspowner:oid",
	"pg_catalog.pg_class": "oid:oid relname:text relnamespace:oid relkind:text=r relowner:oid relam:oid relchecks:int=0 relhasindex:bool=f relhasrules:bool=f " +
		"relhastriggers:bool=f relhasoids:bool=f reltablespace:oid=0 reloftype:oid=0 reltoastrelid:oid=0 relpersistence:text=p relreplident:text=d",
	"pg_catalog.pg_attribute": "attrelid:oid attname:text attnum:int atttypid:oid attnotnull:bool atttypmod:int=-1 attlen:int=-1 attisdropped:bool=f atthasdef:bool=f attcollation:oid=0",
	"pg_catalog.pg_type":      "oid:oid typname:text typnamespace:oid=11 typtype:text=b typnotnull:bool=f typtypmod:int=-1 typbasetype:oid=0 typcollation:oid=0 typarray:oid=0 typelem:oid=0",

	"pg_catalog.pg_attrdef":     "adrelid:oid adnum:int adbin:text",
	"pg_catalog.pg_collation":   "oid:oid collname:text",
	"pg_catalog.pg_description": "objoid:oid objsubid:int classoid:oid description:text",
	"pg_catalog.pg_inherits":    "inhrelid:oid inhparent:oid inhseqno:int",
}

func objectID(path ...string) int64 { return int64(crc32.ChecksumIEEE([]byte(quote(path...)))) }

func (b *binder) catalogRows(wanted string, row func(table string, values ...any)) {
	c := b.schema.Catalog
	row("pg_namespace", 11, "pg_catalog")
	for _, p := range PostgresTypes {
		row("pg_type", p.OID, p.Name)
	}
	for _, ks := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		row("schemata", ks)
		row("pg_namespace", objectID(ks), ks)
		for _, name := range slices.Sorted(maps.Keys(c.Keyspaces[ks].Tables)) {
			t := c.Keyspaces[ks].Tables[name]
			row("tables", ks, name, "BASE TABLE")
			row("pg_class", objectID(ks, name), name, objectID(ks))
			for i, col := range t.Columns {
				p, required := PostgresTypeOf(ColumnType(col)), i < len(t.PartitionKey) || col.Position >= 0 && len(t.Statics) == 0
				row("columns", ks, name, col.Name, i+1, p.Long, p.Name, map[bool]string{true: "NO", false: "YES"}[required])
				row("pg_attribute", objectID(ks, name), col.Name, i+1, p.OID, required)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(c.Keyspaces[ks].SQLViews)) {
			row("tables", ks, name, "VIEW")
			row("pg_class", objectID(ks, name), name, objectID(ks), "v")
			if wanted != "columns" && wanted != "pg_attribute" {
				continue
			}
			for i, f := range b.viewColumns(c.Keyspaces[ks], name) {
				p := PostgresTypeOf(f.Type)
				row("columns", ks, name, f.name, i+1, p.Long, p.Name, "YES")
				row("pg_attribute", objectID(ks, name), f.name, i+1, p.OID, false)
			}
		}
	}
}

// catalog gives one of catalogs, unless the user has a table of that name.
func (b *binder) catalog(f *syntax.From) (r relation, ok bool) {
	columns, ok := catalogs[cmp.Or(f.Keyspace, "pg_catalog")+"."+f.Name]
	if _, own := b.schema.Catalog.Table(cmp.Or(f.Keyspace, b.plan.Session), f.Name); own || !ok && f.Keyspace != "pg_catalog" && f.Keyspace != "information_schema" {
		return r, false
	}
	if !ok {
		operators.Failf("this PostgreSQL catalog table is not supported; "+
			"the supported tables are %s", strings.Join(slices.Sorted(maps.Keys(catalogs)), ", "))
	}
	var rows [][]any
	b.catalogRows(f.Name, func(table string, values ...any) {
		if table == f.Name {
			rows = append(rows, values)
		}
	})
	all := &operators.Batch{N: len(rows)}
	for i, column := range strings.Fields(columns) {
		column, same, _ := strings.Cut(column, "=")
		name, kind, _ := strings.Cut(column, ":")
		c := b.column(name, typeNamed(kind))
		var values []byte
		for _, row := range rows {
			v := operators.Nulls(c.Type, 1)
			if i < len(row) {
				v = operators.Parse(c.Type, fmt.Sprint(row[i]))
			} else if same != "" {
				v = operators.Parse(c.Type, same)
			}
			values = v.AppendElement(values, 0)
		}
		all.Put(c.Index, operators.Decode(values, all.N, []*types.Type{c.Type})[0])
		r.fields = append(r.fields, field{Expr: c, name: name})
	}
	r.node = &operators.Constants{Batch: all}
	return r, true
}

func init() {
	define(0, 0, (*binder).ofCatalog, "version", "current_schema", "current_database", "current_catalog")
	define(1, 3, (*binder).ofCatalog, "format_type", "pg_table_is_visible", "pg_get_userbyid", "pg_get_expr")
}

func (b *binder) ofCatalog(name string, args []*operators.Expr) *operators.Expr {
	null := operators.Constant(text, nil)
	switch b.plan.Qualified = false; name {
	case "version":
		return constant(text, "PostgreSQL "+PostgresVersion+" (nodedb)")
	case "current_schema":
		return constant(text, b.plan.Session)
	case "current_database", "current_catalog":
		return constant(text, "nodedb")
	case "format_type":
		args = args[:1]
		for _, p := range PostgresTypes {
			args = append(args, operators.Integer(int64(p.OID)), constant(text, p.Long))
		}
		return b.function("CASE OF", append(args, null)...)
	case "pg_table_is_visible":
		ks, ok := b.schema.Catalog.Keyspace(b.plan.Session)
		if args = append(args[:1], operators.Integer(-1)); !ok {
			return constant(boolean, "true") // who is in no keyspace is shown all
		}
		for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(ks.Tables)), maps.Keys(ks.SQLViews)) {
			args = append(args, operators.Integer(objectID(ks.Name, name)))
		}
		return b.function("IN", args...)
	}
	return null // tables have no owners, and columns no defaults
}

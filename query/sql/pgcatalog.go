package sql

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/pgcatalog"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file binds the relations, functions and types of package pgcatalog.

func init() {
	sqlTypes["oid"], sqlTypes["int2vector"], sqlTypes["oidvector"] = eval.OID, eval.Int2Vector, eval.OIDVector
	sqlTypes["name"], sqlTypes[`"char"`], sqlTypes["aclitem"] = eval.Name, eval.Char, eval.ACLItem
	for _, t := range eval.RegTypes {
		sqlTypes[t.Name] = t
	}
	define(0, many, (*binder).catalogFunction, slices.Collect(maps.Keys(pgcatalog.Functions))...)
	define(1, 1, (*binder).typeOf, "pg_typeof")
	for name, set := range pgcatalog.Sets {
		defineSet(name, func(b *binder, args []*eval.Expr) *eval.Generator {
			b.overload(name, [][]*types.Type{accepting(set.Args, args)}, args)
			for i, t := range set.Args {
				args[i] = b.convert(args[i], t)
			}
			return set.Generator(b.pgCatalog(), args)
		})
	}
	defineSet("_pg_expandarray", (*binder).expandArray)
}

// aliasTypes has PostgreSQL's types by the results of eval.AliasName.
var aliasTypes = func() map[string]*PostgresType {
	all := map[string]*PostgresType{}
	pgcatalog.EachType(func(oid int64, name, long string) {
		all[name] = &PostgresType{OID: uint32(oid), Name: name, Long: long}
	})
	all["_pg_node_tree"], all["_anyarray"] = all["_text"], all["_text"] // PostgreSQL has no such arrays
	return all
}()

// pgCatalog returns the catalog as the statement's session sees it.
func (b *binder) pgCatalog() *pgcatalog.Catalog {
	s := *b.schema
	s.Memory, s.Settings = nil, (&settings.Session{Postgres: true}).Clone()
	s.Settings.Values[settings.ListsAsArrays], _ = b.session().Get(settings.ListsAsArrays)
	return &pgcatalog.Catalog{Schema: s.Catalog, Session: b.session(), Path: b.searchPath(), Binder: catalogBinder{s}}
}

// CatalogTable finds a relation of the catalog. It returns nil if there is none, or the user has a table of that name.
func CatalogTable(s *plan.Schema, session, keyspace, name string) *pgcatalog.Table {
	t := pgcatalog.Find(cmp.Or(keyspace, pgcatalog.PGCatalog), name)
	if t == nil && keyspace == "" && s.Settings != nil && slices.Contains(s.Settings.Path, pgcatalog.InformationSchema) {
		t = pgcatalog.Find(pgcatalog.InformationSchema, name)
	}
	keyspace = cmp.Or(keyspace, s.Resolve(session, name))
	if _, own := s.Catalog.Table(keyspace, name); own && !isOnlyCatalog(s, keyspace) {
		return nil
	}
	return t
}

// isOnlyCatalog reports whether a keyspace must not hide the schema of the catalog that has its name: the session is
// in a database, or an earlier release has let a database create the keyspace.
func isOnlyCatalog(s *plan.Schema, keyspace string) bool {
	return (keyspace == pgcatalog.PGCatalog || keyspace == pgcatalog.InformationSchema) &&
		(s.Settings.OwnDatabase() != "" || s.Catalog.DatabaseOf(keyspace) != "")
}

// catalog gives the rows of a relation of the catalog; false: f names none.
func (b *binder) catalog(f *syntax.From) (r relation, ok bool) {
	t := CatalogTable(b.schema, b.plan.Session, b.nameOf(f).Keyspace, f.Name)
	if t == nil {
		_, own := b.schema.Catalog.Table(f.Keyspace, f.Name)
		if !own && (f.Keyspace == pgcatalog.PGCatalog || f.Keyspace == pgcatalog.InformationSchema) {
			eval.FailAs(sqlstate.UndefinedTable, `the PostgreSQL catalog table %s.%s is not supported; \dt and \dv %s.* in `+
				"psql list the supported tables", f.Keyspace, f.Name, f.Keyspace)
		}
		return r, false
	}
	scan := &pgcatalog.Scan{Catalog: b.pgCatalog(), Table: t}
	for _, c := range t.Columns {
		e := b.column(c.Name, c.Type)
		scan.As = append(scan.As, e.Index)
		r.fields = append(r.fields, field{Expr: e, name: c.Name, keyspace: t.Schema, generated: c.Name == "tableoid"})
	}
	r.node = scan
	return r, true
}

// accepting returns a signature that accepts a text or an OID for regclass and its like.
func accepting(signature []*types.Type, args []*eval.Expr) []*types.Type {
	signature = slices.Clone(signature)
	for i := range min(len(args), len(signature)) {
		if t := args[i].Type; eval.IsReg(signature[i]) && (t.IsText() || t.Equal(eval.OID)) {
			signature[i] = nil
		}
	}
	return signature
}

// catalogFunction chooses an overload.
func (b *binder) catalogFunction(name string, args []*eval.Expr) *eval.Expr {
	var signatures [][]*types.Type
	for _, f := range pgcatalog.Functions[name] {
		signatures = append(signatures, accepting(f.Args, args))
	}
	f := pgcatalog.Functions[name][b.overload(name, signatures, args)]
	for i, t := range f.Args {
		args[i] = b.convert(args[i], t)
	}
	return f.Call(b.pgCatalog(), args...)
}

func (b *binder) typeOf(_ string, args []*eval.Expr) *eval.Expr {
	const unknownOID = 705
	oid := catalogBinder{}.TypeOID(args[0].Type)
	if b.loose[args[0]] {
		oid = unknownOID
	}
	return eval.Constant(eval.RegType, types.AppendInt64(nil, oid))
}

// convertByName is the cast between text and the types that are written as names, or between a type and its alias.
// It returns nil for any other cast.
func (b *binder) convertByName(e *eval.Expr, t *types.Type) *eval.Expr {
	switch {
	case b.isNull(e):
	case eval.IsReg(t) && e.Type.IsText():
		return b.pgCatalog().FromName(b.settle(e), t)
	case t.IsArray() && eval.IsReg(t.Elems[0]) && (e.Type.IsText() || e.Type.Equal(eval.Texts)):
		return b.pgCatalog().FromName(b.convert(e, eval.Texts), t)
	case eval.IsOIDVector(t) && b.loose[e] && e.Op == eval.OpValue:
		return constant(t, eval.OIDVectorAsArray(e.Value.S[0]))
	case (t.IsText() || t.Equal(eval.Texts) && !eval.IsOIDVector(e.Type)) && pgcatalog.PrintsOtherwise(e.Type):
		return b.convert(b.pgCatalog().ToText(e), t)
	case t == eval.Char && e.Type != t && e.Type.IsText() && e.Op != eval.OpParam:
		return eval.Form(eval.OpCast, t, b.function("left", b.convert(e, text), eval.Integer(1)))
	case !b.loose[e] && e.Type != t && e.Type.Equal(t) && eval.AliasName(e.Type) != eval.AliasName(t):
		return eval.Form(eval.OpCast, cmp.Or(eval.VectorArrays[e.Type], t), e)
	}
	return nil
}

// withNames has a function that prints its argument print regclass and its like as names.
func (b *binder) withNames(e *eval.Expr) *eval.Expr {
	if !pgcatalog.HasNames(e.Type) {
		return e
	}
	return b.pgCatalog().ToText(e)
}

// printed converts the columns of a result that clients expect as names. sent is false for those of a new table.
func (b *binder) printed(r relation, sent bool) relation {
	pads := func(f field) bool { return f.Width > 0 && b.has(dialect.PaddedCharacters) }
	if !slices.ContainsFunc(r.fields, func(f field) bool { return pgcatalog.PrintsOtherwise(f.Type) || pads(f) }) {
		return r
	}
	r.fields = slices.Clone(r.fields)
	for i, f := range r.fields {
		switch prints := pgcatalog.PrintsOtherwise(f.Type); {
		case prints && sent && b.has(dialect.PostgresTypes):
			r.fields[i].Expr = b.pgCatalog().ToResult(f.Expr)
		case prints:
			r.fields[i].Expr = b.pgCatalog().ToText(f.Expr)
		case pads(f):
			r.fields[i].Expr = eval.Padded(f.Expr, int64(f.Width))
		}
	}
	return b.project(r)
}

// fromZero binds the array functions that notice that an int2vector or an oidvector starts at 0, and a subscript of a
// name. It returns nil for all else.
func (b *binder) fromZero(name string, args []*eval.Expr) *eval.Expr {
	t := args[0].Type
	if !eval.IsZeroBased(t) && (t != eval.Name || name != "[]") {
		return nil
	}
	one := constant(types.IntType, "1")
	switch name {
	case "[]", "[:]":
		for i := 1; i < len(args); i++ {
			args[i] = b.function("+", b.convert(args[i], bigint), one)
		}
		if t == eval.Name {
			return b.function("substr", args[0], args[1], one)
		}
		args[0] = eval.Form(eval.OpCast, types.NewArray(t.Elems[0]), args[0])
		return b.function(name, args...)
	case "array_lower", "array_upper", "array_position":
		if len(args) == 3 { // where the search starts
			args[2] = b.function("+", args[2], one)
		}
		args[0] = eval.Form(eval.OpCast, types.NewArray(t.Elems[0]), args[0])
		return b.function("-", b.function(name, args...), one)
	}
	return nil
}

// subscriptsFromZero is generate_subscripts of an int2vector or an oidvector.
func subscriptsFromZero(x *eval.Run, args []*eval.Vector, i int, emit func([]*eval.Vector, int) bool) bool {
	row := []*eval.Vector{eval.NewVector(types.IntType, 1)}
	return eval.EachSubscript(x, args, i, func(columns []*eval.Vector, j int) bool {
		row[0].I[0] = columns[0].I[j] - 1
		return emit(row, 0)
	})
}

// expandArray is information_schema._pg_expandarray, which numbers the elements of an array from 1.
func (b *binder) expandArray(args []*eval.Expr) *eval.Generator {
	if len(args) != 1 {
		return nil
	}
	array := b.asArray(args[0])
	each := func(x *eval.Run, args []*eval.Vector, i int, emit func([]*eval.Vector, int) bool) bool {
		x.Charge(16 * len(args[0].S[i]))
		elements := args[0].ElementsAt(i)
		columns := []*eval.Vector{elements, eval.NewVector(types.IntType, len(elements.Null))}
		for j := range elements.Null {
			if columns[1].I[j] = int64(j + 1); !emit(columns, j) {
				return false
			}
		}
		return true
	}
	return &eval.Generator{
		Args: []*eval.Expr{array}, Names: []string{"x", "n"}, Types: []*types.Type{array.Type.Elems[0], types.IntType}, Each: each,
	}
}

// catalogBinder implements pgcatalog.Binder.
type catalogBinder struct{ schema plan.Schema }

func (catalogBinder) TypeOID(t *types.Type) int64 {
	return int64(PostgresTypeOf(pgcatalog.ResultType(t)).OID)
}

func (c catalogBinder) ColumnType(t *schema.Table, column *schema.Column) int64 {
	if array := newBinder("", &c.schema, "").storedArray(t, column); array != nil {
		return c.TypeOID(array)
	}
	return c.TypeOID(ColumnType(column))
}

func (c catalogBinder) ExpressionType(x *eval.Run, t *schema.Table, e *schema.Expression) int64 {
	meter := budget.NewMeter(x.Ctx, x.Pool.Memory)
	defer meter.Reset()
	c.schema.Memory = meter
	f, err := BindFormula(&c.schema, t, e.SQL(t), nil)
	if eval.Check(meter.Check()); err != nil {
		return 0
	}
	return c.TypeOID(f.value.Type)
}

func (c catalogBinder) View(x *eval.Run, k *schema.Keyspace, name string) (v pgcatalog.View) {
	meter := budget.NewMeter(x.Ctx, x.Pool.Memory)
	defer meter.Reset()
	c.schema.Memory = meter
	b := newBinder("", &c.schema, k.Name)
	b.tables = &tableUses{depth: 1}
	r, _ := b.stored(k, name) // a view that no longer binds has no columns
	eval.Check(meter.Check())
	for _, f := range r.fields {
		v.Names, v.Types = append(v.Names, f.name), append(v.Types, f.Type)
	}
	if r.node != nil {
		b.Root, b.Columns = r.node, r.exprs()
		for _, origin := range b.findOrigins() {
			v.Tables, v.Columns = append(v.Tables, origin.Table), append(v.Columns, origin.Column)
		}
	}
	for _, use := range b.tables.list {
		if read := [2]string{use.keyspace, use.Name}; !slices.Contains(v.Reads, read) {
			v.Reads = append(v.Reads, read)
		}
	}
	v.Query = syntax.WithoutComments(schema.Unmarked(k.SQLViews[name]))
	source := "CREATE VIEW v " + v.Query
	st, bad := syntax.Parse(source)
	if bad != nil {
		return v
	}
	if v.Query = source[st.Query.At:st.End]; st.View.Columns != nil {
		var columns []string
		for _, column := range st.View.Columns {
			columns = append(columns, eval.QuoteIdent(column))
		}
		v.Query = "SELECT * FROM (" + v.Query + "\n) " + eval.QuoteIdent(name) + " (" + strings.Join(columns, ", ") + ")"
	}
	if schema.HasCQLInput(k.SQLViews[name], b.schema.Catalog.IsFrom06(k.Name)) { // so that a dump keeps the meaning
		v.Query = schema.CQLInputMark + " " + v.Query
	}
	return v
}

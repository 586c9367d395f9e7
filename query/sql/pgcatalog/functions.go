package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Function is one overload of a catalog function.
type Function struct {
	Name   string
	Args   []*types.Type
	Result *types.Type

	strict int // so many arguments must not be NULL
	call   func(r *reader, a arguments) any
}

// Functions has the overloads of each name. It is filled by init functions only.
var Functions = map[string][]*Function{}

// Call applies the function. REQUIRES: the arguments have its types.
func (f *Function) Call(c *Catalog, args ...*eval.Expr) *eval.Expr {
	return eval.RowFunction(f.Name, f.Result, f.strict, func(x *eval.Run, args []*eval.Vector, i int) any {
		return f.call(c.reader(x), arguments{args, i})
	}, args...)
}

// arguments are those of one row.
type arguments struct {
	all []*eval.Vector
	row int
}

func (a arguments) text(n int) string { return a.all[n].S[a.row] }

// number returns an integer, an OID or a boolean; 0 for an argument that was left out.
func (a arguments) number(n int) int64 {
	if n >= len(a.all) {
		return 0
	}
	return a.all[n].I[a.row]
}

var (
	text, boolean, bigint, oid = types.VarcharType, types.BooleanType, types.BigintType, eval.OID
	textArray                  = types.NewArray(text)
)

// define adds an overload to each of some names, and the shorter ones down to least arguments.
func define(names string, least int, call func(r *reader, a arguments) any, result *types.Type, args ...*types.Type) {
	for name := range strings.FieldsSeq(names) {
		for n := least; n <= len(args); n++ {
			Functions[name] = append(Functions[name], &Function{name, args[:n], result, n, call})
		}
	}
}

// of makes a function of the object whose OID is the first argument. It returns NULL for any other OID.
func of[T any](f func(r *reader, object T, a arguments) any) func(*reader, arguments) any {
	return func(r *reader, a arguments) any {
		if object, ok := r.byOID[a.number(0)].(T); ok {
			return f(r, object, a)
		}
		return nil
	}
}

func always(value any) func(*reader, arguments) any {
	return func(*reader, arguments) any { return value }
}

func init() {
	defineNames()
	defineDefinitions()
	defineSizes()
	defineAbsent()
	definePrivileges()
}

func defineNames() {
	define("format_type", 2, func(r *reader, a arguments) any {
		return cmp.Or(r.typeName(a.number(0), choose(a.all[1].Null[a.row], -1, a.number(1))), choose(a.number(0) == 0, "-", "???"))
	}, text, oid, bigint)
	Functions["format_type"][0].strict = 1
	for _, t := range eval.RegTypes {
		define("to_"+t.Name, 1, func(r *reader, a arguments) any {
			found := r.lookup(t, a.text(0))
			return choose[any](found == 0, nil, found)
		}, t, text)
	}
	define("parse_ident", 1, func(_ *reader, a arguments) any {
		parts, rest := parseIdent(a.text(0))
		if parts == nil || rest != "" && (len(a.all) == 1 || a.number(1) != 0) {
			eval.FailAs("22023", "string is not a valid identifier: %.200q", a.text(0))
		}
		return parts
	}, textArray, text, boolean)
	define("oidvectortypes", 1, func(r *reader, a arguments) any {
		var names []string
		for _, oid := range a.all[0].ElementsAt(a.row).I {
			names = append(names, r.typeName(oid, -1))
		}
		return strings.Join(names, ", ")
	}, text, eval.OIDVector)
	define("pg_get_userbyid", 1, func(r *reader, a arguments) any {
		name := r.roleName(a.number(0))
		return choose(name != "", name, fmt.Sprintf("unknown (OID=%d)", a.number(0)))
	}, eval.Name, oid)
	define("pg_encoding_to_char", 1, func(_ *reader, a arguments) any {
		return map[int64]string{0: "SQL_ASCII", 6: "UTF8", 8: "LATIN1"}[a.number(0)]
	}, eval.Name, bigint)
	define("pg_char_to_encoding", 1, func(_ *reader, a arguments) any {
		number, known := map[string]int{"SQL_ASCII": 0, "UTF8": 6, "LATIN1": 8}[strings.ToUpper(a.text(0))]
		return choose(known, number, -1)
	}, types.IntType, text)
	define("pg_client_encoding getdatabaseencoding", 0, always("UTF8"), eval.Name)
	define("pg_table_is_visible", 1, of(func(r *reader, rel *relation, _ arguments) any {
		return len(r.Path) == 0 || r.visible(rel) // psql's \dt shows all tables to a session without a keyspace
	}), boolean, oid)
	define("pg_function_is_visible", 1, func(r *reader, a arguments) any {
		f, own := r.byOID[a.number(0)].(*function)
		return !own || len(r.Path) == 0 || r.inPath(f.in.name)
	}, boolean, oid)
	define("pg_type_is_visible", 1, func(r *reader, a arguments) any {
		e, own := r.byOID[a.number(0)].(*userType)
		return !own || len(r.Path) == 0 || r.inPath(e.in.name)
	}, boolean, oid)
	define("pg_my_temp_schema", 0, func(r *reader, _ arguments) any { return r.namespaceOID(r.Session.Temporary) }, oid)
	define("pg_collation_is_visible pg_operator_is_visible pg_opclass_is_visible pg_conversion_is_visible "+
		"pg_opfamily_is_visible pg_ts_config_is_visible pg_ts_dict_is_visible pg_ts_parser_is_visible "+
		"pg_ts_template_is_visible pg_statistics_obj_is_visible", 1, always(true), boolean, oid)
}

func defineDefinitions() {
	define("pg_get_expr", 2, func(_ *reader, a arguments) any { return a.text(0) }, text, text, oid, boolean)
	define("pg_get_constraintdef", 1, of(func(r *reader, c *constraint, a arguments) any {
		return r.constraintDefinition(c, a.number(1) != 0)
	}), text, oid, boolean)
	define("pg_get_indexdef", 1, of(func(r *reader, x *relation, a arguments) any {
		switch n := a.number(1); {
		case x.kind != "i":
			return nil
		case n == 0:
			return r.indexDefinition(x, a.number(2) != 0)
		case n > 0 && n <= int64(len(x.indexed())):
			return x.element(int(n-1), a.number(2) != 0)
		}
		return ""
	}), text, oid, bigint, boolean)
	view := of(func(r *reader, rel *relation, _ arguments) any { return r.viewDefinition(rel) })
	define("pg_get_viewdef", 1, view, text, eval.RegClass, boolean)
	define("pg_get_viewdef", 2, view, text, eval.RegClass, bigint)
	define("pg_get_function_arguments pg_get_function_identity_arguments", 1, of(func(r *reader, f *function, _ arguments) any {
		return r.arguments(f, true, ", ")
	}), text, oid)
	define("pg_get_function_result", 1, of(func(r *reader, f *function, _ arguments) any {
		return r.typeOfCQL(f, f.Returns).long
	}), text, oid)
	define("pg_get_functiondef", 1, of(func(_ *reader, f *function, _ arguments) any { return f.Create(f.in.keyspace) }), text, oid)
}

func defineSizes() {
	size := func(r *reader, rel *relation, _ arguments) any {
		if rel.kind == "r" && rel.table != nil {
			r.x.Charge(0)
			return r.host.TableBytes(rel.table)
		}
		return choose[any](rel.kind == "v" || rel.system != nil, 0, nil) // the size of an index is not known
	}
	define("pg_table_size pg_relation_size pg_total_relation_size", 1, of(size), bigint, eval.RegClass)
	define("pg_indexes_size", 1, always(nil), bigint, eval.RegClass)
	for _, database := range []*types.Type{text, oid} {
		define("pg_database_size", 1, func(r *reader, a arguments) any {
			total := int64(0)
			for _, rel := range objectsOf(r.Schema, r.Session.Inside(r.databaseIn(a))).relations {
				if rel.kind == "r" && rel.table != nil {
					total += size(r, rel, a).(int64)
				}
			}
			return total
		}, bigint, database)
	}
	define("pg_size_pretty", 1, func(_ *reader, a arguments) any { return prettySize(a.number(0)) }, text, bigint)
	define("pg_size_pretty", 1, func(_ *reader, a arguments) any { // for a sum of sizes
		return prettySize(eval.Parse(bigint, a.all[0].Text(a.row)).I[0])
	}, text, types.DecimalType)
}

// databaseIn returns the database of CREATE DATABASE that the first argument names, or "" for the default one.
func (r *reader) databaseIn(a arguments) string {
	if !a.all[0].Type.IsText() {
		name, _ := r.byOID[a.number(0)].(string)
		return choose(r.databaseOIDs[name] == a.number(0), name, "")
	}
	name := a.text(0)
	if r.databaseOIDs[name] == 0 && name != r.Session.Database && name != dbname.Default {
		eval.FailAs("3D000", "database %.200q does not exist", name)
	}
	return choose(r.databaseOIDs[name] != 0, name, "")
}

// defineAbsent defines the functions of things that nodedb does not have. Tools call them on empty catalogs.
func defineAbsent() {
	define("pg_get_triggerdef pg_get_ruledef", 1, always(nil), text, oid, boolean)
	define("pg_get_partkeydef pg_get_partition_constraintdef pg_get_statisticsobjdef pg_get_statisticsobjdef_columns "+
		"pg_get_function_sqlbody", 1, always(nil), text, oid)
	define("pg_stat_get_numscans", 1, always(nil), bigint, oid)
	define("pg_tablespace_location", 1, always(""), text, oid)
	define("pg_relation_is_publishable pg_is_other_temp_schema", 1, always(false), boolean, oid)
	define("pg_is_in_recovery", 0, always(false), boolean)
	define("acldefault", 2, func(r *reader, a arguments) any {
		kind := map[string]string{"r": "table", "s": "sequence", "n": "schema", "f": "function",
			"d": "database"}[a.text(0)]
		if kind == "" {
			return []string{}
		}
		owner := cmp.Or(r.roleName(a.number(1)), ownerName)
		return []string{aclItem(owner, owner, privileges[kind], false)}
	}, types.NewArray(eval.ACLItem), text, oid)
}

// definePrivilege defines name([role,] object…, privileges). has gets the arguments without the role.
func definePrivilege(name string, has func(r *reader, who *schema.Access, a arguments) any, object ...*types.Type) {
	args := append(slices.Clip(object), text)
	define(name, len(args), func(r *reader, a arguments) any { return has(r, r.me(), a) }, boolean, args...)
	for _, t := range []*types.Type{text, oid} {
		define(name, len(args)+1, func(r *reader, a arguments) any {
			return has(r, r.accessOf(r.roleArgument(a)), arguments{a.all[1:], a.row})
		}, boolean, append([]*types.Type{t}, args...)...)
	}
}

// roleArgument returns the OID of the role that the first argument names.
func (r *reader) roleArgument(a arguments) int64 {
	if !a.all[0].Type.IsText() {
		return a.number(0)
	}
	if r.me() == nil && r.roleOID(a.text(0)) == 0 {
		return anonymousOID // without logins, any name is a user's
	}
	oid := r.roleOID(a.text(0))
	if oid == 0 {
		eval.FailAs("42704", "role %.200q does not exist", a.text(0))
	}
	return oid
}

func definePrivileges() {
	onTable := func(r *reader, who *schema.Access, a arguments) any {
		return of(func(_ *reader, rel *relation, _ arguments) any {
			return anyPrivilege("table", a.text(len(a.all)-1), func(p privilege) bool { return r.allows(rel, who, p) })
		})(r, a)
	}
	on := func(r *reader, kind string, who *schema.Access, resource schema.Resource, a arguments) bool {
		return anyPrivilege(kind, a.text(1), func(p privilege) bool {
			switch {
			case r.Schema.HasPrivileges(resource.Keyspace()):
			case kind == "sequence" && p.needs == schema.MayUse:
				p.needs = schema.MayUpdate
			case p.needs == schema.MayUse, p.needs == schema.MayConnect: // outside databases, all roles have them
				return true
			case p.needs == schema.MayCreateTemporary:
				p.needs = schema.MayCreate
			}
			return who == nil || who.Holds(p.needs, resource)
		})
	}
	definePrivilege("has_table_privilege", onTable, eval.RegClass)
	definePrivilege("has_sequence_privilege", func(r *reader, who *schema.Access, a arguments) any {
		return of(func(_ *reader, rel *relation, _ arguments) any {
			q := rel.asSequence()
			return on(r, "sequence", who, plan.SequenceResource(r.Schema, q.stored, q.column), a)
		})(r, a)
	}, eval.RegClass)
	definePrivilege("has_any_column_privilege", onTable, eval.RegClass)
	definePrivilege("has_column_privilege", onTable, eval.RegClass, text)
	definePrivilege("has_column_privilege", onTable, eval.RegClass, bigint)
	definePrivilege("has_function_privilege", func(r *reader, who *schema.Access, a arguments) any {
		f, own := r.byOID[a.number(0)].(*function)
		return !own || on(r, "function", who, f.Resource(f.in.keyspace.Name), a)
	}, eval.RegProcedure)
	for _, t := range []*types.Type{text, oid} {
		definePrivilege("has_schema_privilege", func(r *reader, who *schema.Access, a arguments) any {
			var number int64
			if t == oid {
				number = a.number(0)
			} else if number = r.namespaceOID(a.text(0)); number == 0 {
				eval.FailAs("3F000", "schema %.200q does not exist", a.text(0))
			}
			if n, ok := r.byOID[number].(*namespace); ok {
				return on(r, "schema", who, schema.SchemaResource(n.keyspaceName()), a)
			}
			return nil
		}, t)
		definePrivilege("has_database_privilege", func(r *reader, who *schema.Access, a arguments) any {
			if name := r.databaseIn(a); name != "" {
				return on(r, "database", who, schema.DatabaseResource(name), a)
			}
			return on(r, "database", who, schema.KeyspaceResource(""), a)
		}, t)
		definePrivilege("pg_has_role", func(r *reader, who *schema.Access, a arguments) any {
			return who == nil || who.Superuser || slices.Contains(who.Roles, r.roleName(r.roleArgument(a)))
		}, t)
	}
}

package pgcatalog

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The rows of information_schema. As in PostgreSQL, it lists only relations on which the role has some privilege.
// It leaves out the catalog's own: nodedb's shell and console take every view in it for a user's.

func init() {
	fill("information_schema_catalog_name", "catalog_name", func(r *reader, emit emit) { emit(r.Session.Database) })
	fill("character_sets", "default_collate_catalog character_set_name=UTF8 character_repertoire=UCS form_of_use=UTF8",
		func(r *reader, emit emit) { emit(r.Session.Database) })
	fill("schemata", "catalog_name schema_name schema_owner", func(r *reader, emit emit) {
		for _, n := range r.namespaces {
			emit(r.Session.Database, n.name, r.ownerOf(schema.SchemaResource(n.keyspaceName())))
		}
	})
	fill("tables", tableName+"table_type is_insertable_into is_typed=NO", func(r *reader, emit emit) {
		r.eachPermitted("rv", func(rel *relation) {
			table := choose(dbname.IsTemporary(rel.in.name), "LOCAL TEMPORARY", "BASE TABLE")
			emit(r.Session.Database, rel.in.name, rel.name, choose(rel.kind == "v", "VIEW", table), yesNo(rel.table != nil))
		})
	})
	fill("views", tableName+"view_definition check_option=NONE is_updatable=NO is_insertable_into=NO is_trigger_updatable=NO "+
		"is_trigger_deletable=NO is_trigger_insertable_into=NO", func(r *reader, emit emit) {
		r.eachPermitted("v", func(rel *relation) {
			emit(r.Session.Database, rel.in.name, rel.name, func() any { return r.viewDefinition(rel) })
		})
	})
	fill("columns", tableName+"column_name ordinal_position column_default is_nullable data_type udt_catalog udt_name "+
		"dtd_identifier is_updatable character_maximum_length character_octet_length numeric_precision numeric_precision_radix "+
		"numeric_scale datetime_precision udt_schema is_generated generation_expression collation_name "+
		"is_identity identity_generation "+
		"identity_start identity_increment identity_maximum identity_minimum identity_cycle is_self_referencing=NO", (*reader).columnRows)
	fillPrivileges()
	fillRoutines()
}

const (
	tableName      = "table_catalog table_schema table_name "
	constraintName = "constraint_catalog constraint_schema constraint_name "
)

func yesNo(yes bool) string { return choose(yes, "YES", "NO") }

func (r *reader) eachPermitted(kinds string, f func(rel *relation)) {
	me := r.me()
	for rel := range r.ofKind(kinds) {
		if rel.system == nil && slices.ContainsFunc(privileges["table"],
			func(p privilege) bool { return r.allows(rel, me, p) }) {
			f(rel)
		}
	}
}

func (r *reader) columnRows(emit emit) {
	database := any(r.Session.Database)
	r.eachPermitted("rv", func(rel *relation) {
		schema, table := any(rel.in.name), any(rel.name)
		for i, a := range r.attributes(rel) {
			var initial any
			if a.column != nil {
				initial = orNull(r.defaultOf(rel.table, a.column))
			}
			length, octets := a.lengths()
			precision, radix, scale := a.precision()
			kind, in, generated := a.of.long, PGCatalog, rel.isGenerated(a.column)
			if e, ok := r.byOID[a.of.oid].(*userType); ok {
				kind, in = "USER-DEFINED", e.in.name
			}
			row := []any{
				database, schema, table, a.name, i + 1, choose(generated, nil, initial), yesNo(!a.notNull),
				choose(a.of.element != nil, "ARRAY", kind), database, a.of.name, strconv.Itoa(i + 1), yesNo(rel.table != nil), length, octets,
				precision, radix, scale, a.secondDigits(), in, choose(generated, "ALWAYS", "NEVER"), choose(generated, initial, nil),
				orNull(a.collationName()),
			}
			if identity := identityOf(a.column); identity == "" || r.sequenceOf[a.column] == nil {
				emit(append(row, "NO", nil, nil, nil, nil, nil, "NO")...)
			} else {
				q := r.sequenceOf[a.column].sequence
				emit(append(row, "YES", choose(identity == "a", "ALWAYS", "BY DEFAULT"), digits(q.Start), digits(q.Increment),
					digits(q.Max), digits(q.Min), choose(q.Cycle, "YES", "NO"))...)
			}
		}
	})
}

func (a *attribute) lengths() (characters, octets any) {
	switch {
	case a.of.category != "S" || a.of.length > 0:
		return nil, nil
	case a.modifier < 0:
		return nil, 1 << 30
	}
	return a.modifier - varHeader, 4 * (a.modifier - varHeader)
}

func (a *attribute) precision() (precision, radix, scale any) {
	switch a.of.name {
	case "int2", "int4", "int8":
		return 8 * a.of.length, 2, 0
	case "float4", "float8":
		return choose(a.of.length == 4, 24, 53), 2, nil
	case "numeric":
		if a.modifier < 0 {
			return nil, 10, nil
		}
		return (a.modifier - varHeader) >> 16, 10, (a.modifier - varHeader) & 0xffff
	}
	return nil, nil, nil
}

func (a *attribute) secondDigits() any {
	switch {
	case a.of.name == "date":
		return 0
	case a.of.category != "D" && a.of.category != "T":
		return nil
	}
	return choose(a.modifier < 0, 6, a.modifier)
}

func fillPrivileges() {
	const columns = tableName + "grantee privilege_type is_grantable grantor"
	each := func(r *reader, f func(rel *relation, p privilege, values []any)) {
		for rel := range r.ofKind("rv") {
			owner := r.owner(rel)
			grant := func(role string, granted []privilege, grantable bool) {
				for _, p := range granted {
					f(rel, p, []any{r.Session.Database, rel.in.name, rel.name, role, p.name, yesNo(grantable), owner})
				}
			}
			if rel.system == nil && owner == r.anonymous() { // it is no role, and so has no grants
				grant(owner, privileges["table"], true)
			}
			r.eachGrant(rel, grant)
		}
	}
	fill("table_privileges role_table_grants", columns+" with_hierarchy", func(r *reader, emit emit) {
		each(r, func(_ *relation, p privilege, values []any) { emit(append(values, yesNo(p.name == "SELECT"))...) })
	})
	fill("column_privileges", columns+" column_name", func(r *reader, emit emit) {
		each(r, func(rel *relation, p privilege, values []any) {
			for _, a := range r.attributes(rel) {
				if strings.Contains("arwx", p.letter) {
					emit(append(values, a.name)...)
				}
			}
		})
	})
}

func fillRoutines() {
	const specific = "specific_catalog specific_schema specific_name "
	fill("routines", specific+"routine_catalog routine_schema routine_name routine_type data_type type_udt_name "+
		"routine_definition external_language is_null_call routine_body=EXTERNAL type_udt_schema=pg_catalog", func(r *reader, emit emit) {
		for _, f := range r.functions {
			result := r.typeOfCQL(f, f.Returns)
			emit(r.Session.Database, f.in.name, f.specificName(), r.Session.Database, f.in.name, f.Name,
				choose[any](f.Aggregate, nil, "FUNCTION"), result.long, result.name, orNull(f.Body),
				orNull(strings.ToUpper(f.Language)), yesNo(!f.Aggregate && !f.CalledOnNull))
		}
	})
	fill("parameters", specific+"ordinal_position parameter_name data_type udt_name parameter_mode=IN udt_schema=pg_catalog",
		func(r *reader, emit emit) {
			for _, f := range r.functions {
				for i, argument := range f.Args {
					t, name := r.typeOfCQL(f, argument), any(nil)
					if i < len(f.ArgNames) {
						name = f.ArgNames[i]
					}
					emit(r.Session.Database, f.in.name, f.specificName(), i+1, name, t.long, t.name)
				}
			}
		})
}

package pgcatalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The rows of pg_catalog. The constants are OIDs of PostgreSQL's: 11 is pg_catalog.

func init() {
	fillRelations()
	fillTypes()
	fillViews()
	fillServer()
}

func fillRelations() {
	fill("pg_namespace", "oid nspname nspacl nspowner", func(r *reader, emit emit) {
		for _, n := range r.namespaces {
			on := schema.SchemaResource(n.keyspaceName())
			emit(n.oid, n.name, func() any { return r.objectACL("schema", on) }, r.roleOID(r.ownerOf(on)))
		}
	})
	fill("pg_class", "oid relname relnamespace relkind relam relhasindex relnatts relchecks relreplident relacl reltablespace "+
		"relhastriggers relhasrules relpersistence relowner reltype reltuples=-1 relispopulated=t", (*reader).classRows)
	fill("pg_attribute", "attrelid attname attnum atttypid atttypmod attlen attndims attbyval attalign attstorage attnotnull "+
		"atthasdef attcollation attidentity attgenerated attstattarget=-1 attcacheoff=-1 attislocal=t", func(r *reader, emit emit) {
		for _, rel := range r.relations {
			for i, a := range r.attributes(rel) {
				t := a.of
				emit(rel.oid, a.name, i+1, t.oid, a.modifier, t.length, t.element != nil && rel.table != nil,
					t.byValue(), t.alignment(), t.storage(),
					a.notNull, rel.defaults[a.column] != 0, a.collation(), identityOf(a.column), choose(rel.isGenerated(a.column), "s", ""))
			}
		}
	})
	fill("pg_attrdef", "oid adrelid adnum adbin", func(r *reader, emit emit) {
		r.eachColumn(func(rel *relation, number int, c *schema.Column) {
			if oid := rel.defaults[c]; oid != 0 {
				emit(oid, rel.oid, number, r.defaultOf(rel.table, c))
			}
		})
	})
}

func (rel *relation) isGenerated(c *schema.Column) bool {
	return c != nil && rel.table.Constraints.GenerationOf(c) != nil
}

// isLinked is relhastriggers. PostgreSQL enforces foreign keys by triggers, so its tools look for them only if it is set.
func (r *reader) isLinked(rel *relation) bool {
	return rel.table != nil && r.Schema.IsLinked(rel.table)
}

func (r *reader) classRows(emit emit) {
	for _, rel := range r.relations {
		checks := 0
		for _, c := range rel.constraints {
			checks += choose(c.check != "", 1, 0)
		}
		method := map[string]int{"r": heapOID, "m": heapOID, "i": methods[rel.method()]}[rel.kind]
		emit(rel.oid, rel.name, rel.in.oid, rel.kind, method, len(rel.indexes) > 0,
			func() any { return len(r.attributes(rel)) }, checks, choose(rel.table != nil, "d", "n"),
			func() any { return r.acl(rel) }, r.tablespaceOIDs[rel.tablespace()], r.isLinked(rel), rel.rule != 0,
			choose(dbname.IsTemporary(rel.in.name), "t", "p"), func() any { return r.roleOID(r.owner(rel)) }, rel.rowType)
	}
}

// ofKind goes through the relations whose kind is one of some letters.
func (r *reader) ofKind(kinds string) func(yield func(*relation) bool) {
	return func(yield func(*relation) bool) {
		for _, rel := range r.relations {
			if strings.Contains(kinds, rel.kind) && !yield(rel) {
				return
			}
		}
	}
}

// eachColumn goes through the columns of tables and materialized views.
func (r *reader) eachColumn(f func(rel *relation, number int, c *schema.Column)) {
	for _, rel := range r.relations {
		if rel.table != nil {
			for i, c := range rel.table.Declared() {
				f(rel, i+1, c)
			}
		}
	}
}

// The OIDs of languages.
const internalOID, sqlOID, firstLanguage = 12, 14, 9000

// languages lists those of the users' functions. Their OIDs start at firstLanguage.
func (r *reader) languages() (names []string) {
	for _, f := range r.functions {
		if !f.Aggregate && !slices.Contains(names, f.Language) {
			names = append(names, f.Language)
		}
	}
	slices.Sort(names)
	return names
}

func fillTypes() {
	fill("pg_type", "oid typname typlen typbyval typtype typcategory typispreferred typelem typarray typalign typstorage "+
		"typcollation typnamespace typrelid typowner typinput typoutput typreceive typsend typmodin typmodout typanalyze "+
		"typsubscript typisdefined=t typdelim=, typtypmod=-1", (*reader).typeRows)
	fill("pg_proc", "oid proname pronamespace prolang prokind proisstrict pronargs prorettype proargtypes proargnames prosrc "+
		"proowner=$owner procost=100 provolatile=v proparallel=u", (*reader).functionRows)
	fill("pg_aggregate", "aggfnoid aggtranstype agginitval aggkind=n aggfinalmodify=r aggmfinalmodify=r", func(r *reader, emit emit) {
		for _, f := range r.functions {
			if f.Aggregate {
				emit(f.oid, r.typeOfCQL(f, f.StateType).oid, orNull(f.InitialText))
			}
		}
	})
	fill("pg_language", "oid lanname lanpltrusted lanowner=$owner", func(r *reader, emit emit) {
		emit(internalOID, "internal", false)
		emit(sqlOID, "sql", true)
		for i, name := range r.languages() {
			emit(firstLanguage+i, name, true)
		}
	})
	fill("pg_collation", "oid collname collprovider collcollate collctype colliculocale collnamespace=11 collowner=$owner "+
		"collisdeterministic=t collencoding=-1", collationRows)
	fill("pg_am", "oid amname amtype", func(_ *reader, emit emit) {
		emit(heapOID, "heap", "t")
		for _, name := range slices.Sorted(maps.Keys(methods)) {
			emit(methods[name], name, "i")
		}
	})
}

func (r *reader) typeRows(emit emit) {
	kinds := map[string]string{"P": "p", "X": "p", "E": "e", "C": "c"} // by category
	elements := map[int64]int64{19: 18, 22: 21, 30: 26}                // of name, int2vector and oidvector
	preferred := strings.Fields("bool text oid float8 inet_ timestamptz_ interval_")
	row := func(t *pgType, in, rel int64, owner func() string) {
		values := []any{
			t.oid, t.name, t.length, t.byValue(), cmp.Or(kinds[t.category], "b"), t.category,
			slices.Contains(preferred, t.io), choose(t.element != nil, t.scalar().oid, elements[t.oid]), t.array,
			t.alignment(), t.storage(), t.collation(), in, rel, func() any { return r.roleOID(owner()) },
		}
		for _, name := range t.functions() {
			values = append(values, ioFunctionOIDs[name])
		}
		emit(values...)
	}
	for _, t := range pgTypes {
		row(t, pgCatalogOID, 0, r.defaultOwner)
	}
	for _, t := range r.userTypes {
		var rel int64
		if t.category == "C" {
			rel = t.of.oid
		}
		row(&t.pgType, t.in.oid, rel, func() string { return r.typeOwner(t) })
	}
}

func (r *reader) functionRows(emit emit) {
	for i, name := range ioFunctions {
		emit(firstIOFunction+i, name, pgCatalogOID, internalOID, "f", true, 0, typeNamed("void").oid, []int64{}, nil, name)
	}
	languages := r.languages()
	for _, f := range r.functions {
		var arguments []int64
		for _, name := range f.Args {
			arguments = append(arguments, r.typeOfCQL(f, name).oid)
		}
		emit(f.oid, f.Name, f.in.oid, choose(f.Aggregate, internalOID, firstLanguage+slices.Index(languages, f.Language)),
			choose(f.Aggregate, "a", "f"), !f.Aggregate && !f.CalledOnNull, len(f.Args), r.typeOfCQL(f, f.Returns).oid,
			arguments, choose[any](len(f.ArgNames) > 0, f.ArgNames, nil), f.Body)
	}
}

func fillViews() {
	for name, kind := range map[string]string{"table": "r", "view": "v", "matview": "m"} {
		columns := map[string]string{
			"r": "hasindexes tablespace hastriggers hasrules=f rowsecurity=f",
			"v": "definition", "m": "definition hasindexes=f ispopulated=t",
		}[kind]
		fill("pg_"+name+"s", "schemaname "+name+"name "+name+"owner "+columns, func(r *reader, emit emit) {
			for rel := range r.ofKind(kind) {
				if kind == "r" {
					emit(rel.in.name, rel.name, r.owner(rel), len(rel.indexes) > 0, orNull(rel.tablespace()),
						r.isLinked(rel))
				} else {
					emit(rel.in.name, rel.name, r.owner(rel), func() any { return r.viewDefinition(rel) })
				}
			}
		})
	}
	fill("pg_indexes", "schemaname tablename indexname indexdef", func(r *reader, emit emit) {
		for x := range r.ofKind("i") {
			emit(x.in.name, x.on.name, x.name, func() any { return r.indexDefinition(x, false) })
		}
	})
	// There are no statistics, so the counters are NULL.
	fill("pg_stat_user_tables pg_stat_all_tables pg_statio_user_tables pg_statio_all_tables", "relid schemaname relname",
		func(r *reader, emit emit) {
			for _, rel := range r.relations {
				if rel.table != nil {
					emit(rel.oid, rel.in.name, rel.name)
				}
			}
		})
	fill("pg_stat_user_indexes pg_stat_all_indexes", "relid indexrelid schemaname relname indexrelname", func(r *reader, emit emit) {
		for x := range r.ofKind("i") {
			emit(x.on.oid, x.oid, x.in.name, x.on.name, x.name)
		}
	})
}

func fillServer() {
	fill("pg_database", "oid datname dattablespace datdba datcollate datctype encoding=6 datlocprovider=c datallowconn=t "+
		"datconnlimit=-1", func(r *reader, emit emit) {
		const usual = "C.UTF-8"
		emit(databaseOID, choose(r.databaseOIDs[r.Session.Database] != 0, dbname.Default, r.Session.Database),
			tablespaceOID, r.roleOID(r.defaultOwner()), usual, usual)
		for _, name := range r.Schema.Databases() {
			properties := r.Schema.Keyspaces[dbname.Keyspace(name, dbname.Public)].Properties
			locale := func(part string) string {
				return cmp.Or(properties[schema.PropertyKey{Kind: schema.DatabaseLocale, Name: part}], usual)
			}
			emit(r.databaseOIDs[name], name, tablespaceOID, r.roleOID(r.ownerOf(schema.DatabaseResource(name))),
				locale("lc_collate"), locale("lc_ctype"))
		}
	})
	fill("pg_tablespace", "oid spcname spcowner=$owner", func(r *reader, emit emit) {
		emit(tablespaceOID, "pg_default")
		for _, name := range slices.Sorted(maps.Keys(r.tablespaceOIDs)) {
			emit(r.tablespaceOIDs[name], name)
		}
	})
	fill("pg_settings", "name setting unit short_desc vartype source boot_val reset_val category=nodedb context=user "+
		"pending_restart=f", func(r *reader, emit emit) {
		for _, d := range settings.All {
			if value, ok := r.Session.Get(d.Name); ok {
				emit(d.Name, value, orNull(d.Unit), d.Description, d.Type, choose(value == d.Default, "default", "session"),
					d.Default, d.Default)
			}
		}
	})
	fill("pg_stat_activity", "datid datname pid usesysid usename application_name query_start wait_event_type wait_event "+
		"query backend_type state=active", (*reader).activityRows)
}

// activityRows shows the queries of other roles to a role that may read system_views.sql_queries.
func (r *reader) activityRows(emit emit) {
	for _, a := range r.host.Activity() {
		if !r.mayRead("system_views", "sql_queries") && a.Role != r.me().Name {
			continue
		}
		session := a.Session.Clone()
		user := choose(a.Role != "", a.Role, session.User)
		application, _ := session.Get("application_name")
		emit(cmp.Or(r.databaseOIDs[session.OwnDatabase()], databaseOID), session.Database,
			choose[any](session.PID != 0, int(session.PID), nil), r.roleOID(user), orNull(user),
			application, a.Start, choose[any](a.Waits, "Client", nil), choose[any](a.Waits, "ClientRead", nil),
			strings.ToValidUTF8(a.Text, "?"), "client backend")
	}
}

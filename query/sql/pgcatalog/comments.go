package pgcatalog

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func (n *namespace) property(kind schema.PropertyKind, name, part string) string {
	if n.keyspace == nil {
		return ""
	}
	return n.keyspace.Properties[schema.PropertyKey{Kind: kind, Name: name, Part: part}]
}

func (rel *relation) comment() string {
	switch q := rel.sequence; {
	case rel.table != nil:
		return rel.table.Options.Comment
	case rel.kind == "i":
		return rel.in.property(schema.IndexComment, rel.on.name, rel.name)
	case q != nil && q.column != nil:
		return rel.in.property(schema.SequenceComment, q.stored.Name, q.column.Name)
	case q != nil:
		return rel.in.property(schema.SequenceComment, rel.name, "")
	}
	return rel.in.property(schema.ViewComment, rel.name, "")
}

// commentOf returns an object's comment, and the OID of the catalog that lists the object.
func commentOf(object any) (comment string, catalog int64) {
	switch o := object.(type) {
	case *relation:
		return o.comment(), classOID
	case *constraint:
		return o.on.in.property(schema.ConstraintComment, o.on.name, o.name), constraintOID
	case *userType:
		return o.in.property(schema.TypeComment, o.name, ""), typeOID
	case *extension:
		return Extensions[o.name].Comment, extensionOID
	case *namespace:
		standard := choose(o.oid == publicOID, "standard public schema", "")
		return cmp.Or(o.property(schema.SchemaComment, "", ""), standard), namespaceOID
	}
	return "", 0
}

// columnComments returns the comments of a relation's columns. It may return nil if there are none.
func (r *reader) columnComments(rel *relation) (list []string) {
	if rel.table != nil {
		for _, c := range rel.table.Declared() {
			list = append(list, c.Comment)
		}
	} else if rel.rule != 0 && rel.in.keyspace.Properties != nil {
		for _, a := range r.attributes(rel) {
			list = append(list, rel.in.property(schema.ViewComment, rel.name, a.name))
		}
	}
	return list
}

func (r *reader) databaseComment(name string) string {
	public := namespace{keyspace: r.Schema.Keyspaces[dbname.Keyspace(name, dbname.Public)]}
	return public.property(schema.DatabaseComment, "", "")
}

func (r *reader) descriptionRows(emit emit) {
	var described []int64
	for oid, object := range r.byOID {
		if comment, _ := commentOf(object); comment != "" {
			described = append(described, oid)
		}
	}
	slices.Sort(described)
	for _, oid := range described {
		comment, catalog := commentOf(r.byOID[oid])
		emit(oid, 0, comment, catalog)
	}
	for _, rel := range r.relations {
		for i, comment := range r.columnComments(rel) {
			if comment != "" {
				emit(rel.oid, i+1, comment, classOID)
			}
		}
	}
}

func init() {
	fill("pg_description", "objoid objsubid description classoid", (*reader).descriptionRows)
	fill("pg_shdescription", "objoid description classoid=1262", func(r *reader, emit emit) {
		for _, name := range r.Schema.Databases() {
			if comment := r.databaseComment(name); comment != "" {
				emit(r.databaseOIDs[name], comment)
			}
		}
	})
	define("obj_description", 1, func(r *reader, a arguments) any {
		comment, catalog := commentOf(r.byOID[a.number(0)])
		if comment == "" || len(a.all) > 1 && r.byOID[catalog].(*relation).name != a.text(1) {
			return nil
		}
		return comment
	}, text, oid, text)
	define("col_description", 2, of(func(r *reader, rel *relation, a arguments) any {
		if n, all := a.number(1), r.columnComments(rel); n >= 1 && n <= int64(len(all)) {
			return orNull(all[n-1])
		}
		return choose(a.number(1) == 0, orNull(rel.comment()), nil)
	}), text, oid, bigint)
	define("shobj_description", 2, func(r *reader, a arguments) any {
		if name := r.databaseIn(a); name != "" && a.text(1) == "pg_database" {
			return orNull(r.databaseComment(name))
		}
		return nil
	}, text, oid, text)
}

package pgcatalog

import (
	"cmp"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// userType is an enum, the row type of a relation, or the array type of either.
type userType struct {
	pgType
	in        *namespace
	of        *relation // nil for an enum and its array
	labels    []string
	labelOIDs []int64
}

// addType adds a type and its array type.
func (o *objects) addType(t *userType, kind string, identity ...string) {
	t.long = quote(t.name)
	array := &userType{pgType: *arrayOf(&t.pgType), in: t.in, of: t.of}
	t.oid = o.assign(t, append([]string{kind}, identity...)...)
	array.oid = o.assign(array, append([]string{kind + "s"}, identity...)...)
	t.array, o.userTypes = array.oid, append(o.userTypes, t, array)
}

func (o *objects) addEnum(in *namespace, name string) {
	e := &userType{pgType: pgType{name: name, length: 4, category: "E", io: "enum_"}, in: in}
	o.addType(e, "enum", in.keyspace.Name, name)
	e.labels = in.keyspace.Enums[name]
	for _, label := range e.labels {
		e.labelOIDs = append(e.labelOIDs, o.assign(label, "label", in.keyspace.Name, name, label))
	}
}

func (o *objects) addRowType(rel *relation) {
	t := &userType{pgType: pgType{name: rel.name, length: -1, category: "C", io: "record_"}, in: rel.in, of: rel}
	o.addType(t, "row", digits(rel.oid))
	rel.rowType = t.oid
}

// findType returns the type with a name for which a test of its schema holds, or nil. Enums come first.
func (o *objects) findType(name string, array bool, in func(*namespace) bool) *userType {
	for i, e := range o.userTypes {
		if e.name == name && in(e.in) {
			return o.userTypes[choose(array && e.element == nil, i+1, i)]
		}
	}
	return nil
}

func (r *reader) typeOwner(t *userType) string {
	if t.of != nil {
		return r.owner(t.of)
	}
	return r.ownerOf(schema.EnumResource(t.in.keyspace.Name, t.scalar().name))
}

// enumOf returns the declared type of a column if that is an enum of this database, or nil.
func (o *objects) enumOf(t *schema.Table, c *schema.Column) *userType {
	e := c.Enum()
	if e == nil {
		return nil
	}
	return o.findType(e.Name, strings.HasSuffix(c.SQLType, "[]"),
		func(n *namespace) bool { return n.keyspace.Name == cmp.Or(e.Keyspace, t.Keyspace) })
}

// typeName is format_type. It returns "" if there is no such type.
func (r *reader) typeName(oid, modifier int64) string {
	if e, ok := r.byOID[oid].(*userType); ok {
		return choose(r.inPath(e.in.name), "", quote(e.in.name)+".") + e.long
	}
	if t := typesByOID[oid]; t != nil {
		return t.format(modifier)
	}
	return ""
}

// lookupType returns the OID of a type's name, or 0.
func (r *reader) lookupType(text string) int64 {
	if found := typeNamed(text); found != nil {
		return found.oid
	}
	text, array := strings.CutSuffix(strings.TrimSpace(text), "[]")
	schemas, name := r.schemasFor(text)
	for _, in := range schemas {
		if e := r.findType(name, array, func(n *namespace) bool { return n.name == in }); e != nil {
			return e.oid
		}
	}
	return 0
}

func init() {
	fill("pg_enum", "oid enumtypid enumsortorder enumlabel", func(r *reader, emit emit) {
		for _, e := range r.userTypes {
			for i, label := range e.labels {
				emit(e.labelOIDs[i], e.oid, float64(i+1), label)
			}
		}
	})
}

package pgcatalog

import (
	"cmp"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// enumIO is the start of the names of an enum's input and output functions. Its values are sent as text.
const enumIO = "text"

// enum is an enum type, or the array type of one.
type enum struct {
	pgType
	in        *namespace
	labels    []string
	labelOIDs []int64
}

func (o *objects) addEnum(in *namespace, name string) {
	e := &enum{pgType: pgType{name: name, long: quote(name), length: 4, category: "E", io: enumIO}, in: in, labels: in.keyspace.Enums[name]}
	array := &enum{pgType: pgType{name: "_" + name, long: e.long + "[]", length: -1, category: "A", io: "array_", element: &e.pgType}, in: in}
	e.oid, array.oid = o.assign(e, "enum", in.keyspace.Name, name), o.assign(array, "enums", in.keyspace.Name, name)
	for _, label := range e.labels {
		e.labelOIDs = append(e.labelOIDs, o.assign(label, "label", in.keyspace.Name, name, label))
	}
	e.array, o.enums = array.oid, append(o.enums, e, array)
}

// findEnum returns the enum with a name for which a test of its schema holds, or nil.
func (o *objects) findEnum(name string, array bool, in func(*namespace) bool) *enum {
	for i, e := range o.enums {
		if e.name == name && in(e.in) {
			return o.enums[choose(array && e.element == nil, i+1, i)]
		}
	}
	return nil
}

// enumOf returns the declared type of a column if that is an enum of this database, or nil.
func (o *objects) enumOf(t *schema.Table, c *schema.Column) *enum {
	e := c.Enum()
	if e == nil {
		return nil
	}
	return o.findEnum(e.Name, strings.HasSuffix(c.SQLType, "[]"),
		func(n *namespace) bool { return n.keyspace.Name == cmp.Or(e.Keyspace, t.Keyspace) })
}

// typeName is format_type. It returns "" if there is no such type.
func (r *reader) typeName(oid, modifier int64) string {
	if e, ok := r.byOID[oid].(*enum); ok {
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
		if e := r.findEnum(name, array, func(n *namespace) bool { return n.name == in }); e != nil {
			return e.oid
		}
	}
	return 0
}

func init() {
	fill("pg_enum", "oid enumtypid enumsortorder enumlabel", func(r *reader, emit emit) {
		for _, e := range r.enums {
			for i, label := range e.labels {
				emit(e.labelOIDs[i], e.oid, float64(i+1), label)
			}
		}
	})
}

package pgcatalog

import (
	"cmp"
	"slices"
	"strings"
)

// operatorClass is a row of pg_opclass. It is only a name: nodedb has one order for each type.
type operatorClass struct {
	name, method string
	of           int64 // the OID of its type
	isDefault    bool
}

// firstClass is the OID of classes[0].
const firstClass = 9500

var classes = func() (all []operatorClass) {
	const anyarrayOID, anyenumOID, jsonbOID = 2277, 3500, 3802
	for _, method := range []string{"btree", "hash"} {
		for name := range strings.FieldsSeq("text bool bpchar bytea date float4 float8 inet int2 int4 int8 interval " +
			"jsonb numeric time timestamp timestamptz uuid") {
			all = append(all, operatorClass{name + "_ops", method, typeNamed(name).oid, true})
		}
		all = append(all, []operatorClass{
			{"array_ops", method, anyarrayOID, true}, {"enum_ops", method, anyenumOID, true},
			{"varchar_ops", method, textOID, false}, {"text_pattern_ops", method, textOID, false},
			{"varchar_pattern_ops", method, textOID, false}, {"bpchar_pattern_ops", method, bpcharOID, false},
		}...)
	}
	return append(all, []operatorClass{
		{"array_ops", "gin", anyarrayOID, true}, {"jsonb_ops", "gin", jsonbOID, true},
		{"jsonb_path_ops", "gin", jsonbOID, false},
		{"gin_trgm_ops", "gin", textOID, false}, {"gist_trgm_ops", "gist", textOID, false},
	}...)
}()

// classOf returns the OID of the class that an index names, or else of the default one for a type. If the method has no
// such class, that of btree stands for it, and at last text_ops.
func classOf(method, named string, t *pgType) int64 {
	family := map[string]string{"A": "array", "E": "enum"}[t.category]
	name := cmp.Or(named, cmp.Or(family, choose(t.oid == varcharOID, "text", t.name))+"_ops")
	for _, method := range []string{method, "btree"} {
		matches := func(c operatorClass) bool { return c.name == name && c.method == method }
		if i := slices.IndexFunc(classes, matches); i >= 0 {
			return int64(firstClass + i)
		}
	}
	return firstClass
}

func init() {
	fill("pg_opclass", "oid opcname opcdefault opcmethod opcintype opcnamespace=11 opcowner=$owner",
		func(_ *reader, emit emit) {
			for i, c := range classes {
				emit(firstClass+i, c.name, c.isDefault, methods[c.method], c.of)
			}
		})
}

package pgcatalog

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Set is a set-returning function of the catalog.
type Set struct {
	Args  []*types.Type
	Names []string
	Types []*types.Type

	rows func(r *reader, a arguments, emit emit)
}

// Sets has the set-returning functions by name.
var Sets = map[string]*Set{
	"pg_get_keywords": {nil, []string{"word"}, []*types.Type{text}, func(_ *reader, _ arguments, emit emit) {
		for _, word := range eval.Keywords {
			emit(word)
		}
	}},
	"pg_options_to_table": {
		[]*types.Type{textArray}, []string{"option_name", "option_value"}, []*types.Type{text, text},
		func(_ *reader, a arguments, emit emit) {
			for _, option := range a.all[0].ElementsAt(a.row).S {
				name, value, found := strings.Cut(option, "=")
				emit(name, choose[any](found, value, nil))
			}
		},
	},
	"pg_partition_ancestors": {
		[]*types.Type{eval.RegClass}, []string{"relid"}, []*types.Type{eval.RegClass}, func(*reader, arguments, emit) {},
	},
	"aclexplode": {
		[]*types.Type{textArray}, []string{"grantor", "grantee", "privilege_type", "is_grantable"},
		[]*types.Type{oid, oid, text, boolean}, (*reader).explode,
	},
}

func (r *reader) explode(a arguments, emit emit) {
	all := slices.Concat(privileges["table"], privileges["schema"], privileges["function"], privileges["database"][1:])
	for _, item := range a.all[0].ElementsAt(a.row).S {
		name, rest := parseIdent(item)
		letters, rest, _ := strings.Cut(rest, "/")
		grantor, _ := parseIdent(rest)
		for _, p := range all {
			if strings.Contains(letters, p.letter) {
				emit(r.roleOID(strings.Join(grantor, ".")), r.roleOID(strings.Join(name, ".")), p.name,
					strings.Contains(letters, p.letter+"*"))
			}
		}
	}
}

// Generator applies the function. REQUIRES: the arguments have its types.
func (s *Set) Generator(c *Catalog, args []*eval.Expr) *eval.Generator {
	g := &eval.Generator{Args: args, Names: s.Names, Types: s.Types}
	g.Each = func(x *eval.Run, args []*eval.Vector, i int, emit func([]*eval.Vector, int) bool) bool {
		var row []*eval.Vector
		for _, t := range s.Types {
			row = append(row, eval.NewVector(t, 1))
		}
		if len(args) > 0 && args[0].Type.IsArray() {
			x.Charge(8 * len(args[0].S[i])) // its elements
		}
		more := true
		s.rows(c.reader(x), arguments{args, i}, func(values ...any) {
			for j, value := range values {
				row[j].Assign(0, value)
			}
			more = more && emit(row, 0)
		})
		return more
	}
	return g
}

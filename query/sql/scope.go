package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// field is a value with the names that it goes by.
type field struct {
	*eval.Expr
	table, name        string
	scan               *Scan         // whose column it is; nil: none's
	postgresName       string        // of an expression without an alias; see namesOf
	database, keyspace string        // as FROM names them
	nullable           *nullableSide // nil outside of outer joins
	plain              bool          // it is the only column of a function, so the name of its table means it too
	hidden             bool          // by USING: it goes by table.name only
	generated          bool          // a hidden key: it can be named, but is not in *
}

// relation is rows with names.
type relation struct {
	node   operators.Node
	fields []field
}

func (r relation) exprs() (list []*eval.Expr) {
	for _, f := range r.fields {
		list = append(list, f.Expr)
	}
	return list
}

// named applies aliases.
func (r relation) named(as *syntax.From) relation {
	r.fields = slices.Clone(r.fields)
	names := as.Columns
	for i := range r.fields {
		f := &r.fields[i]
		f.database, f.keyspace, f.table = as.Database, as.Keyspace, cmp.Or(as.Alias, as.Name)
		if len(names) > 0 && !f.generated {
			f.name, f.postgresName, names = names[0], "", names[1:]
		}
	}
	if len(names) > 0 {
		eval.FailAs(sqlstate.InvalidColumnReference,
			"%s has %d columns, but %d column names were given", as.Alias, len(as.Columns)-len(names), len(as.Columns))
	}
	return r
}

// project computes the fields into new columns.
func (b *binder) project(r relation) relation {
	p := &operators.Project{Input: r.node}
	out := relation{node: p}
	for _, f := range r.fields {
		c := b.columnFor(f.name, b.settle(f.Expr).Type, f.Expr)
		b.loose[c] = b.isNull(f.Expr)
		p.Exprs, p.As = append(p.Exprs, f.Expr), append(p.As, c.Index)
		out.fields = append(out.fields, field{Expr: c, name: f.name, postgresName: f.postgresName})
	}
	return out
}

// scope is what names mean in a part of a query.
type scope struct {
	outer  *scope
	fields []field
	with   []*definition // the innermost last
	block  *block        // whose rows have the fields; may be nil
	before []field       // of the earlier tables of FROM, which only LATERAL and functions see
}

func (s *scope) inner(fields []field) *scope { return &scope{outer: s, fields: fields, with: s.with} }

// is reports whether a field is of a table: t, keyspace.t or database.keyspace.t.
func (f *field) is(table []string) bool {
	switch len(table) {
	case 0:
		return !f.hidden
	case 1:
		return f.table == table[0]
	case 3:
		return f.database == table[0] && f.is(table[1:])
	}
	if f.scan != nil {
		return len(table) == 2 && (f.scan.schema == table[0] || f.keyspace == table[0]) && f.table == table[1]
	}
	return len(table) == 2 && cmp.Or(f.keyspace, table[0]) == table[0] && f.table == table[1]
}

// table gives the fields of the innermost table with a name, or nil. Without a name it gives those of *.
func (s *scope) table(name []string) (fields []field) {
	for _, f := range s.fields {
		if f.is(name) {
			fields = append(fields, f)
		}
	}
	if fields == nil && name != nil && s.outer != nil {
		return s.outer.table(name)
	}
	return fields
}

// lookup finds the field of a path; nil: there is none.
func lookup(fields []field, path ...string) (found *field) {
	for i := range fields {
		if f := &fields[i]; f.name == path[len(path)-1] && f.is(path[:len(path)-1]) {
			if found != nil && !found.Equal(f.Expr) {
				eval.FailAs(sqlstate.AmbiguousColumn,
					"column %s is ambiguous: it may be %s or %s", f.name, quote(found.table, f.name), quote(f.table, f.name))
			}
			found = f
		}
	}
	return found
}

// find gives the field that a path begins with, and the rest: members of a user type.
func (s *scope) find(path []string) (*field, []string) {
	for n := min(len(path), 4); n > 0; n-- {
		for in := s; in != nil; in = in.outer {
			if f := lookup(in.fields, path[:n]...); f != nil {
				return f, path[n:]
			}
		}
	}
	return nil, nil
}

func (s *scope) unknown(path []string) {
	var names []string
	for ; s != nil; s = s.outer {
		for _, f := range s.fields {
			names = append(names, f.name, f.table+"."+f.name)
		}
	}
	name := strings.Join(path, ".")
	state := sqlstate.UndefinedColumn
	if len(path) > 1 && !slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, path[len(path)-2]+".") }) {
		state = sqlstate.UndefinedTable
	}
	eval.FailAs(state, "Undefined column name %s%s", name, plan.Meant(name, names))
}

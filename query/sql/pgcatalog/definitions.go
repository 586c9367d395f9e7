package pgcatalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The texts of pg_get_indexdef, pg_get_viewdef and their like.

func columnList(columns []*schema.Column) string {
	var names []string
	for _, c := range columns {
		names = append(names, quote(c.Name))
	}
	return strings.Join(names, ", ")
}

// checksOf returns a table's CHECK constraints, with their SQL conditions.
func checksOf(t *schema.Table) (list []*constraint) {
	terms := map[string][]string{}
	for _, c := range t.Declared() {
		for _, k := range c.Checks {
			name := t.ConstraintOf(c, k)
			if name == "" {
				continue
			}
			if terms[name] == nil {
				list = append(list, &constraint{name: name})
			}
			terms[name] = append(terms[name], termOf(c, k))
			if in := list[slices.IndexFunc(list, func(o *constraint) bool { return o.name == name })]; !slices.Contains(in.columns, c) {
				in.columns = append(in.columns, c)
			}
		}
	}
	for _, c := range list {
		if c.check = strings.Join(terms[c.name], ") AND ("); len(terms[c.name]) > 1 {
			c.check = "(" + c.check + ")"
		}
	}
	return list
}

func termOf(c *schema.Column, k schema.Check) string {
	name, op := quote(c.Name), strings.Replace(k.Op, "!=", "<>", 1)
	switch k.Of {
	case "":
		return name + " " + op + " " + k.Text
	case "JSON":
		return name + " IS NULL OR " + name + "::json IS NOT NULL"
	case "REGEXP":
		return name + choose(op == "=", " ~ ", " !~ ") + eval.QuoteLiteral("^(?:"+string(k.Value)+")$")
	}
	return fmt.Sprintf("%s(%s) %s %s", strings.ToLower(k.Of), name, op, k.Text)
}

// kind is the constraint's type as information_schema has it.
func (c *constraint) kind() string {
	if c.index == nil {
		return "CHECK"
	}
	return choose(c.index.index == nil, "PRIMARY KEY", "UNIQUE")
}

func (c *constraint) definition(pretty bool) string {
	if c.index != nil {
		return c.kind() + " (" + columnList(c.columns) + ")"
	}
	return choose(pretty, "CHECK ("+c.check+")", "CHECK (("+c.check+"))")
}

func (r *reader) indexDefinition(x *relation, pretty bool) string {
	columns := columnList(x.key)
	if x.index != nil && x.index.Target != schema.IndexValue {
		columns = x.index.On()
	}
	return fmt.Sprintf("CREATE %sINDEX %s ON %s USING %s (%s)", choose(x.isUnique(), "UNIQUE ", ""), quote(x.name),
		choose(pretty, r.shortName(x.on), x.on.qualified()), choose(x.index != nil && x.index.IsGlobal(), "global", "btree"), columns)
}

// viewDefinition returns NULL for a relation that is no view.
func (r *reader) viewDefinition(rel *relation) any {
	switch {
	case rel.kind == "m":
		t := rel.table
		return fmt.Sprintf(" SELECT %s\n   FROM %s\n  WHERE %s;", columnList(t.Declared()),
			r.shortName(r.byName[[2]string{t.Keyspace, t.Base.Name}]), t.View.WhereText(t.Base))
	case rel.kind == "v" && rel.system == nil:
		query, _, _ := r.Binder.View(r.x, rel.in.keyspace, rel.name)
		return " " + query + ";"
	}
	return nil
}

func (r *reader) arguments(f *function, named bool, separator string) string {
	var list []string
	for i, name := range f.Args {
		argument := r.typeOfCQL(f, name).long
		if named && i < len(f.ArgNames) {
			argument = quote(f.ArgNames[i]) + " " + argument
		}
		list = append(list, argument)
	}
	return strings.Join(list, separator)
}

func (rel *relation) comment() string {
	if rel.table == nil {
		return ""
	}
	return rel.table.Options.Comment
}

// prettySize is pg_size_pretty. Below 10240 of a unit, it stays in that unit.
func prettySize(bytes int64) string {
	const limit = 10 << 10
	if -limit < bytes && bytes < limit {
		return fmt.Sprintf("%d bytes", bytes)
	}
	halves, unit := bytes/512, 0
	units := []string{"kB", "MB", "GB", "TB", "PB"}
	for ; unit < len(units)-1 && max(halves, -halves) >= 2*limit-1; unit++ {
		halves /= 1024
	}
	return fmt.Sprintf("%d %s", (halves+choose[int64](halves < 0, -1, 1))/2, units[unit])
}

// OwnTypeOID returns the OID of a type that only the catalog has, or 0.
func OwnTypeOID(t *types.Type) int64 {
	switch {
	case t == eval.Name:
		return typeNamed("name").oid
	case eval.IsZeroBased(t):
		return typeNamed(choose(t == eval.Int2Vector, "int2vector", "oidvector")).oid
	case eval.IsReg(t):
		return typeNamed(t.Name).oid
	}
	return 0
}

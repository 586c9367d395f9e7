package pgcatalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// constraint is a row of pg_constraint.
type constraint struct {
	oid      int64
	name     string
	on       *relation
	columns  []*schema.Column
	notValid bool

	// One of these is set.
	index *relation // of a primary key or a UNIQUE constraint
	link  *schema.Link
	check string
}

// checksOf returns a table's CHECK constraints, with their SQL conditions.
func checksOf(t *schema.Table) (list []*constraint) {
	terms := map[string][]string{}
	for _, c := range t.Declared() {
		for _, k := range c.Checks {
			name := k.ConstraintName(t, c)
			if name == "" {
				continue
			}
			if terms[name] == nil {
				list = append(list, &constraint{name: name})
			}
			terms[name] = append(terms[name], termOf(c, k))
			list[slices.IndexFunc(list, func(o *constraint) bool { return o.name == name })].reads(c)
		}
	}
	for _, c := range list {
		if c.check = strings.Join(terms[c.name], ") AND ("); len(terms[c.name]) > 1 {
			c.check = "(" + c.check + ")"
		}
	}
	for _, k := range t.Constraints.Checks {
		c := &constraint{name: k.Name, check: syntax.WithoutComments(k.Condition.SQL(t)), notValid: k.NotValid}
		c.reads(t.ColumnsAt(k.Condition.Columns)...)
		list = append(list, c)
	}
	return list
}

func (c *constraint) reads(columns ...*schema.Column) {
	for _, column := range columns {
		if !slices.Contains(c.columns, column) {
			c.columns = append(c.columns, column)
		}
	}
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

// kind is the constraint's type as information_schema has it. pg_constraint has its first letter.
func (c *constraint) kind() string {
	switch {
	case c.link != nil:
		return "FOREIGN KEY"
	case c.index == nil:
		return "CHECK"
	}
	return choose(c.index.isPrimary(), "PRIMARY KEY", "UNIQUE")
}

func (c *constraint) deferrable() bool {
	return c.link != nil && c.link.Deferrable || c.index != nil && c.index.shape.Deferrable
}

func (c *constraint) deferred() bool {
	return c.link != nil && c.link.Deferred || c.index != nil && c.index.shape.Deferred
}

func (r *reader) constraintDefinition(c *constraint, pretty bool) string {
	switch {
	case c.link != nil:
		if parent := r.byTable[c.link.Parent]; parent != nil {
			return c.link.Definition(r.shortName(parent))
		}
		return c.link.Definition(dbname.Default + "." + quote(c.link.Parent.Keyspace) + "." + quote(c.link.Parent.Name))
	case c.index != nil:
		return c.kind() + choose(c.index.shape.NullsEqual, " NULLS NOT DISTINCT", "") + " (" + columnList(c.columns) + ")" +
			c.index.shape.Timing()
	}
	check := r.checkCondition(c, pretty)
	return choose(pretty, "CHECK ("+check+")", "CHECK (("+check+"))") + choose(c.notValid, " NOT VALID", "")
}

// referenced returns the index by which a foreign key finds its parents, or nil if that is in another database.
func (r *reader) referenced(l *schema.Link) *relation {
	parent := r.byTable[l.Parent]
	for i := 0; parent != nil && i < len(parent.indexes); i++ {
		if x := parent.indexes[i]; x.index == l.Index || x.index == nil && l.Parent.IsKeyIndex(l.Index) {
			return x
		}
	}
	return nil
}

func (r *reader) constraintRows(emit emit) {
	const actions = "arcnd" // by schema.Action
	for _, c := range r.constraints {
		var index, parent int64
		var parentColumns any
		update, del, match, key := " ", " ", " ", &schema.ForeignKey{}
		if c.index != nil {
			index = c.index.oid
		} else if c.link != nil {
			key = c.link.ForeignKey
			update, del, match = string(actions[key.OnUpdate]), string(actions[key.OnDelete]), choose(key.Full, "f", "s")
			if x := r.referenced(c.link); x != nil {
				index, parent, parentColumns = x.oid, x.on.oid, x.on.numbers(c.link.To)
			}
		}
		emit(c.oid, c.name, c.on.in.oid, c.on.oid, c.on.numbers(c.columns), strings.ToLower(c.kind()[:1]), index,
			choose[any](c.check != "", "("+r.checkCondition(c, false)+")", nil), c.check == "", update, del, match,
			!c.notValid, c.deferrable(), c.deferred(), parent, parentColumns)
	}
}

// eachConstraint goes through the constraints, with the values of constraintName and tableName.
func (r *reader) eachConstraint(f func(c *constraint, names []any)) {
	r.eachPermitted("r", func(rel *relation) {
		for _, c := range rel.constraints {
			f(c, []any{r.Session.Database, rel.in.name, c.name, r.Session.Database, rel.in.name, rel.name})
		}
	})
}

// eachNotNull is eachConstraint for NOT NULL, which information_schema lists as a CHECK.
func (r *reader) eachNotNull(f func(column string, names []any)) {
	r.eachPermitted("r", func(rel *relation) {
		for i, a := range r.attributes(rel) {
			if a.notNull {
				name := fmt.Sprintf("%d_%d_%d_not_null", rel.in.oid, rel.oid, i+1)
				f(a.name, []any{r.Session.Database, rel.in.name, name, r.Session.Database, rel.in.name, rel.name})
			}
		}
	})
}

func init() {
	fill("pg_constraint", "oid conname connamespace conrelid conkey contype conindid conbin connoinherit confupdtype confdeltype "+
		"confmatchtype convalidated condeferrable condeferred confrelid confkey conislocal=t", (*reader).constraintRows)
	fill("table_constraints", constraintName+tableName+"constraint_type is_deferrable initially_deferred nulls_distinct enforced=YES",
		func(r *reader, emit emit) {
			r.eachConstraint(func(c *constraint, names []any) {
				var distinct any
				if c.kind() == "UNIQUE" {
					distinct = yesNo(!c.index.shape.NullsEqual)
				}
				emit(append(names, c.kind(), yesNo(c.deferrable()), yesNo(c.deferred()), distinct)...)
			})
			r.eachNotNull(func(_ string, names []any) { emit(append(names, "CHECK", "NO", "NO", nil)...) })
		})
	fill("check_constraints", constraintName+"check_clause", func(r *reader, emit emit) {
		r.eachNotNull(func(column string, names []any) { emit(append(names[:3], column+" IS NOT NULL")...) })
		r.eachConstraint(func(c *constraint, names []any) {
			if c.check != "" {
				emit(append(names[:3], strings.TrimPrefix(r.constraintDefinition(c, false), "CHECK "))...)
			}
		})
	})
	fill("referential_constraints", constraintName+"unique_constraint_catalog unique_constraint_schema unique_constraint_name "+
		"match_option update_rule delete_rule", func(r *reader, emit emit) {
		r.eachConstraint(func(c *constraint, names []any) {
			if l := c.link; l != nil && r.referenced(l) != nil {
				x := r.referenced(l)
				emit(append(names[:4], x.in.name, x.name, choose(l.Full, "FULL", "NONE"), schema.ActionNames[l.OnUpdate],
					schema.ActionNames[l.OnDelete])...)
			}
		})
	})
	fillColumnUsage()
}

func fillColumnUsage() {
	fill("key_column_usage", constraintName+tableName+"column_name ordinal_position position_in_unique_constraint",
		func(r *reader, emit emit) {
			r.eachConstraint(func(c *constraint, names []any) {
				for i := 0; c.check == "" && i < len(c.columns); i++ {
					var position any
					if c.link != nil && r.referenced(c.link) != nil {
						position = 1 + slices.Index(r.referenced(c.link).key, c.link.To[i])
					}
					emit(append(names, c.columns[i].Name, i+1, position)...)
				}
			})
		})
	fill("constraint_column_usage", constraintName+tableName+"column_name", func(r *reader, emit emit) {
		r.eachConstraint(func(c *constraint, names []any) {
			columns := c.columns
			if c.link != nil && r.referenced(c.link) != nil { // those that it refers to
				parent := r.referenced(c.link).on
				columns, names[4], names[5] = c.link.To, parent.in.name, parent.name
			}
			for _, column := range columns {
				emit(append(names, column.Name)...)
			}
		})
	})
}

package planner

import (
	"slices"
	"unicode"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// namesItsRows reports whether each UPDATE and DELETE of a statement can change only rows whose complete primary keys
// are in its text or its bind parameters, and no INSERT overwrites the rows that it selects. p is its plan as SQL. In
// doubt, the answer is false.
func namesItsRows(text string, parsed *syntax.Statement, p *plan.Plan) bool {
	body, ok := p.Body.(*sql.Statement)
	if !ok {
		return false
	}
	var with []*syntax.From
	var writes []*syntax.Write
	if parsed.Write != nil {
		with, writes = parsed.Write.With, append(writes, parsed.Write)
	} else if parsed.Query != nil {
		with = parsed.Query.With
	}
	for _, f := range with {
		if f.Write != nil {
			writes = append(writes, f.Write)
		}
	}
	if len(writes) != len(body.AllWrites) {
		return false
	}
	for _, bound := range body.AllWrites {
		found := false
		for _, w := range writes {
			if w.Kind != bound.Kind || w.Table.Name != bound.Table.Name {
				continue
			}
			found = true
			if w.Kind == "INSERT" && overwritesItsSource(text, w, bound) || w.Kind != "INSERT" && !fixesKey(w, bound.Table) {
				return false
			}
		}
		if !found && bound.Kind != "INSERT" {
			return false
		}
	}
	return true
}

// overwritesItsSource reports whether an INSERT can overwrite rows, and has a query that may read its own table.
func overwritesItsSource(text string, w *syntax.Write, bound *sql.Write) bool {
	if w.Query == nil || !bound.Overwrites() && (w.Conflict != nil || bound.Unique || bound.FreshKeys) {
		return false
	}
	mentions := 0
	syntax.RewriteReferences(text, func(r syntax.Reference) []string {
		if r.Path[len(r.Path)-1] == w.Table.Name {
			mentions++
		}
		return nil
	})
	return mentions > 1
}

func fixesKey(w *syntax.Write, t *schema.Table) bool {
	return w.Where != nil && !slices.ContainsFunc(slices.Concat(t.PartitionKey, t.Clustering), func(c *schema.Column) bool {
		return !fixes(w.Where, w.Table, c.Name)
	})
}

// fixes reports whether a condition holds only for some given values of a table's column.
func fixes(condition *syntax.Expr, table *syntax.From, column string) bool {
	if condition.Kind != syntax.Call || len(condition.Args) < 2 {
		return false
	}
	args := condition.Args
	switch condition.Text {
	case "AND":
		return slices.ContainsFunc(args, func(e *syntax.Expr) bool { return fixes(e, table, column) })
	case "OR":
		return !slices.ContainsFunc(args, func(e *syntax.Expr) bool { return !fixes(e, table, column) })
	case "=":
		return hasColumn(args[0], table, column) && isConstant(args[1]) || hasColumn(args[1], table, column) && isConstant(args[0])
	case "ANY":
		return condition.Operator == "=" && hasColumn(args[0], table, column) && isConstant(args[1])
	case "IN":
		return hasColumn(args[0], table, column) && allConstant(args[1:])
	}
	return false
}

// hasColumn reports whether an expression is a table's column, or a row constructor with that column as a field.
func hasColumn(e *syntax.Expr, table *syntax.From, column string) bool {
	if e.IsRow() {
		return slices.ContainsFunc(e.Args, func(field *syntax.Expr) bool { return hasColumn(field, table, column) })
	}
	qualifier := table.Alias
	if qualifier == "" {
		qualifier = table.Name
	}
	return e.Kind == syntax.Name && (slices.Equal(e.Path, []string{column}) || slices.Equal(e.Path, []string{qualifier, column}))
}

// isConstant reports whether an expression has only literals, bind parameters, casts and operators. A function is none
// of those, because it may give another value for each row.
func isConstant(e *syntax.Expr) bool {
	switch e.Kind {
	case syntax.Name, syntax.Star, syntax.Subquery:
		return false
	case syntax.Call:
		if slices.ContainsFunc([]rune(e.Text), unicode.IsLower) || e.Path != nil {
			return false
		}
	}
	return allConstant(e.Args)
}

func allConstant(list []*syntax.Expr) bool {
	return !slices.ContainsFunc(list, func(e *syntax.Expr) bool { return !isConstant(e) })
}

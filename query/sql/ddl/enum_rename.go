package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// labelRename is ALTER TYPE … RENAME VALUE, while the enum has both labels. Rows, expressions and views store a label's text,
// so it rewrites them. The constraints and indexes that would notice are dropped meanwhile.
type labelRename struct {
	sql.LabelRename
	script *script
}

func (r labelRename) run() (err error) {
	s := r.script
	var links []*schema.Link // their actions must not run
	for _, t := range s.allTables() {
		for _, l := range s.schema.Catalog.LinksOf(t) {
			if len(r.among(l.Child, l.From)) > 0 && len(r.among(l.Parent, l.To)) > 0 {
				links, err = append(links, l), cmp.Or(err, s.dropLink(l))
			}
		}
	}
	for _, t := range s.allTables() {
		if t = s.current(t); err == nil && t != nil {
			err = r.inTable(t)
		}
	}
	for i := 0; i < len(links) && err == nil; i++ {
		err = s.relink(links[i])
	}
	if err != nil {
		return err
	}
	return s.replaceViews(r.InViews(s.schema))
}

// among returns those of a table's columns that are of the enum.
func (r labelRename) among(t *schema.Table, columns []*schema.Column) []*schema.Column {
	return slices.DeleteFunc(slices.Clone(columns), func(c *schema.Column) bool { return !isOfEnum(t, c, r.Keyspace, r.Enum) })
}

// inExpression is sql.LabelRename.InFormula for a stored expression.
func (r labelRename) inExpression(t *schema.Table, e schema.Expression, as *schema.Column) (_ schema.Expression, orders bool) {
	text, orders := r.InFormula(r.script.schema, t, e.SQL(t), as)
	if parsed, bad := syntax.ParseExpr(text); bad == nil && text != e.SQL(t) {
		return storedExpression(t, text, parsed), orders
	}
	return e, orders
}

func (r labelRename) inTable(t *schema.Table) error {
	s, columns := r.script, r.among(t, t.Columns)
	if len(columns) > 0 && t.MayGetPlainWrites() {
		return s.errorf(sqlstate.FeatureNotSupported, "a label cannot be renamed while table %s, which is not transactional, uses it", t.Name)
	}
	var checks []*schema.RowCheck
	for _, k := range t.Constraints.Checks {
		if renamed, _ := r.inExpression(t, k.Condition, plan.Truth); !slices.Equal(renamed.Parts, k.Condition.Parts) || k.NotValid && len(columns) > 0 {
			checks = append(checks, &schema.RowCheck{Name: k.Name, Condition: renamed, NotValid: k.NotValid})
		}
	}
	indexes, err := r.inIndexes(t), s.addImplied(r.inColumns(t)...)
	for _, x := range indexes {
		err = cmp.Or(err, s.addImplied(dropIndexPlan(t, x)))
	}
	if err == nil && len(columns)+len(checks) > 0 {
		err = s.addWorkWithout(t, checks, func() error { return r.inRows(t, columns) })
	}
	// Replicas compute the entries of a sorted index. Before COMMIT, they know the new label only in a copy of the table.
	if err == nil && slices.ContainsFunc(indexes, func(x *schema.Index) bool { return x.Unique == nil && plan.CanSort(t, x.Shape, sql.CompileFormula) }) {
		err = newRebuild(s, s.current(t)).add()
	}
	for i := 0; i < len(indexes) && err == nil; i++ {
		indexes[i].Shape = indexes[i].Shape.In(t, s.current(t))
		err = s.addImplied(indexPlan(t, indexes[i]))
	}
	return err
}

// inIndexes returns the indexes that have to be created again.
func (r labelRename) inIndexes(t *schema.Table) (indexes []*schema.Index) {
	for _, x := range t.Indexes {
		if !x.IsComputed() {
			continue
		}
		renamed, changes := new(*x), false
		rename := func(e *schema.Expression, as *schema.Column) {
			now, orders := r.inExpression(t, *e, as)
			*e, changes = now, changes || !slices.Equal(now.Parts, e.Parts) || orders && x.Unique == nil
		}
		if renamed.Shape = x.Shape.In(t, t); renamed.Shape.Where != nil { // a copy
			rename(renamed.Shape.Where, plan.Truth)
		}
		for i := range renamed.Shape.Terms {
			rename(&renamed.Shape.Terms[i].Value, nil)
		}
		if changes {
			indexes = append(indexes, renamed)
		}
	}
	return indexes
}

// inColumns returns the changes of a table's defaults and generated columns.
func (r labelRename) inColumns(t *schema.Table) (plans []*plan.Plan) {
	for _, c := range t.Columns {
		term := c.Default
		if text, ok := c.SQLDefault(); ok {
			text, _ = r.InFormula(r.script.schema, t, text, c)
			term = schema.SQLTerm(text)
		} else if isOfEnum(t, c, r.Keyspace, r.Enum) {
			term = strings.ReplaceAll(term, types.QuoteString(r.From), types.QuoteString(r.To))
		}
		if term != c.Default {
			plans = append(plans, editPlan(t, c, schema.ColumnEdit{Default: &term}))
		}
	}
	for _, g := range t.Constraints.Generated {
		if renamed, _ := r.inExpression(t, g.Value, t.ColumnAt(g.Column)); !slices.Equal(renamed.Parts, g.Value.Parts) {
			plans = append(plans, constraintPlan(t, schema.ConstraintChange{Generated: &schema.Generated{Column: g.Column, Value: renamed}}))
		}
	}
	return plans
}

// inRows updates all columns of a row at once, because a constraint may compare them.
func (r labelRename) inRows(t *schema.Table, columns []*schema.Column) (err error) {
	var set, where []string
	for _, c := range columns {
		value, has := "CASE $c WHEN $from THEN $to ELSE $c END", "$c = $from"
		if c.Type.Kind == types.List {
			value, has = "array_replace($c, $from, $to)", "$from = ANY ($c)"
		}
		if t.Constraints.GenerationOf(c) != nil {
			value = "DEFAULT"
		}
		fill := strings.NewReplacer("$c", quote(c.Name), "$from", types.QuoteString(r.From), "$to", types.QuoteString(r.To)).Replace
		set, where = append(set, fill("$c = "+value)), append(where, fill(has))
	}
	if set != nil {
		update := fmt.Sprintf("UPDATE %s SET %s WHERE %s", nameOf(t), strings.Join(set, ", "), strings.Join(where, " OR "))
		_, err = r.script.rows.count(update, consistency.Quorum)
	}
	return err
}

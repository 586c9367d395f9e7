package sql

import (
	"bytes"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// AmbiguousValue is the state of the refusal of a constant that has another value in CQL: see plan.Term.
const AmbiguousValue = "42P08"

// checkConstants is checkConstant for a call that compares a table's column.
func (k *block) checkConstants(e *syntax.Expr) {
	if len(e.Args) < 2 || e.Args[0].Kind != syntax.Name ||
		mirrored[e.Text] == "" && e.Text != "<>" && e.Text != "IN" && e.Text != "BETWEEN" {
		return
	}
	f, members := k.scope.find(e.Args[0].Path)
	if f == nil || f.scan == nil || len(members) > 0 {
		return
	}
	if c, ok := f.scan.Table.Column(f.Name); ok {
		for _, a := range e.Args[1:] {
			k.checkConstant(f.scan.Table, c, a, c.Kind >= schema.Static)
		}
	}
}

// checkConstant refuses a constant for a keyspace's column if CQL gives it another value. With byValue, the forms of one
// number, such as 2.5 and 2.50, are the same.
func (b *binder) checkConstant(t *schema.Table, c *schema.Column, e *syntax.Expr, byValue bool) {
	if dialect.SQLConstants.On(t) || len(b.within) > 0 || b.inSchema || !mayMeanOtherInCQL(b.source, e) {
		return
	}
	term := plan.TermOf(b.textOf(e), t, c, b.schema)
	if term.Value == nil {
		return
	}
	inUTC := *b.schema // A session's time zone is its user's choice, and no difference of the languages.
	inUTC.Settings = nil
	inSQL := ValueOf(term, &inUTC)
	if inSQL == nil || bytes.Equal(inSQL, term.Value) ||
		byValue && c.Type.Compare(plan.KeyForm(c.Type, inSQL), plan.KeyForm(c.Type, term.Value)) == 0 {
		return
	}
	b.at = e.At
	eval.FailAs(AmbiguousValue, "the value %s for column %s of table %s is ambiguous: it is %s in SQL, but %s in CQL, the "+
		"language of a keyspace. Write the value that you mean", plan.Shorten(term.Text), c.Name, t.FullName(),
		plan.Shorten(c.Type.AppendLiteral(nil, inSQL)), plan.Shorten(c.Type.AppendLiteral(nil, term.Value)))
}

// mayMeanOtherInCQL is false for ordinary literals, of which a statement can have thousands. CQL reads a text of digits
// as a count of days or of parts of a second, and keeps the sign of a zero.
func mayMeanOtherInCQL(source string, e *syntax.Expr) bool {
	switch e.Kind {
	case syntax.String:
		return strings.Trim(e.Text, "0123456789") == ""
	case syntax.Number:
		return strings.HasPrefix(e.Text, "-") && strings.Trim(e.Text, "-0.") == ""
	case syntax.Call, syntax.Cast:
		return e.At < e.End && !strings.Contains(source[e.At:e.End], "::")
	}
	return false
}

package sql

import (
	"bytes"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// checkConstants refuses a comparison of a keyspace's column with a constant that has another value in CQL: see plan.Term.
func (k *block) checkConstants(e *syntax.Expr) {
	if len(e.Args) < 2 || e.Args[0].Kind != syntax.Name || len(k.within) > 0 ||
		mirrored[e.Text] == "" && e.Text != "<>" && e.Text != "IN" && e.Text != "BETWEEN" {
		return
	}
	f, members := k.scope.find(e.Args[0].Path)
	if f == nil || f.scan == nil || f.scan.Table.SQL || len(members) > 0 {
		return
	}
	for _, a := range e.Args[1:] {
		isDigits := a.Kind == syntax.String && f.Type.Kind == types.Date && strings.Trim(a.Text, "0123456789") == ""
		if isDigits || a.Kind == syntax.Call && a.Has(meansOtherInCQL) {
			k.checkConstant(f, a)
		}
	}
}

// meansOtherInCQL reports a division of integers, which CQL may do in the column's type, and log, which is ln there.
func meansOtherInCQL(e *syntax.Expr) bool {
	isFraction := func(e *syntax.Expr) bool { return e.Kind == syntax.Number && strings.Contains(e.Text, ".") }
	return e.Kind == syntax.Call && (e.Text == "log" || e.Text == "/" && !e.Has(isFraction))
}

func (k *block) checkConstant(f *field, constant *syntax.Expr) {
	written, err := cql.ParseTerm(k.textOf(constant))
	if err != nil {
		return
	}
	var term plan.Term
	names := *k.schema
	names.Decide = func(t plan.Term) []byte {
		term = t
		return nil
	}
	st := build.Select(build.NameOf(f.scan.Table), []cql.Relation{build.Is(f.Name, written)}, f.Name)
	st.AllowFiltering = true
	if _, err := build.Plan(st, &names, k.plan.Session); err != nil || term.Value == nil {
		return
	}
	if t, inSQL := term.Column.Type, ValueOf(term, k.schema); inSQL != nil && !bytes.Equal(inSQL, term.Value) {
		k.at = constant.At
		eval.FailAs("42P08", "the value %s for column %s of table %s is ambiguous: it is %s in SQL, but %s in CQL, the "+
			"language of a keyspace. Write the value that you mean", plan.Shorten(term.Text), f.Name, term.Table.FullName(),
			plan.Shorten(t.AppendLiteral(nil, inSQL)), plan.Shorten(t.AppendLiteral(nil, term.Value)))
	}
}

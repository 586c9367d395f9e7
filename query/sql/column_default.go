package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func init() { constructs["nodedb_default"] = bindColumnDefault }

// bindColumnDefault binds nodedb_default(keyspace, table, column), with which a client gets a generated key before it
// writes the row, so that it can retry the write. The call requires the permissions of that write. Its result is a
// blob, because CQL's protocol would round a timestamp of SQL to milliseconds.
func bindColumnDefault(k *block, e *syntax.Expr) *eval.Expr {
	takes(e.Text, len(e.Args), 3, 3)
	if k.inSchema || slices.ContainsFunc(e.Args, func(arg *syntax.Expr) bool { return arg.Kind != syntax.String }) {
		eval.FailAs(sqlstate.FeatureNotSupported, "%s requires string literals, and cannot be part of a table's schema", e.Text)
	}
	t, ok := k.schema.Catalog.Table(e.Args[0].Text, e.Args[1].Text)
	if !ok {
		eval.FailAs(sqlstate.UndefinedTable, "table %.200s.%.200s does not exist", e.Args[0].Text, e.Args[1].Text)
	}
	c := k.columnOf(t, e.Args[2].Text)
	k.plan.Needs = append(k.plan.Needs, plan.Need{May: schema.MayModify, On: schema.TableResource(t.Keyspace, t.Name)})
	k.plan.Qualified, k.Effects, k.Draws = false, true, true
	k.noteSequence(sequence{t, c})
	defer func(written *schema.Table) { k.written = written }(k.written)
	k.written = t
	return eval.Custom(e.Text, types.BlobType, k.defaultOf(c), func(_ *eval.Run, v []byte) []byte { return v })
}

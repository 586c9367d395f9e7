package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file rewrites the names of the tables and views that a view reads.

// tableUses are those in one text.
type tableUses struct {
	depth int // of the text, in views
	list  []tableUse
}

type tableUse struct {
	*syntax.From
	keyspace string
}

// noteTable records that a name has been found in a keyspace.
func (b *binder) noteTable(f *syntax.From, keyspace string) {
	b.Personal = b.Personal || dbname.IsTemporary(keyspace)
	if b.tables != nil && b.tables.depth == len(b.within) && f.End > 0 {
		b.tables.list = append(b.tables.list, tableUse{f, keyspace})
	}
}

func (b *binder) noteObject(o plan.Object) {
	if !slices.Contains(b.plan.Objects, o) {
		b.plan.Objects = append(b.plan.Objects, o)
	}
}

// rewrite replaces the names for which with returns a text.
func (uses *tableUses) rewrite(source string, with func(tableUse) string) string {
	slices.SortFunc(uses.list, func(a, b tableUse) int { return a.At - b.At })
	var out strings.Builder
	done := 0
	for _, use := range uses.list {
		if text := with(use); text != "" && use.At >= done { // a part may have been bound twice
			out.WriteString(source[done:use.At] + text)
			done = use.End
		}
	}
	return out.String() + source[done:]
}

// withSchemas makes the binder's statement a CREATE VIEW that names the schemas which the search path has chosen.
func (b *binder) withSchemas(st *syntax.Statement, keyspace string) *syntax.Statement {
	trial := newBinder(b.source, b.schema, b.plan.Session)
	trial.tables = &tableUses{}
	trial.cqlInput = schema.HasCQLInput(b.source[st.View.Definition:], false)
	defer func() { b.at = trial.at }()
	trial.query(st.Query, &scope{})
	b.source = trial.tables.rewrite(b.source, func(use tableUse) string {
		if use.Keyspace != "" {
			return ""
		}
		return schema.QuoteSQL(b.schema.SchemaName(use.keyspace)) + "." + b.source[use.At:use.End]
	})
	b.source = QualifyReferences(b.schema, b.plan.Session, keyspace, b.source)
	st, bad := syntax.Parse(b.source)
	if trial.at = 0; bad != nil {
		eval.Fail(bad)
	}
	return st
}

// FollowRename returns the changes with which the views that read a table or a view read it by another name.
func FollowRename(s *plan.Schema, keyspace, from, to string) []schema.Change {
	renamed := func(use tableUse) string {
		if use.keyspace != keyspace || use.Name != from {
			return ""
		}
		if use.Alias != "" || use.AfterTable {
			return quote(use.Database, use.Keyspace, to)
		}
		return quote(use.Database, use.Keyspace, to) + " AS " + quote(from)
	}
	return rewriteViews(s, func(b *binder) func(string) string {
		b.tables = &tableUses{depth: 1}
		return func(source string) string { return b.tables.rewrite(source, renamed) }
	})
}

// rewriteViews binds each view, and returns the changes of those that get another text. watch is called before the binding.
func rewriteViews(s *plan.Schema, watch func(*binder) (rewrite func(source string) string)) (changes []schema.Change) {
	for _, v := range viewsInBoth(s.Catalog, s.Catalog) {
		b, k, mark := newBinder("", s, v.keyspace), s.Catalog.Keyspaces[v.keyspace], s.Memory.Used()
		rewrite := watch(b)
		_, err := b.stored(k, v.name)
		source := viewSource(v.name, k.SQLViews[v.name])
		rewritten := rewrite(source)
		if s.Memory.ReleaseTo(mark); err == nil && rewritten != source {
			definition := strings.TrimPrefix(rewritten, viewSource(v.name, ""))
			changes = append(changes, ReplaceView(v.keyspace, v.name, definition))
		}
	}
	return changes
}

// ReplaceView returns the change that gives a view another definition.
func ReplaceView(keyspace, name, definition string) schema.Change {
	return schema.Change{
		Op: schema.CreateSQLView, Keyspace: keyspace, Name: name, More: schema.More{Replace: true},
		Options: map[string]string{schema.DefinitionOption: definition},
	}
}

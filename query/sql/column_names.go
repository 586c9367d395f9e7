package sql

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// A result column without an alias is named by its text, as in sum(x), and programs read it by that name. PostgreSQL
// calls it sum. A query may refer to it by either name, and the setting column_names chooses which one results have.

// title is what a result calls an expression without an alias.
func (b *binder) title(e *syntax.Expr) string {
	switch {
	case e.Kind == syntax.Name:
		return e.Path[len(e.Path)-1]
	case e.Kind == syntax.Call && e.Text == "FIELD":
		return e.Args[1].Text
	case e.Kind == syntax.Call && (len(e.Args) == 0 || isSetFunction(e) || e.Text == "grouping"):
		return strings.ToLower(e.Text)
	}
	return fmt.Sprintf("%.63s", strings.ToValidUTF8(strings.Join(strings.Fields(b.textOf(e)), " "), "?"))
}

func (b *binder) textOf(e *syntax.Expr) string { return b.source[e.At:e.End] }

// namesOf gives the name of an item of a select list, and PostgreSQL's name for it.
func (b *binder) namesOf(item syntax.Item) (name, postgres string) {
	if item.Alias != "" {
		return item.Alias, item.Alias
	}
	postgres, _ = postgresTitle(item.Expr)
	if b.usesPostgresNames() {
		return postgres, postgres
	}
	return b.title(item.Expr), postgres
}

// usesPostgresNames goes by the database inside views, whose columns have the same names in all sessions.
func (b *binder) usesPostgresNames() bool {
	if len(b.within) > 0 {
		return b.has(dialect.PostgresNames)
	}
	style, _ := b.plan.Settings.Get(settings.ColumnNames)
	return style == "postgresql"
}

// castTitles has the types whose name in PostgreSQL's catalog is not the one that a cast writes.
var castTitles = map[string]string{
	"int": "int4", "integer": "int4", "smallint": "int2", "bigint": "int8", "real": "float4", "float": "float8",
	"double": "float8", "decimal": "numeric", "boolean": "bool", "character": "bpchar", `"char"`: "char",
	"timestamp without time zone": "timestamp",
}

// postgresTitle gives PostgreSQL's name for an expression. A weak one gives way to that of a cast or CASE around it.
func postgresTitle(e *syntax.Expr) (name string, weak bool) {
	switch {
	case e.Title != "":
		return e.Title, e.Title == syntax.Untitled
	case e.Kind == syntax.Name, e.Kind == syntax.Star && e.Path != nil:
		return e.Path[len(e.Path)-1], false
	case e.Kind == syntax.Cast:
		own := strings.TrimSuffix(e.Text, "[]")
		return titleOr(e.Args[0], cmp.Or(castTitles[own], own))
	case e.Kind == syntax.Subquery && (e.Text == "exists" || e.Text == "array"):
		return e.Text, false
	case e.Kind == syntax.Subquery && e.Text == "value" && e.Query.Select != nil:
		item := e.Query.Select.Items[0]
		name, _ = postgresTitle(item.Expr)
		return cmp.Or(item.Alias, name), false
	case e.Kind != syntax.Call:
	case e.Text == "CASE", e.Text == "CASE OF":
		return titleOr(e.Args[len(e.Args)-1], "case")
	case e.Text == "FIELD":
		return e.Args[1].Text, false
	case e.Text == "[]", e.Text == "[:]", e.Text == "COLLATE":
		return postgresTitle(e.Args[0])
	case e.Text == "ARRAY", e.Text == "ROW", e.Text != strings.ToUpper(e.Text):
		return strings.ToLower(e.Text), false
	}
	return syntax.Untitled, true
}

func titleOr(e *syntax.Expr, otherwise string) (name string, weak bool) {
	if name, weak = postgresTitle(e); weak {
		return otherwise, true
	}
	return name, false
}

// byPostgresName finds the one field that PostgreSQL would call by a name, or returns nil.
func byPostgresName(fields []field, path []string) (found *field) {
	for i, f := range fields {
		if f.postgresName == path[len(path)-1] && f.is(path[:len(path)-1]) {
			if found != nil {
				return nil
			}
			found = &fields[i]
		}
	}
	return found
}

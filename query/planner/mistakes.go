package planner

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file finds the mistakes in CQL that are valid SQL with another meaning.

// likelyMistake returns a hint at the clear spellings of a write that may be mistyped CQL, or "". w may be nil, and p is
// the statement's plan as SQL.
func likelyMistake(text string, w *syntax.Write, p *plan.Plan) string {
	body, ok := p.Body.(*sql.Statement)
	if !ok || w == nil || len(body.AllWrites) != 1 { // CQL has no WITH
		return ""
	}
	t := body.AllWrites[0].Table
	if _, isColumn := t.Column(w.Table.Alias); isColumn && w.Kind == "DELETE" && !isPlainlyAlias(text, w.Table) {
		return fmt.Sprintf("to delete the column, write DELETE %s FROM; to delete rows, write AS %[1]s", w.Table.Alias)
	}
	for _, set := range w.Set {
		if joinsAssignments(text, set) {
			return "separate assignments with commas, or put the condition in parentheses"
		}
		if text[set.At] == '"' && text[set.Value.At] == '"' { // its author quotes all names
			continue
		}
		if hint := misquoted(text, set.Value, t); hint != "" {
			return hint
		}
	}
	for _, row := range w.Values {
		if hint := firstMisquoted(text, row, t); hint != "" {
			return hint
		}
	}
	return ""
}

// isPlainlyAlias reports whether a table's alias follows AS, or qualifies a column.
func isPlainlyAlias(text string, table *syntax.From) bool {
	words := syntax.Words(text, syntax.MaxTokens)
	for i := 1; i < len(words); i++ {
		if words[i-1] == "as" && words[i] == table.Alias || words[i-1] == table.Alias && words[i] == "." {
			return true
		}
	}
	return false
}

// joinsAssignments reports whether an assignment reads a = 1 AND b = 2, without parentheses.
func joinsAssignments(text string, set syntax.SetClause) bool {
	if set.Value.Kind != syntax.Call || set.Value.Text != "AND" && set.Value.Text != "OR" {
		return false
	}
	depth, last := 0, [2]string{}
	for at, token := range syntax.Tokens(text, set.At) {
		switch {
		case at >= set.Value.End:
			return false
		case token == "(":
			depth++
		case token == ")":
			depth--
		case token == "=" && depth == 0 && strings.EqualFold(last[0], "and"):
			return true
		}
		last = [2]string{last[1], token}
	}
	return false
}

// misquoted returns a hint if a value for a table is a name that may be meant as a string, and otherwise "".
func misquoted(text string, value *syntax.Expr, t *schema.Table) string {
	if value.IsRow() || value.Kind == syntax.Call && value.Text == "ARRAY" {
		return firstMisquoted(text, value.Args, t)
	}
	if value.Kind != syntax.Name || len(value.Path) != 1 {
		return ""
	}
	name, meaning := value.Path[0], ""
	switch _, isColumn := t.Column(name); {
	case text[value.At] == '"', isColumn && name == "user":
		meaning = "for a column, put its table's name and a dot before it"
	case name == "user":
		meaning = "for the role's name, write current_user"
	default:
		return ""
	}
	return "for a string, write '" + strings.ReplaceAll(name, "'", "''") + "'; " + meaning
}

func firstMisquoted(text string, values []*syntax.Expr, t *schema.Table) string {
	for _, value := range values {
		if hint := misquoted(text, value, t); hint != "" {
			return hint
		}
	}
	return ""
}

// warnOfHiddenKey adds a warning to the plan of a CREATE TABLE that lists its columns and has no primary key.
func warnOfHiddenKey(p *plan.Plan) {
	body, ok := p.Body.(*ddl.Statement)
	if !ok || body.Table == nil || len(p.Tables) == 0 {
		return
	}
	def, isLike := body.Table, func(c *syntax.ColumnDefinition) bool { return c.Like != nil }
	if def.Key != nil || def.Query != "" || def.With.Has("series") || slices.ContainsFunc(def.Columns, isLike) {
		return
	}
	if _, exists := p.Catalog.Table(p.Tables[0].Keyspace, p.Tables[0].Name); !exists {
		p.Warnings = append(p.Warnings, plan.Warning{Kind: plan.WarnAlways, Text: "Table " + p.Tables[0].Name +
			" has no PRIMARY KEY, so it gets a hidden key, and every INSERT adds a row. If you forgot the key, " +
			"drop the table and create it with one"})
	}
}

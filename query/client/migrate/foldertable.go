package migrate

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

var (
	// compactWarning is the comment that Cassandra puts around a table with COMPACT STORAGE.
	compactWarning = regexp.MustCompile(`(?s)/\*\s+Warning: .*?schema\)(.*)\*/`)
	creation       = regexp.MustCompile(`(?i)^CREATE\s+(TYPE|TABLE|(?:CUSTOM\s+)?INDEX|MATERIALIZED\s+VIEW)\s+(IF\s+NOT\s+EXISTS\s+)?`)
	schemaToken    = regexp.MustCompile(`'[^']*'|"[^"]*"|\w+|[(){}]`)
)

// essentialOptions are the first words of the table options that change what queries return, and the comment.
var essentialOptions = []string{"clustering", "compact", "comment", "default_time_to_live", "gc_grace_seconds"}

// schemaStatements splits a schema.cql.
func schemaStatements(text string) (all []string) {
	script := syntax.Split(compactWarning.ReplaceAllString(text, "$1"))
	for _, statement := range append(script.Statements, script.Rest) {
		if statement.Text != "" {
			all = append(all, creation.ReplaceAllString(statement.Text, "CREATE $1 IF NOT EXISTS "))
		}
	}
	return all
}

// makeFromFiles runs a snapshot's schema. A table that was there is not altered: that would drop a column again.
func (m *migration) makeFromFiles(ctx context.Context, s *snapshot) error {
	there, err := cells.Tables(ctx, m.to, s.keyspace, s.table)
	if err != nil && !errors.Is(err, cells.ErrTable) {
		return err
	}
	statements := schemaStatements(s.schema)
	if len(statements) == 0 {
		m.note("%s.%s: skipped, because its schema.cql has only comments, as for the view behind a ScyllaDB index",
			s.keyspace, s.table)
	}
	for _, cql := range inCreationOrder(statements) {
		kind := ""
		if words := creation.FindStringSubmatch(cql); words != nil {
			kind = strings.ToUpper(words[1])
		}
		switch {
		case kind == "TYPE" || kind == "" && len(there) > 0: // makeKeyspaceFromFiles has made the types
			continue
		case kind == "TABLE" || strings.HasSuffix(kind, "VIEW"):
			err = m.createWithOptions(ctx, cql)
		default:
			_, err = m.to.Exec(ctx, cql)
		}
		if err != nil && (session.Passing(err) || !s.view && !strings.HasSuffix(kind, "INDEX")) {
			return fmt.Errorf("%w: %s.%s: %w%s", ErrSchema, s.keyspace, s.table, err, typeHint(err))
		} else if err != nil {
			m.note("%s.%s: an index or view was not created: %v", s.keyspace, s.table, err)
		}
	}
	return nil
}

// createWithOptions creates a table or a view with those of its options that this cluster accepts, and notes the rest.
func (m *migration) createWithOptions(ctx context.Context, cql string) error {
	head, options := splitOptions(cql)
	var known, essential, tuning []string
	for _, option := range options {
		switch name := strings.ToLower(schemaToken.FindString(option)); {
		case name == "id" || option == "CLUSTERING ORDER BY (column1 ASC)": // the hidden key of a compact table
		case slices.Contains(essentialOptions, name):
			known, essential = append(known, option), append(essential, option)
		case schema.KnownOption(name):
			known, tuning = append(known, option), append(tuning, name)
		default:
			m.note("skipped the table option %s, which nodedb does not support", name)
		}
	}
	_, refusal := m.to.Exec(ctx, withOptions(head, known))
	if refusal == nil || session.Passing(refusal) || len(tuning) == 0 {
		return refusal
	}
	if _, err := m.to.Exec(ctx, withOptions(head, essential)); err != nil {
		return err
	}
	m.note("skipped the table options %s where nodedb refused one of them: %v", strings.Join(tuning, ", "), refusal)
	return nil
}

// splitOptions cuts a CREATE statement into what precedes WITH, and the options. It needs no more than the brackets
// and quotes to be right, so it also takes options that nodedb's parser would refuse.
func splitOptions(cql string) (head string, options []string) {
	var pieces []string
	depth, start, separator := 0, 0, "WITH"
	for _, at := range schemaToken.FindAllStringIndex(cql, -1) {
		switch token := cql[at[0]:at[1]]; {
		case token == "(" || token == "{":
			depth++
		case token == ")" || token == "}":
			depth--
		case depth == 0 && strings.EqualFold(token, separator):
			pieces = append(pieces, strings.TrimSpace(cql[start:at[0]]))
			start, separator = at[1], "AND"
		}
	}
	pieces = append(pieces, strings.TrimSpace(cql[start:]))
	return pieces[0], pieces[1:]
}

func withOptions(head string, options []string) string {
	if len(options) == 0 {
		return head
	}
	return head + "\nWITH " + strings.Join(options, "\nAND ")
}

package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// tableKind is a row of system_views.table_kinds.
type tableKind struct{ name, options string }

// tableKinds returns the kinds of a keyspace's tables, or of all tables for "". It returns nil if the server has no kinds.
func (s *shell) tableKinds(ctx context.Context, keyspace string) (map[item]tableKind, error) {
	query := "SELECT keyspace_name, table_name, kind, options FROM system_views.table_kinds"
	if keyspace != "" {
		query += " WHERE keyspace_name = " + types.QuoteString(keyspace)
	}
	_, rows, err := s.rows(ctx, query)
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.CodeInvalid {
		return nil, nil // Cassandra
	}
	kinds := map[item]tableKind{}
	for _, r := range rows {
		kinds[item{string(r[0]), string(r[1])}] = tableKind{string(r[2]), string(r[3])}
	}
	return kinds, err
}

// describeWithKind is \d NAME: DESCRIBE, and for a table a comment with its kind and the options that were chosen.
// On the screen, the statement has only those options.
func (s *shell) describeWithKind(ctx context.Context, name string) error {
	line, brief := "DESCRIBE "+withKeyspaces(name, 3), s.redirect.onScreen()
	if err := s.printSchema(ctx, line, brief); err != nil {
		return err
	}
	parsed, err := cql.Parse(line)
	if err != nil {
		return err
	}
	described := parsed.Statement.(*cql.Describe).Name
	table := item{cmp.Or(described.Keyspace, s.keyspace), described.Name}
	if table.keyspace == "" {
		return nil
	}
	kinds, err := s.tableKinds(ctx, table.keyspace)
	switch kind, ok := kinds[table]; {
	case !ok:
	case brief:
		if schema := s.schemaNames(ctx)(table.keyspace); schema != "" {
			_, _ = fmt.Fprintf(s.out, "-- Name: %s\n", printable(schema+"."+quote(table.name)))
		}
		_, _ = fmt.Fprintf(s.out, "-- Kind: %s\n\n", printable(kind.name))
	default:
		_, _ = fmt.Fprintf(s.out, "-- Kind: %s\n-- Options: %s\n\n", printable(kind.name), printable(cmp.Or(kind.options, "the defaults")))
	}
	return err
}

const beforeOption = "\n    AND "

// cutOptions splits the statement that DESCRIBE prints for a table or a materialized view.
func cutOptions(statement string) (head string, options []string) {
	options = strings.Split(strings.TrimSuffix(statement, ";"), beforeOption)
	i := strings.LastIndex(options[0], " WITH ")
	if i < 0 || len(options) == 1 {
		return statement, nil
	}
	head, options[0] = options[0][:i], options[0][i+len(" WITH "):]
	return head, options
}

// withoutDefaults removes the options that have their default values from such a statement.
func withoutDefaults(statement string) string {
	head, options := cutOptions(statement)
	if options == nil {
		return statement
	}
	plain := schema.Table{Options: schema.TableOptions{GCGraceSeconds: schema.DefaultGCGrace}}
	_, defaults := cutOptions(plain.Create(false))
	if options = slices.DeleteFunc(options, func(o string) bool { return slices.Contains(defaults, o) }); len(options) == 0 {
		return strings.TrimSpace(head) + ";"
	}
	return head + " WITH " + strings.Join(options, beforeOption) + ";"
}

// kindsHelp is the body of HELP KINDS.
func kindsHelp() string {
	var b strings.Builder
	entry := func(name, purpose string, ways ...string) {
		fmt.Fprintf(&b, "%-14s %s\n", name, purpose)
		for _, way := range ways {
			fmt.Fprintf(&b, "%-16s %s\n", "", way)
		}
	}
	entry(schema.PlainKind, "rows that are read and written by key", "no option")
	for _, trait := range schema.Traits() {
		purpose, ways := trait.Help()
		entry(trait.String(), purpose, ways...)
	}
	return b.String()
}

// optionsHelp is the body of HELP OPTIONS.
func optionsHelp() string {
	var b strings.Builder
	for _, name := range schema.OptionNames() {
		if example, help := schema.OptionHelp(name); help != "" {
			fmt.Fprintf(&b, "%s = %s\n%s\n", name, example, indent(wrap(help, textWidth-8)))
		}
	}
	return b.String()
}

package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
		return nil, nil // Cassandra, or an older nodedb
	}
	kinds := map[item]tableKind{}
	for _, r := range rows {
		kinds[item{string(r[0]), string(r[1])}] = tableKind{string(r[2]), string(r[3])}
	}
	return kinds, err
}

// describeWithKind is \d NAME: DESCRIBE, and for a table a comment with its kind and the options that were chosen.
func (s *shell) describeWithKind(ctx context.Context, name string) error {
	line := "DESCRIBE " + name
	if err := s.describe(ctx, line); err != nil {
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
	if kind, ok := kinds[table]; ok {
		_, _ = fmt.Fprintf(s.out, "-- Kind: %s\n-- Options: %s\n\n", printable(kind.name), printable(cmp.Or(kind.options, "the defaults")))
	}
	return err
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

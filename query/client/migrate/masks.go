package migrate

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// mask is a row of system_schema.column_masks.
type mask struct {
	table, column string
	call          string // as MASKED WITH has it
}

// readMasks returns the masks of a keyspace. Cassandra before 5.0 and ScyllaDB have none.
func readMasks(ctx context.Context, s *session.Session, keyspace string) (masks []mask, _ error) {
	rows, err := s.Rows(ctx, "SELECT table_name, column_name, function_keyspace, function_name, function_argument_types, "+
		"function_argument_values, function_argument_nulls FROM system_schema.column_masks WHERE keyspace_name = ?",
		[]byte(keyspace))
	if refusedWith(err, wire.CodeInvalid) {
		return nil, nil
	}
	for _, r := range rows {
		kinds, values, nulls := readSet(r[4]), readSet(r[5]), readSet(r[6])
		var arguments []string
		for i := range min(len(kinds), len(values), len(nulls)) {
			arguments = append(arguments, maskArgument(kinds[i], values[i], nulls[i] == "\x01"))
		}
		call := types.QuoteName(string(r[2])) + "." + types.QuoteName(string(r[3])) + "(" + strings.Join(arguments, ", ") + ")"
		masks = append(masks, mask{string(r[0]), string(r[1]), call})
	}
	return masks, err
}

// isLiteral matches a number, a UUID, a boolean, a blob or a quoted string.
var isLiteral = regexp.MustCompile(`^([\w.+-]+|'([^']|'')*')$`).MatchString

// maskArgument returns a mask's argument as CQL. Cassandra lists values without quotes, and nodedb lists only texts so.
func maskArgument(kind, value string, null bool) string {
	switch {
	case null:
		return "NULL"
	case kind == "text", kind == "ascii", !isLiteral(value):
		return types.QuoteString(value)
	case slices.Contains([]string{"date", "time", "timestamp", "inet"}, kind) && value[0] != '\'':
		return types.QuoteString(value)
	case kind == "blob" && !strings.HasPrefix(value, "0x"):
		return "0x" + value
	}
	return value
}

// makeMasks masks the columns that the source masks, before their rows are copied. A column keeps a mask that it has here.
func (m *migration) makeMasks(ctx context.Context, k *keyspace) error {
	wanted, err := readMasks(ctx, m.from, k.name)
	if err != nil {
		return fmt.Errorf("%w: reading the masks of %s: %w", ErrSource, k.name, err)
	}
	if len(wanted) == 0 {
		return nil
	}
	here, err := readMasks(ctx, m.to, k.name)
	if err != nil {
		return err
	}
	for _, w := range wanted {
		i := slices.IndexFunc(k.tables, func(t *cells.Table) bool { return t.Name == w.table })
		if i < 0 || slices.ContainsFunc(here, func(h mask) bool { return h.table == w.table && h.column == w.column }) {
			continue
		}
		t, column := k.tables[i], types.QuoteName(w.column)
		alter := "ALTER TABLE " + t.String() + " ALTER " + column + " MASKED WITH "
		_, err := m.to.Exec(ctx, alter+w.call)
		if refusedWith(err, wire.CodeInvalid, wire.CodeSyntax) {
			m.note("%s: the column %s gets the mask mask_null(), because nodedb refuses %s: %v", t, column, w.call, err)
			_, err = m.to.Exec(ctx, alter+"mask_null()")
		}
		if err != nil {
			return fmt.Errorf("%w: %s: masking the column %s: %w", ErrSchema, t, column, err)
		}
	}
	return nil
}

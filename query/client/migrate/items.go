package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fitItems makes a table here an item table, if the source's is one. An item table that is here already keeps its
// settings, and must have the source's key.
func (m *migration) fitItems(ctx context.Context, t *cells.Table) error {
	if !slices.ContainsFunc(t.Columns, func(c cells.Column) bool { return c.JSON && c.Name == schema.ItemColumn }) {
		return nil
	}
	describe := cells.DescribeTable(t.Keyspace, t.Name)
	option, err := cells.ItemOption(m.from.Exec(ctx, describe))
	if errors.Is(err, cells.ErrNoItems) {
		return nil
	}
	var source schema.ItemLayout
	if err == nil {
		err = json.Unmarshal(option, &source)
	}
	if err != nil {
		return fmt.Errorf("%s: reading its option %s: %w", t, schema.OptionDynamoDB, err)
	}
	here, err := cells.ItemLayout(m.to.Exec(ctx, describe))
	switch {
	case errors.Is(err, cells.ErrNoItems):
		err = m.setItemOption(ctx, t, option)
	case err == nil && !slices.Equal(here.Key, source.Key):
		return fmt.Errorf("%s already exists with the key attributes %v, not %v", t, here.Key, source.Key)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", t, err)
	}
	return nil
}

// setItemOption gives a table the source's option dynamodb, without what belongs to the source's table alone: its
// revision, and the streams of its change log.
func (m *migration) setItemOption(ctx context.Context, t *cells.Table, option []byte) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(option, &members); err != nil {
		return err
	}
	if members["streams"] != nil {
		m.note("%s: skipped its stream: enable one with UpdateTable", t)
	}
	for _, name := range []string{"revision", "streams", "owns_log"} {
		delete(members, name)
	}
	option, err := json.Marshal(members)
	if err == nil {
		_, err = m.to.Exec(ctx, "ALTER TABLE "+t.String()+" WITH "+schema.OptionDynamoDB+" = "+types.QuoteString(string(option)))
	}
	return err
}

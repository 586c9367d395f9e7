package unload

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const plainItems = "The file has the items' sets as arrays and their binary values as text. " +
	"To keep those types, use --format dynamodb with --table"

// noteItemsOfQuery notes what the file loses if a query selects the items of an item table.
func (u *unload) noteItemsOfQuery(ctx context.Context) {
	for _, c := range u.columns {
		if c.Name != schema.ItemColumn || c.Table == "" {
			continue
		}
		if _, err := cells.ItemOption(u.s.Exec(ctx, cells.DescribeTable(c.Keyspace, c.Table))); err == nil {
			u.note(plainItems)
			return
		}
	}
}

// itemColumns returns what to select for the format dynamodb, and nil for any other. It notes what another format loses
// of an item table.
func (u *unload) itemColumns(ctx context.Context, t *cells.Table) (names []string, err error) {
	wanted := u.o.Format == formats.DynamoDB
	if !wanted && u.fileTypes[schema.ItemColumn] != formats.JSONText {
		return nil, nil
	}
	layout, err := cells.ItemLayout(u.s.Exec(ctx, cells.DescribeTable(u.o.Keyspace, u.o.Table)))
	switch {
	case !wanted && errors.Is(err, cells.ErrNoItems):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%s: %w", t, err)
	case !wanted:
		u.note(plainItems)
		return nil, nil
	}
	u.itemKey = layout.Key
	for _, c := range t.Key(true) {
		names = append(names, types.QuoteName(c.Name))
	}
	return append(names, "to_dynamodb_json("+schema.ItemColumn+")"), nil
}

// itemLine makes the one value of a line of DynamoDB's export from a row's key and item. As in the API, the row's key
// overrides the attributes.
func (u *unload) itemLine(row [][]byte) (line [][]byte, err error) {
	key, err := schema.KeyOfItem(u.itemKey, row)
	if err != nil {
		return nil, err
	}
	var item attribute.Value
	if text := row[len(row)-1]; text != nil {
		if item, err = attribute.ParseItem(text); err == nil {
			err = attribute.CheckItem(attribute.WithKey(item, key))
		}
		if err != nil {
			return nil, fmt.Errorf("CQL or SQL has written an item that DynamoDB does not allow, with the key %.300s: %w. "+
				"Change or delete it, or choose another format", attribute.AppendItem(nil, key), err)
		}
	}
	return [][]byte{attribute.AppendItem(nil, attribute.WithKey(item, key))}, nil
}

package load

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// itemSource reads DynamoDB's export: one object {"Item": …} a line, in typed JSON. It binds each item as a stored
// document, because text would lose its sets and binary values.
type itemSource struct {
	jsonSource
	layout schema.ItemLayout
}

// useItems makes the source that of the format dynamodb, if that is the load's. It notes what another format cannot
// give an item table.
func (l *loader) useItems(ctx context.Context, conn Conn, all []column) error {
	wanted := l.o.Format == formats.DynamoDB
	if !wanted && !slices.ContainsFunc(all, func(c column) bool { return c.name == schema.ItemColumn }) {
		return nil
	}
	layout, err := cells.ItemLayout(conn.Query(ctx, cells.DescribeTable(l.keyspace, l.table), &wire.Params{Consistency: 1}))
	switch {
	case !wanted && err == nil:
		l.result.Notes = append(l.result.Notes, "the items get the file's arrays as lists and its texts as strings. "+
			"To keep sets and binary values, unload and load with --format dynamodb")
		return nil
	case !wanted: // it is no item table, or the server is not nodedb
		return nil
	case err != nil:
		return fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
	}
	l.source = &itemSource{jsonSource: jsonSource{o: &l.o, file: l.file}, layout: layout}
	return nil
}

// boundType returns the type of the bytes that the source gives for a marker.
func (l *loader) boundType(marker int) *types.Type {
	if l.o.Format == formats.DynamoDB && !l.stmt.columns[marker].isKey() {
		return types.JSONType
	}
	return l.stmt.types[marker]
}

func (s *itemSource) use([]*types.Type) (err error) {
	s.objects, err = s.file.Objects()
	return err
}

func (s *itemSource) next() (*row, *Reject, error) {
	raw, line, bad, err := s.objects.Next()
	if err != nil {
		return nil, nil, err
	}
	w := newRow(line, formats.OneLine(raw), len(s.columns))
	if bad != "" {
		return nil, w.reject("", "", bad), nil
	}
	if err := s.item(w, raw); err != nil {
		return nil, w.reject("", "", err.Error()), nil
	}
	return w, nil, nil
}

func (s *itemSource) item(w *row, raw []byte) error {
	var line struct{ Item attribute.Item }
	if err := json.Unmarshal(raw, &line); err != nil {
		return err
	}
	item := line.Item.Value
	if item == "" {
		return errors.New(`the line has no member "Item"`)
	}
	for _, x := range s.layout.Indexes {
		for at, a := range x.Key {
			if v := attribute.Member(item, a.Name); v != "" && a.KeyValue(at, v) == nil {
				return fmt.Errorf("the attribute %s is a key of the index %s, so it must be %s", a.Name, x.Name, validKey(at, a))
			}
		}
	}
	for marker, c := range s.columns {
		at := slices.Index([]string{"partition_key", "clustering"}, c.kind)
		if at < 0 {
			w.set(marker, []byte(item.Document()))
			continue
		}
		a := s.layout.Key[at]
		if w.set(marker, a.KeyValue(at, attribute.Member(item, a.Name))); w.values[marker] == nil {
			return fmt.Errorf("the item requires the key attribute %s, which must be %s", a.Name, validKey(at, a))
		}
	}
	return attribute.CheckItem(item)
}

func validKey(at int, a schema.KeyAttribute) string {
	return fmt.Sprintf("of type %s, with 1 to %d bytes", a.Type, schema.MaxKeyBytes(at))
}

package dynamodb

import (
	"bytes"
	"slices"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// source is an order of a table's items: the table's own, or that of an index. It converts between items and rows.
type source struct {
	t       *table
	index   *schema.ItemIndex     // nil: the table itself
	stored  *schema.Table         // the table, or the index's view
	key     []schema.KeyAttribute // of the table or the index
	columns []schema.KeyAttribute // what the key columns of stored hold
	// projected are the attributes that the index shows; nil: all.
	projected *expression.Paths
}

func newSource(t *table, index *schema.ItemIndex) *source {
	if index == nil {
		return &source{t: t, stored: t.Table, key: t.settings.Key, columns: t.settings.Key}
	}
	s := &source{t: t, index: index, stored: t.ItemView(index.Name), key: index.Key, columns: union(index.Key, t.settings.Key)}
	if index.Projection == projectKeys || index.Projection == projectSome {
		s.projected = expression.Named(append(namesOf(s.columns), index.Include...)...)
	}
	return s
}

func namesOf(attributes []schema.KeyAttribute) (names []string) {
	for _, a := range attributes {
		names = append(names, a.Name)
	}
	return names
}

// keyValue returns the column value of the partition key (0) or the sort key (1).
func (s *source) keyValue(at int, v attribute.Value) ([]byte, error) {
	a := s.key[at]
	where := func() string {
		if s.index != nil {
			return a.Name + " of the index " + s.index.Name
		}
		return a.Name
	}
	if v == "" {
		return nil, invalidParameter("The provided key does not match the schema: the key %s is missing", where())
	}
	switch value := a.ColumnValue(v); {
	case value == nil:
		return nil, invalidParameter("Type mismatch for key %s: expected type %s, actual type %s", where(), a.Type, attribute.TypeOf(v))
	case len(value) == 0:
		return nil, invalidParameter("The AttributeValue for a key attribute cannot contain an empty string or binary value. Key: %s", where())
	case len(value) > schema.MaxKeyBytes(at):
		return nil, invalidParameter("Size of key %s has exceeded the maximum size limit of %d bytes", where(), schema.MaxKeyBytes(at))
	default:
		return value, nil
	}
}

// place returns the position of the row with some values of the key columns.
func (s *source) place(values [][]byte) (p row.Position, err error) {
	p.Key, p.Token = values[0], vnodes.PartitionToken(values[0])
	p.Clustering, err = s.stored.AppendClustering([]byte{}, values[1:])
	return p, err
}

// rowOf returns the position of an item's row.
func (t *table) rowOf(item attribute.Value) (_ row.Position, err error) {
	values := make([][]byte, len(t.own.key), 2)
	for i, a := range t.own.key {
		if values[i], err = t.own.keyValue(i, attribute.Member(item, a.Name)); err != nil {
			return row.Position{}, err
		}
	}
	return t.own.place(values)
}

// rowOfKey is rowOf for the parameter Key, which has no other attributes.
func (t *table) rowOfKey(key attribute.Value) (row.Position, error) {
	if key == "" {
		return row.Position{}, missing("Key")
	}
	if key.Len() != len(t.own.key) {
		return row.Position{}, invalid("The provided key element does not match the schema: the key has the attributes %q", namesOf(t.own.key))
	}
	return t.rowOf(key)
}

// checkIndexKeys refuses an item with an attribute that an index cannot have as a key. A value that the item had before
// passes, because it may be older than the index.
func (t *table) checkIndexKeys(item, before attribute.Value) error {
	for _, x := range t.settings.Indexes {
		for i, a := range x.Key {
			if v := attribute.Member(item, a.Name); v != "" && v != attribute.Member(before, a.Name) {
				if _, err := t.indexes[x.Name].keyValue(i, v); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// positionOf reads an ExclusiveStartKey. It does not limit lengths, since a row that CQL wrote may have ended the last page.
func (s *source) positionOf(key attribute.Value) (row.Position, error) {
	values := make([][]byte, len(s.columns))
	for i, a := range s.columns {
		if v := attribute.Member(key, a.Name); v != "" {
			values[i] = a.ColumnValue(v)
		}
	}
	if key.Len() != len(values) || slices.ContainsFunc(values, func(v []byte) bool { return v == nil }) {
		return row.Position{}, invalid("The provided starting key is invalid: it does not match the key schema, which has the attributes %q",
			namesOf(s.columns))
	}
	return s.place(values)
}

// keyAt returns the key attributes of the row at a position.
func (s *source) keyAt(p *row.Position) (attribute.Value, error) {
	values, err := s.stored.SplitClustering(nil, p.Clustering)
	if err != nil {
		return "", err
	}
	return schema.KeyOfItem(s.columns, append([][]byte{p.Key}, values...))
}

// inTable returns the position that a row of the source has in the table.
func (s *source) inTable(p *row.Position, cells row.View) (*row.Position, error) {
	if s.index == nil {
		return p, nil
	}
	if cell, ok := cells.Find(storeapi.OriginColumn); ok {
		origin, _, err := row.DecodePosition(cell.Value)
		return &origin, err
	}
	// The replicas disagreed, so the coordinator has read the row from the table. The index's key contains the table's.
	values, err := s.stored.SplitClustering(nil, p.Clustering)
	if err != nil {
		return nil, err
	}
	values = append([][]byte{p.Key}, values...)
	var own [][]byte
	for _, a := range s.t.own.key {
		own = append(own, values[slices.Index(s.columns, a)])
	}
	key, err := schema.KeyOfItem(s.t.own.key, own)
	if err != nil {
		return nil, err
	}
	origin, err := s.t.own.positionOf(key)
	return &origin, err
}

// itemOf returns the item of a row, which is missing unless the row is live.
func (t *table) itemOf(p *row.Position, cells row.View, now int64) (attribute.Value, error) {
	x := cells.Index()
	if cell, ok := x.Find(t.item.ID); ok && cell.LiveAt(now) {
		return t.itemAt(p, cell.Value)
	}
	if x.LiveAt(now) {
		return t.own.keyAt(p)
	}
	return "", nil
}

// itemAt returns the item of a document. CQL and SQL can write any document, so the row's key overrides the attributes.
func (t *table) itemAt(p *row.Position, document []byte) (attribute.Value, error) {
	if len(document) == 0 {
		return t.own.keyAt(p)
	}
	item := attribute.AsItem(jsontree.Root(string(document)))
	if own, err := t.rowOf(item); err == nil && sameRow(&own, p) {
		return item, nil
	}
	key, err := t.own.keyAt(p)
	if err != nil {
		return "", err
	}
	return attribute.WithKey(item, key), nil
}

func sameRow(a, b *row.Position) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Clustering, b.Clustering)
}

// rowID identifies a row among those of all tables.
type rowID struct {
	storage         row.StorageID
	key, clustering string
}

func (t *table) rowID(p *row.Position) rowID {
	return rowID{t.Storage, string(p.Key), string(p.Clustering)}
}

// specOf returns a read of some rows of one partition, which ascend.
func (t *table) specOf(now int64, rows ...*row.Position) storeapi.ReadSpec {
	spec := storeapi.ReadSpec{Storage: t.Storage, Token: rows[0].Token, Key: rows[0].Key, Now: now}
	for _, p := range rows {
		spec.Slices = append(spec.Slices, storeapi.Slice{Start: p.Clustering, End: append(slices.Clip(p.Clustering), 0)})
	}
	return spec
}

// find returns the item at a position from a page of its partition, which may have other rows too.
func (t *table) find(page []byte, p *row.Position, now int64) (attribute.Value, error) {
	cells, err := findRow(page, p)
	if cells == nil {
		return "", err
	}
	return t.itemOf(p, cells, now)
}

// expires reports whether a row's item was written with USING TTL.
func (t *table) expires(cells row.View) bool {
	cell, ok := cells.Find(t.item.ID)
	if !ok {
		cell, ok = cells.Find(row.Marker)
	}
	return ok && cell.TTL != 0
}

// findRow returns nil if the page has no row at the position.
func findRow(page []byte, p *row.Position) (row.View, error) {
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil || event == row.PageEnd:
			return nil, err
		case event == row.PageRow && bytes.Equal(r.Clustering, p.Clustering):
			return r.Row, nil
		}
	}
}

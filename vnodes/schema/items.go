package schema

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// An item table is one that DynamoDB's API serves (query/server/dynamodb/DESIGN.md). Its option dynamodb is a JSON object.
// This package reads the members of ItemLayout, and keeps the others for the server.
//
// Invariants:
//  1. The table has its key columns and the json column item, and no others.
//  2. It has one item view for each of the layout's indexes, and one for its TTL. They follow from the option, so no
//     statement names them, and DESCRIBE and backups carry them as part of CREATE TABLE.
//  3. An item view's key depends only on the row's key and on its one cell, so replicas maintain it without reading.

// OptionDynamoDB is the table option that makes an item table. It requires protocol version 15.
const OptionDynamoDB = "dynamodb"

// ItemColumn is the column that holds an item's attributes.
const ItemColumn = "item"

// ItemChangeColumn is the id of a cell that tells the change log what a write replaced. It has expired when it is
// written, and no table has such a column.
const ItemChangeColumn row.ColumnID = maxColumnID + 1

// ItemLayoutVersion is the newest ItemLayout.Version.
const ItemLayoutVersion = 1

// maxItemOption bounds the option's bytes. It has room for the most tags and indexes that the API allows.
const maxItemOption = 768 << 10

// Names in item views. No name that a user can choose has a dollar sign.
const (
	itemPartitionColumn = "$partition"
	itemSortColumn      = "$sort"
	// ExpiryIndex names the item view that has all items with a TTL in one partition, in the order of their times.
	ExpiryIndex = "$ttl"
	// ExpiryPartition is the key of that partition.
	ExpiryPartition = "\x00"
)

// ItemLayout is the part of the option dynamodb that decides how an item table is stored.
type ItemLayout struct {
	Version int `json:"version"`
	// Revision, unless it is 0, makes ALTER TABLE fail if the table's revision is not the one before it.
	Revision int64          `json:"revision,omitempty"`
	Key      []KeyAttribute `json:"key"` // the partition key, and the sort key if there is one
	Indexes  []ItemIndex    `json:"indexes,omitempty"`
	TTL      string         `json:"ttl,omitempty"` // the attribute that has an item's time of expiry
}

// ItemIndex is a secondary index of an item table. Only Name and Key matter to this package.
type ItemIndex struct {
	Name       string         `json:"name"`
	Key        []KeyAttribute `json:"key"`
	Local      bool           `json:"local,omitempty"`
	Projection string         `json:"projection,omitempty"`
	Include    []string       `json:"include,omitempty"`
	Throughput [2]int64       `json:"throughput,omitzero"` // read and write capacity units
	OnDemand   [2]int64       `json:"on_demand,omitzero"`  // the most request units, likewise; 0: no limit
	Warm       [2]int64       `json:"warm,omitzero"`       // 0: DynamoDB's default
	Added      bool           `json:"added,omitempty"`     // to a table that existed already
}

// Expiry returns the index of the TTL. Its partition key has no name, and is always ExpiryPartition.
func (l *ItemLayout) Expiry() ItemIndex {
	return ItemIndex{Name: ExpiryIndex, Key: []KeyAttribute{{Type: "B"}, {l.TTL, "N"}}}
}

// KeyAttribute is an attribute in the key of a table or an index. The field names are stored.
type KeyAttribute struct {
	Name string `json:"name"`
	Type string `json:"type"` // S, N or B
}

// ColumnType returns the type of a column that holds the attribute, or nil if the attribute's type is unknown.
func (a KeyAttribute) ColumnType() *types.Type {
	switch a.Type {
	case "S":
		return types.VarcharType
	case "N":
		return types.DecimalType
	case "B":
		return types.BlobType
	}
	return nil
}

// ColumnValue converts a value of the attribute for its column, or returns nil if the value has another type. Equal
// numbers get the same bytes: those of a literal without an exponent, and without zeros at the end of its fraction.
func (a KeyAttribute) ColumnValue(n jsontree.Node) []byte {
	switch binary := n.StoredKind() == jsontree.Binary; {
	case a.Type == "B" && binary, a.Type == "S" && n.Kind() == jsontree.String && !binary:
		return append([]byte{}, n.Content()...)
	case a.Type == "N" && n.Kind() == jsontree.Number:
		if d, err := types.ParseDecimal(string(n.Reduced().AppendText(nil))); err == nil {
			return types.AppendDecimal(nil, d)
		}
	}
	return nil
}

// MaxKeyBytes returns the length of the longest partition key (0) or sort key (1), as DynamoDB has it.
func MaxKeyBytes(at int) int { return [...]int{2048, 1024}[at] }

// KeyValue is ColumnValue for the partition key (0) or the sort key (1). It also returns nil for a value that is missing,
// empty or too long.
func (a KeyAttribute) KeyValue(at int, n jsontree.Node) []byte {
	if n == "" {
		return nil
	}
	if value := a.ColumnValue(n); len(value) > 0 && len(value) <= MaxKeyBytes(at) {
		return value
	}
	return nil
}

// KeyOfItem returns an object of some attributes, given the values of their columns.
func KeyOfItem(key []KeyAttribute, values [][]byte) (jsontree.Node, error) {
	members := make([]jsontree.Member, len(key))
	for i, a := range key {
		members[i].Key = a.Name
		switch a.Type {
		case "S":
			members[i].Value = jsontree.NewText(string(values[i]))
		case "B":
			members[i].Value = jsontree.NewBinary(values[i])
		default:
			n, err := jsontree.NewNumber(cmp.Or(string(types.DecimalType.AppendText(nil, values[i])), "0"))
			if err != nil {
				return "", err
			}
			members[i].Value = n.Reduced()
		}
	}
	return jsontree.NewObject(members), nil
}

func readDynamoDB(name, value string) (string, error) {
	if len(value) > maxItemOption {
		return "", badOption("The option %s may have %d bytes at most, got %d", name, maxItemOption, len(value))
	}
	_, err := parseItemLayout(value)
	return value, err
}

// parseItemLayout returns the zero layout for the empty text.
func parseItemLayout(text string) (l ItemLayout, _ error) {
	if text == "" {
		return l, nil
	}
	if json.Unmarshal([]byte(text), &l) != nil || l.Version != ItemLayoutVersion || !isItemKey(l.Key) {
		return l, badOption("The option dynamodb must be a JSON object of version %d with a key, as CreateTable writes it", ItemLayoutVersion)
	}
	if len(l.Indexes) >= MaxViews {
		return l, badOption("An item table may have %d indexes at most", MaxViews-1)
	}
	for i, x := range l.Indexes {
		repeated := slices.ContainsFunc(l.Indexes[:i], func(o ItemIndex) bool { return o.Name == x.Name })
		if repeated || x.Name == "" || strings.Contains(x.Name, "$") || !isItemKey(x.Key) {
			return l, badOption("The index '%s' in the option dynamodb requires a key, and a name of its own without $", x.Name)
		}
	}
	return l, nil
}

func isItemKey(key []KeyAttribute) bool {
	bad := func(a KeyAttribute) bool { return a.Name == "" || a.ColumnType() == nil }
	return (len(key) == 1 || len(key) == 2 && key[0].Name != key[1].Name) && !slices.ContainsFunc(key, bad)
}

// HasItems reports whether the table is an item table.
func (o *TableOptions) HasItems() bool { return o.Extra[OptionDynamoDB] != "" }

// OfItems reports whether the view is an item view.
func (v *View) OfItems() bool { return len(v.Attributes) > 0 }

// NamedViews returns the table's views that statements can name.
func (t *Table) NamedViews() []*View {
	return slices.DeleteFunc(slices.Clone(t.Views), (*View).OfItems)
}

// ItemView returns the view of an item table's index as a table that can be read, or nil.
func (t *Table) ItemView(index string) *Table {
	for _, v := range t.Views {
		if v.OfItems() && v.Name == "$"+index {
			return v.Of(t)
		}
	}
	return nil
}

// ItemViews returns the views of all item tables.
func (k *Keyspace) ItemViews() (list []*View) {
	for t := range k.Tables.Having(WithViews) {
		for _, v := range t.Views {
			if v.OfItems() {
				list = append(list, v)
			}
		}
	}
	return list
}

func (c *Change) setsItemOption() bool {
	_, sets := c.Options[OptionDynamoDB]
	return sets
}

// alterItems is a step of CREATE TABLE and of ALTER TABLE. It makes the table's item views follow its option.
func (e *edit) alterItems(k *Keyspace, t tableBuilder) error {
	if !t.Options.HasItems() && !e.ch.setsItemOption() {
		return nil
	}
	layout, _ := parseItemLayout(t.Options.Option(OptionDynamoDB)) // checked when it was set
	if old := k.Tables.Get(t.Name); old != nil && e.ch.setsItemOption() && layout.Revision != 0 {
		if was, _ := parseItemLayout(old.Options.Option(OptionDynamoDB)); layout.Revision != was.Revision+1 {
			return dberr.With(dberr.AlteredConcurrently, invalid("The table was altered concurrently: its option dynamodb "+
				"has the revision %d, so the next must be %d", was.Revision, was.Revision+1))
		}
	}
	if t.Options.HasItems() && !t.fitsItems(&layout) {
		return about("WITH dynamodb", invalid("Table '%s' has the option dynamodb. So it must be a plain table with the columns of "+
			"that key in ascending order and the column item json, without other columns, checks or a default TTL", t.FullName()))
	}
	if layout.TTL != "" {
		layout.Indexes = append(layout.Indexes, layout.Expiry())
	}
	views := t.NamedViews()
	for _, x := range layout.Indexes {
		views = append(views, e.itemView(t.Table, layout.Key, x))
	}
	slices.SortFunc(views, func(a, b *View) int { return strings.Compare(a.Name, b.Name) })
	t.Views = views
	return nil
}

func (t tableBuilder) fitsItems(l *ItemLayout) bool {
	item, ok := t.Column(ItemColumn)
	if !ok || item.Kind != Regular || item.Type.Kind != types.JSON || len(t.PartitionKey) != 1 || len(t.Columns) != len(l.Key)+1 {
		return false
	}
	for i, a := range l.Key {
		if c := t.Columns[i]; c.Kind >= Static || c.Desc || c.Type.Kind != a.ColumnType().Kind {
			return false
		}
	}
	checked := slices.ContainsFunc(t.Columns, func(c *Column) bool { return len(c.Checks) > 0 })
	return !checked && t.Options.DefaultTTL == 0
}

// itemView returns the view of an index: the one that the table has, if its key is the same.
func (e *edit) itemView(t *Table, tableKey []KeyAttribute, x ItemIndex) *View {
	v := &View{Name: "$" + x.Name, Attributes: x.Key}
	key := []string{itemPartitionColumn, itemSortColumn}[:len(x.Key)]
	for i, a := range x.Key {
		if at := slices.Index(tableKey, a); at >= 0 {
			key[i] = t.Columns[at].Name
		}
	}
	for _, c := range t.Columns[:len(tableKey)] {
		if !slices.Contains(key, c.Name) {
			key = append(key, c.Name)
		}
	}
	v.PartitionKey, v.Clustering, v.Desc = key[:1], key[1:], make([]bool, len(key)-1)
	for _, old := range t.Views {
		if old.Name == v.Name && reflect.DeepEqual(old.Attributes, v.Attributes) && slices.Equal(old.key(), key) {
			return old
		}
	}
	v.Storage = e.newStorage()
	v.ID = t.hiddenID(v.Storage)
	return v
}

// validOfItems checks an item view of a stored catalog.
func (v *View) validOfItems(base *Table) bool {
	unknown := func(name string) bool { return v.column(base, name) == nil || v.column(base, name).Type == nil }
	return base.byName[ItemColumn] != nil && len(v.PartitionKey) == 1 && len(v.Desc) == len(v.Clustering) &&
		!slices.ContainsFunc(v.key(), unknown)
}

// attribute returns the position in Attributes of a key column that an item view takes from the item, or -1.
func (v *View) attribute(column string) int {
	if at := slices.Index([]string{itemPartitionColumn, itemSortColumn}, column); at < len(v.Attributes) {
		return at
	}
	return -1
}

// column returns a column of the view's key as its base table has it, or would have it.
func (v *View) column(base *Table, name string) *Column {
	if at := v.attribute(name); at >= 0 {
		return &Column{Name: name, Kind: Regular, Type: v.Attributes[at].ColumnType()}
	}
	return base.byName[name]
}

// viewValue returns the value of a column of a view's key; nil is null. An attribute that could not be a key, by its type
// or its length, is null.
func (r *storedRow) viewValue(v *View, name string) []byte {
	at := v.attribute(name)
	if at < 0 {
		return r.value(r.t.byName[name])
	}
	a := v.Attributes[at]
	if a.Name == "" {
		return []byte(ExpiryPartition)
	}
	document := r.value(r.t.byName[ItemColumn])
	if len(document) == 0 {
		return nil
	}
	for key, n := range jsontree.Root(string(document)).Children() {
		if key == a.Name {
			return a.KeyValue(at, n)
		}
	}
	return nil
}

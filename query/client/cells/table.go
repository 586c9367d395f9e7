// Package cells reads and writes rows as they are stored: each value, each element of a collection, with its write time and the end of its time to live. It
// does so over CQL, of Cassandra's and of ScyllaDB's nodes too. It may import coordinator/consistency,
// query/client/session, query/formats/attribute, query/wire and vnodes. Start reading at Row.
package cells

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ErrTable says that a table isn't there, or can't be read so.
var ErrTable = errors.New("no such table")

// Kind of a column.
type Kind int

// The kinds, in the order of Table.Columns.
const (
	PartitionKey Kind = iota
	Clustering
	Static
	Regular
)

var kinds = map[string]Kind{"partition_key": PartitionKey, "clustering": Clustering, "static": Static, "regular": Regular}

// Column of a table.
type Column struct {
	Name string
	Kind Kind
	Desc bool // a clustering column in descending order
	Type *types.Type
	JSON bool // it is a json column, and Type is text

	Declared Declaration // see ReadDeclarations

	position int32
}

// many says whether the column has a cell for each element.
func (c *Column) many() bool { return c.Type.IsMultiCell() }

// Table is what one has to know of a table to read and write its rows.
type Table struct {
	Keyspace, Name string
	ID             []byte   // what tells it from a later table of its name
	Columns        []Column // partition key, clustering, static, regular; the latter two by name
	Counter        bool
	Transactional  bool
	strict         bool // its writes overwrite or create a row only with USING UPSERT
	SQL            bool // SELECT * has the declared order; see ReadDeclarations
	// Ordered is nodedb's option ordered: "true", or a map in JSON. It is empty if a hash orders the partitions.
	Ordered string

	partition, clustering int    // how many columns
	series                string // nodedb's option series, in JSON
}

// String is the name as statements have it.
func (t *Table) String() string { return types.QuoteName(t.Keyspace) + "." + types.QuoteName(t.Name) }

// Key gives the columns of the partition key, or of the whole primary key.
func (t *Table) Key(whole bool) []Column {
	if whole {
		return t.Columns[:t.partition+t.clustering]
	}
	return t.Columns[:t.partition]
}

// DefaultTTL reads the table's default_time_to_live.
func (t *Table) DefaultTTL(ctx context.Context, s *session.Session) (int64, error) {
	rows, err := s.Rows(ctx, "SELECT default_time_to_live FROM system_schema.tables "+
		"WHERE keyspace_name = ? AND table_name = ?", []byte(t.Keyspace), []byte(t.Name))
	if err != nil || len(rows) == 0 || len(rows[0][0]) != 4 {
		return 0, err
	}
	return int64(types.Int32(rows[0][0])), nil
}

// UserTypes reads a keyspace's user types, by name.
func UserTypes(ctx context.Context, s *session.Session, keyspace string) (map[string]*types.Type, error) {
	rows, err := s.Rows(ctx, "SELECT type_name, field_names, field_types FROM system_schema.types WHERE keyspace_name = ?", []byte(keyspace))
	if err != nil {
		return nil, err
	}
	byName := map[string][][]byte{}
	for _, r := range rows {
		byName[string(r[0])] = r
	}
	known := map[string]*types.Type{}
	var resolve func(string, string) (*types.Type, error)
	resolve = func(_, name string) (*types.Type, error) {
		if t := known[name]; t != nil {
			return t, nil
		}
		r, ok := byName[name]
		if !ok {
			return nil, fmt.Errorf("the keyspace %s has no type %s", keyspace, name)
		}
		t := &types.Type{Kind: types.UDT, Keyspace: keyspace, Name: name, Fields: texts(r[1])}
		for _, text := range texts(r[2]) {
			field, err := types.Parse(text, resolve)
			if err != nil {
				return nil, err
			}
			t.Elems = append(t.Elems, field)
		}
		known[name] = t
		return t, nil
	}
	for name := range byName {
		if _, err := resolve("", name); err != nil {
			return nil, err
		}
	}
	return known, nil
}

// Into returns a copy of a source's table, for a Writer of the same table in another cluster. The copy shares its slices.
func (t *Table) Into(target *Table) *Table {
	out := *t
	out.strict = target.strict
	return &out
}

// using returns the USING clause of an INSERT or UPDATE that writes cells whether or not their row exists.
func (t *Table) using(options string) string {
	if t.strict {
		options += " AND UPSERT"
	}
	return " USING " + options
}

// texts reads a list of texts.
func texts(value []byte) (all []string) {
	for it := types.NewList(types.VarcharType, true).Elements(value); it.Next(); {
		all = append(all, string(it.Value()))
	}
	return all
}

// extension returns one value of the column extensions, or "".
func extension(all []byte, name string) string {
	for it := types.NewMap(types.VarcharType, types.BlobType, true).Elements(all); it.Next(); {
		if key := string(it.Value()); it.Next() && key == name {
			return string(it.Value())
		}
	}
	return ""
}

// Tables reads a keyspace's tables, or the one of a name, in the order of their names.
func Tables(ctx context.Context, s *session.Session, keyspace, only string) ([]*Table, error) {
	udts, err := UserTypes(ctx, s, keyspace)
	if err != nil {
		return nil, err
	}
	resolve := func(_, name string) (*types.Type, error) {
		if t := udts[name]; t != nil {
			copied := *t
			return &copied, nil
		}
		return nil, fmt.Errorf("the keyspace %s has no type %s", keyspace, name)
	}
	where, values := " WHERE keyspace_name = ?", [][]byte{[]byte(keyspace)}
	if only != "" {
		where, values = where+" AND table_name = ?", append(values, []byte(only))
	}
	rows, err := s.Rows(ctx, "SELECT table_name, id, flags, extensions FROM system_schema.tables"+where, values...)
	if err != nil {
		return nil, err
	}
	var all []*Table
	byName := map[string]*Table{}
	flat := map[string]bool{}
	for _, r := range rows {
		t := &Table{Keyspace: keyspace, Name: string(r[0]), ID: r[1], Ordered: extension(r[3], "ordered"), series: extension(r[3], "series")}
		mode := extension(r[3], "transactional_mode")
		t.Transactional = mode != "" && mode != "off"
		t.strict = extension(r[3], "strict") != ""
		flat[t.Name] = !strings.Contains(string(r[2]), "compound") && !strings.Contains(string(r[2]), "dense")
		byName[t.Name], all = t, append(all, t)
	}
	if rows, err = s.Rows(ctx, "SELECT table_name, column_name, kind, position, clustering_order, type FROM system_schema.columns"+where, values...); err != nil {
		return nil, err
	}
	for _, r := range asDeclared(rows, flat) {
		t, text := byName[string(r[0])], string(r[5])
		if t == nil || text == "empty" { // a view's; what Thrift's tables of keys alone have
			continue
		}
		c := Column{Name: string(r[1]), Kind: kinds[string(r[2])], Desc: string(r[4]) == "desc", position: types.Int32(r[3])}
		if c.Type, err = types.Parse(text, resolve); err != nil {
			return nil, fmt.Errorf("%s: column %s: %w", t, c.Name, err)
		}
		t.Columns = append(t.Columns, c)
	}
	for _, t := range all {
		declared, err := SQLTypes(s.Rows(ctx, SQLTypesQuery, []byte(keyspace), []byte(t.Name)))
		if err != nil {
			return nil, err
		}
		for i := range t.Columns {
			c := &t.Columns[i]
			c.JSON, c.Type = declared[c.Name] == "json" || declared[c.Name] == "jsonb", c.Type.DeclaredAs(declared[c.Name])
		}
		t.arrange()
	}
	if only != "" && len(all) == 0 {
		return nil, fmt.Errorf("%w: %s.%s", ErrTable, keyspace, only)
	}
	return all, nil
}

func (t *Table) arrange() {
	slices.SortFunc(t.Columns, func(a, b Column) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.position, b.position), strings.Compare(a.Name, b.Name))
	})
	for _, c := range t.Columns {
		switch c.Kind {
		case PartitionKey:
			t.partition++
		case Clustering:
			t.clustering++
		}
		t.Counter = t.Counter || c.Type.Kind == types.Counter
	}
}

// asDeclared gives the columns of flat tables, those with COMPACT STORAGE and no clustering key, as they were declared. Cassandra lists them as static, beside two that nobody can select.
func asDeclared(columns [][][]byte, flat map[string]bool) (all [][][]byte) {
	const table, kind = 0, 2
	disguised := map[string]bool{}
	for _, c := range columns {
		if flat[string(c[table])] && string(c[kind]) == "clustering" {
			disguised[string(c[table])] = true
		}
	}
	for _, c := range columns {
		switch {
		case !disguised[string(c[table])] || string(c[kind]) == "partition_key":
		case string(c[kind]) == "static":
			c[kind] = []byte("regular")
		default:
			continue
		}
		all = append(all, c)
	}
	return all
}

// RowItself stands for the row marker in TimeName and EndName. No column has this name.
const RowItself = ""

// TimeName names what says in a file when the values of a column were written, µs since 1970: a number, or one for each element.
func TimeName(column string) string { return "writetime(" + column + ")" }

// EndName names what says when they end: seconds since 1970; 0 and null are never. A time to live would begin anew with each load.
func EndName(column string) string { return "expires(" + column + ")" }

// TimesType is the type of both for a column.
func (c *Column) TimesType() *types.Type {
	if c.many() {
		return manyTimes
	}
	return types.BigintType
}

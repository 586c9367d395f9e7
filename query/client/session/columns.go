package session

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

var errColumnsChanged = errors.New("the table's columns changed while its rows were read, so the output is " +
	"incomplete: run the command again")

// projection gives the rows of every page the columns that their result began with. Each page of SELECT * has the
// table's columns at the time of that page, so ALTER TABLE would otherwise move values under other names.
// An added column is left out, and a renamed column keeps its first name and position.
type projection struct {
	*Pager
	Columns []wire.Column

	ids     []string      // of Columns; nil until a page has had them
	page    []wire.Column // that from is for
	pageIDs []string      // of page, or nil
	from    []int         // for each of Columns, its index in the page
	row     [][]byte      // scratch space of project
}

// begin prepares for a page's rows. It fails if they lack a column that the output requires.
// It also fails if a name in the statement now means another column, even without rows: a filter may have that name.
func (p *projection) begin(page *wire.Result) (err error) {
	if !p.bindings.Agree(page.Payload[wire.PayloadBindings]) {
		return errColumnsChanged
	}
	ids := columnIDs(page)
	from := p.from
	switch {
	case slices.Equal(p.pageIDs, ids) && slices.EqualFunc(p.page, page.Columns, sameColumn):
	case page.RowCount == 0 && (p.ids != nil || !slices.EqualFunc(p.Columns, page.Columns, sameColumn)):
		return nil // an empty page matters only if it gives the first ids
	case p.ids != nil && ids != nil:
		from, err = p.matchIDs(page.Columns, ids)
	default:
		from, err = p.matchNames(page.Columns)
	}
	if err != nil {
		return err
	}
	if p.ids == nil && ids != nil {
		for _, i := range from {
			p.ids = append(p.ids, ids[i])
		}
	}
	p.page, p.pageIDs, p.from = page.Columns, ids, from
	return nil
}

// columnIDs returns the ids of a page's columns, or nil. Cassandra sends none.
func columnIDs(page *wire.Result) (ids []string) {
	if all := page.Payload[wire.PayloadColumnIDs]; len(all) == len(page.Columns)*wire.ColumnIDBytes {
		for id := range slices.Chunk(all, wire.ColumnIDBytes) {
			ids = append(ids, string(id))
		}
	}
	return ids
}

// matchIDs finds Columns in a page by their ids. A new column takes the place of a dropped column of the same name.
func (p *projection) matchIDs(page []wire.Column, ids []string) (from []int, err error) {
	for n, id := range p.ids {
		i := slices.Index(ids, id)
		if i < 0 {
			i = slices.IndexFunc(page, func(c wire.Column) bool { return c.Name == p.Columns[n].Name })
			if i < 0 || slices.Contains(p.ids, ids[i]) {
				break
			}
		}
		if !sameEncoding(p.Columns[n].Type, page[i].Type) {
			break
		}
		from = append(from, i)
	}
	if !p.suffices(from, page) {
		return nil, errColumnsChanged
	}
	return from, nil
}

// matchNames finds Columns in a page by their names, or else by their positions.
func (p *projection) matchNames(page []wire.Column) (from []int, err error) {
	for i, c := range page {
		if len(from) < len(p.Columns) && sameColumn(p.Columns[len(from)], c) {
			from = append(from, i)
		}
	}
	if p.suffices(from, page) {
		return from, nil
	}
	from = from[:0]
	for i := range p.Columns {
		from = append(from, i)
	}
	return from, p.checkRenamed(page)
}

// suffices reports whether the columns that were found in a page are all that the output requires.
func (p *projection) suffices(from []int, page []wire.Column) bool {
	return len(from) == len(p.Columns) || p.Named && len(from) == len(page)
}

// project rearranges a row of the page, in place.
func (p *projection) project(values [][]byte) [][]byte {
	p.row = append(p.row[:0], values...)
	for i, from := range p.from {
		values[i] = p.row[from]
	}
	return values[:len(p.from)]
}

func (p *projection) pageColumns() []wire.Column {
	columns := slices.Clone(p.Columns)
	for i, from := range p.from {
		columns[i].Type = p.page[from].Type
	}
	return columns
}

// checkRenamed fails unless a page has the first columns in their first order, under whatever names.
func (p *projection) checkRenamed(page []wire.Column) error {
	if !slices.EqualFunc(p.Columns, page, func(a, b wire.Column) bool { return sameEncoding(a.Type, b.Type) }) {
		return errColumnsChanged
	}
	others := 0 // columns outside the primary key are sorted by name, so two of them may have changed places
	for i, c := range page {
		if c.Name == p.Columns[i].Name {
			continue
		}
		kind, err := p.lookUp("kind", "columns", c)
		if err != nil {
			return err
		}
		if kind == "partition_key" || kind == "clustering" {
			continue
		}
		dropped, err := p.lookUp("column_name", "dropped_columns", p.Columns[i])
		if err != nil {
			return err
		}
		if others++; others > 1 || kind == "" || dropped != "" {
			return errColumnsChanged
		}
	}
	return nil
}

// lookUp returns a field of a column's row in a table of system_schema, or "" if there is no such row.
func (p *projection) lookUp(field, table string, c wire.Column) (string, error) {
	escape := strings.NewReplacer("'", "''").Replace
	res, err := p.Query(fmt.Sprintf(
		"SELECT %s FROM system_schema.%s WHERE keyspace_name = '%s' AND table_name = '%s' AND column_name = '%s'",
		field, table, escape(c.Keyspace), escape(c.Table), escape(c.Name)))
	if err != nil {
		return "", fmt.Errorf("%w (reading the schema: %s)", errColumnsChanged, err.Error())
	}
	if !res.Next() {
		return "", res.Err()
	}
	return string(res.Row()[0]), nil
}

func sameColumn(a, b wire.Column) bool { return a.Name == b.Name && sameEncoding(a.Type, b.Type) }

// sameEncoding compares two types, but allows ALTER TYPE to have added or renamed fields.
func sameEncoding(a, b *types.Type) bool {
	shared := min(len(a.Elems), len(b.Elems))
	return a.Kind == b.Kind && slices.EqualFunc(a.Elems[:shared], b.Elems[:shared], sameEncoding)
}

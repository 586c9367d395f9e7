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

// Projection gives the rows of every page the columns that their result began with. Each page of SELECT * has the
// table's columns at the time of that page, so ALTER TABLE would otherwise move values under other names.
// An added column is left out, and a column that was renamed in place keeps its first name.
type Projection struct {
	Columns []wire.Column
	// Named says that the output names the columns in each row, so that a row may lack the last ones.
	Named bool
	// Query reads system_schema, to tell a renamed column from a replaced one.
	Query func(cql string) (*wire.Result, error)

	page []wire.Column // that from is for
	from []int         // for each of Columns, its index in the page; ascending
}

// Begin prepares for a page's rows. It fails if they lack a column that the output requires.
func (p *Projection) Begin(page *wire.Result) error {
	if page.RowCount == 0 {
		return nil
	}
	if slices.EqualFunc(p.page, page.Columns, sameColumn) {
		p.page = page.Columns
		return nil
	}
	var from []int
	for i, c := range page.Columns {
		if len(from) < len(p.Columns) && sameColumn(p.Columns[len(from)], c) {
			from = append(from, i)
		}
	}
	shortened := p.Named && len(from) == len(page.Columns)
	if len(from) < len(p.Columns) && !shortened {
		if err := p.checkRenamed(page.Columns); err != nil {
			return err
		}
		from = from[:0]
		for i := range p.Columns {
			from = append(from, i)
		}
	}
	p.page, p.from = page.Columns, from
	return nil
}

// Row projects a row of the page, in place.
func (p *Projection) Row(values [][]byte) [][]byte {
	for i, from := range p.from {
		values[i] = values[from]
	}
	return values[:len(p.from)]
}

// PageColumns returns Columns with the page's types, which have the fields that ALTER TYPE has added since.
func (p *Projection) PageColumns() []wire.Column {
	columns := slices.Clone(p.Columns)
	for i, from := range p.from {
		columns[i].Type = p.page[from].Type
	}
	return columns
}

// checkRenamed fails unless a page has the first columns in their first order, under whatever names.
func (p *Projection) checkRenamed(page []wire.Column) error {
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
func (p *Projection) lookUp(field, table string, c wire.Column) (string, error) {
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

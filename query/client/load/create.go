package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	pretty "github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/nodedb/nodedb/query/client/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// design is a table made for a file.
type design struct {
	columns []column // of the file
	types   map[string]*types.Type
	number  string // the column for the row's number, which is then the key, or ""
	key     []string
	cql     string
}

// mustBeNew wants that a table isn't there.
func mustBeNew(err error) error {
	switch {
	case err == nil:
		return errors.New("it is there already: leave out --create")
	case errors.Is(err, errNoTable):
		return nil
	}
	return err
}

// design makes a table from all values of the file.
func (l *loader) design(f *formats.File) (*design, error) {
	survey, err := f.Survey(l.o.Key, l.o.given())
	if err != nil {
		return nil, explain(err)
	}
	if len(survey.Columns) == 0 {
		return nil, fmt.Errorf("%w: it has no rows to make a table from", ErrInput)
	}
	d := &design{types: map[string]*types.Type{}, key: l.o.Key}
	var candidates []string
	for _, g := range survey.Columns {
		d.types[g.Name] = g.Type(l.o.Decimal)
		if g.IsKey() {
			candidates = append(candidates, g.Name)
		}
	}
	if survey.Repeated > 0 {
		return nil, fmt.Errorf("%w: the row in line %d has the key (%s) of another one, and would replace it: add a column to --key, or leave --key out to number the rows%s",
			ErrInput, survey.Repeated, strings.Join(d.key, ", "), among(candidates))
	}
	if len(d.key) == 0 && l.o.AskKey != nil {
		if d.key, err = l.o.AskKey(candidates); err != nil {
			return nil, err
		}
	}
	if len(d.key) == 0 {
		d.number = "row"
		for d.types[d.number] != nil {
			d.number += "_"
		}
		d.key = []string{d.number}
		f.Notes = append(f.Notes, fmt.Sprintf("the rows are numbered in the column %s, which is the key%s", d.number, among(candidates)))
	}
	names := []string{}
	for _, g := range survey.Columns {
		names = append(names, g.Name)
		d.columns = append(d.columns, d.column(g.Name))
	}
	if f.Format != formats.NDJSON {
		f.Names = names
	}
	d.cql = d.statement(l.keyspace, l.table)
	return d, nil
}

func among(candidates []string) string {
	if len(candidates) == 0 {
		return ""
	}
	return "; no two rows have the same " + strings.Join(candidates[:min(len(candidates), 3)], ", nor the same ")
}

func (d *design) column(name string) column {
	switch i := slices.Index(d.key, name); {
	case i == 0:
		return column{name, "partition_key", 0}
	case i > 0:
		return column{name, "clustering", int32(i - 1)}
	}
	return column{name, "regular", -1}
}

func (d *design) statement(keyspace, name string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "CREATE TABLE %s.%s (\n", types.QuoteName(keyspace), types.QuoteName(name))
	if d.number != "" {
		fmt.Fprintf(&b, "    %s bigint,\n", types.QuoteName(d.number))
	}
	for _, c := range d.columns {
		fmt.Fprintf(&b, "    %s %s,\n", types.QuoteName(c.name), d.types[c.name])
	}
	key := make([]string, len(d.key))
	for i, name := range d.key {
		key[i] = types.QuoteName(name)
	}
	fmt.Fprintf(&b, "    PRIMARY KEY (%s)\n)", strings.Join(key, ", "))
	return b.String()
}

func (d *design) typesOf(columns []column) []*types.Type {
	all := make([]*types.Type, len(columns))
	for i, c := range columns {
		if all[i] = d.types[c.name]; c.name == d.number {
			all[i] = types.BigintType
		}
	}
	return all
}

// create makes the table.
func (l *loader) create(ctx context.Context, conn Conn, d *design) (*wire.Prepared, error) {
	if _, err := conn.Query(ctx, d.cql, &wire.Params{Consistency: 1}); err != nil {
		return nil, fmt.Errorf("%w %s.%s: %w", ErrTable, l.keyspace, l.table, err)
	}
	return l.prepareStatement(ctx, conn)
}

// Preview is what a dry run shows.
type Preview struct {
	File    string     `json:"file"`            // how it is written
	Table   string     `json:"table,omitempty"` // CQL that makes it
	Columns []string   `json:"columns"`         // with their types
	Rows    [][]string `json:"rows"`            // the first ones, as CQL literals
	Rejects []string   `json:"rejects,omitempty"`
}

// previewRows are shown by a dry run.
const previewRows = 5

func (l *loader) preview(f *formats.File, made *design) error {
	p := &Preview{File: f.Describe()}
	if made != nil {
		p.Table = made.cql
	}
	for i, c := range l.stmt.columns {
		p.Columns = append(p.Columns, c.name+" "+l.stmt.types[i].String())
	}
	for len(p.Rows)+len(p.Rejects) < previewRows {
		w, bad, err := l.source.next()
		switch {
		case err == io.EOF:
			l.result.Preview = p
			return nil
		case err != nil:
			return explain(err)
		case bad != nil:
			p.Rejects = append(p.Rejects, fmt.Sprintf("line %d: %s", bad.line, bad.because()))
			continue
		}
		texts := make([]string, len(l.stmt.columns))
		for i := range texts {
			if texts[i] = "null"; !w.unset[i] {
				texts[i] = string(l.stmt.types[i].AppendLiteral(nil, w.values[i]))
			}
		}
		p.Rows = append(p.Rows, texts)
	}
	l.result.Preview = p
	return nil
}

// String shows the preview to people.
func (p *Preview) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", p.File)
	if p.Table != "" {
		fmt.Fprintf(&b, "%s;\n\n", p.Table)
	}
	t := pretty.NewWriter()
	t.SetStyle(pretty.StyleLight)
	t.Style().Format.Header = text.FormatDefault
	t.AppendHeader(fitted(p.Columns))
	for _, row := range p.Rows {
		t.AppendRow(fitted(row))
	}
	b.WriteString(t.Render() + "\n")
	for _, r := range p.Rejects {
		fmt.Fprintln(&b, "rejected:", r)
	}
	return b.String()
}

func fitted(texts []string) (row pretty.Row) {
	for _, s := range texts {
		row = append(row, s)
	}
	return row
}

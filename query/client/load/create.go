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

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// design is a table made for a file.
type design struct {
	columns []column // of the file
	types   map[string]*types.Type
	number  string // the column for the row's number, which is then the key, or ""
	next    int64  // where the sequence of that column starts, which is above the file's rows; 0: it has none
	key     []string
	cql     string
	in      cells.KeyspaceKind

	keyspace   string            // CQL that creates the keyspace, or "" if it exists
	renamed    map[string]string // the table's name for a column of the file
	candidates []string          // columns that could be the key
}

// mustBeNew wants that a table isn't there.
func mustBeNew(err error) error {
	switch {
	case err == nil:
		return errors.New("the table already exists: omit --create")
	case errors.Is(err, errNoTable):
		return nil
	}
	return err
}

// design makes a table from all values of the file.
func (l *loader) design(ctx context.Context, conn Conn, f *formats.File) (*design, error) {
	survey, err := f.Survey(l.o.given())
	if err != nil {
		return nil, explain(err)
	}
	if len(survey.Columns) == 0 {
		return nil, fmt.Errorf("%w: the file has no rows from which to infer a table", ErrInput)
	}
	if f.HeaderDoubt != nil && len(l.o.Key) == 0 { // A key names a column of the header.
		return nil, explain(f.HeaderDoubt)
	}
	d := &design{types: map[string]*types.Type{}, next: survey.Rows + survey.Ignored + 1}
	var names []string
	if d.in, err = l.keyspaceKind(ctx, conn); err != nil {
		return nil, err
	}
	for _, g := range survey.Columns {
		names = append(names, g.Name)
		d.types[g.Name] = g.Type(l.o.Decimal)
		if d.types[g.Name] == types.TimestampType && !d.holdsFraction(g.Fraction) {
			d.types[g.Name] = types.VarcharType
			f.Notes = append(f.Notes, g.Name+" is kept as text, because a timestamp would drop digits of its seconds")
		}
		if g.IsKey() {
			d.candidates = append(d.candidates, g.Name)
		}
	}
	if f.Format != formats.NDJSON {
		f.Names = slices.Clone(names)
		names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	}
	return d, l.completeDesign(ctx, conn, f, d, names)
}

// holdsFraction reports whether a timestamp keeps so many digits after the seconds. A database's has microseconds.
func (d *design) holdsFraction(digits int) bool {
	return digits <= 3 || digits <= 6 && d.in.Database != ""
}

// completeDesign gives a design that has its types and candidates the names, the key and the statements.
func (l *loader) completeDesign(ctx context.Context, conn Conn, f *formats.File, d *design, names []string) (err error) {
	if d.in.Database != "" {
		d.useMicroseconds()
	}
	if note := d.name(names, l.o.Snake); note != "" {
		f.Notes = append(f.Notes, note)
	}
	key := l.o.Key
	if len(key) == 0 && l.o.AskKey != nil {
		if key, err = l.o.AskKey(d.otherCandidates()); err != nil {
			return err
		}
	}
	if err := d.setKey(key, names); err != nil {
		return err
	}
	for _, name := range names {
		d.columns = append(d.columns, d.column(name))
	}
	if len(d.key) == 0 {
		d.number = "row"
		for slices.ContainsFunc(names, func(name string) bool { return name == d.number || d.stored(name) == d.number }) {
			d.number += "_"
		}
		d.key = []string{d.number}
		f.Notes = append(f.Notes, fmt.Sprintf("the rows are numbered in the column %s, which is the primary key%s",
			d.number, among(d.otherCandidates())))
	} else if err := l.checkKey(f, d); err != nil {
		return explain(err)
	}
	d.cql = d.statement(l.keyspace, l.table)
	if d.keyspace, err = missingKeyspace(ctx, conn, l.keyspace); err != nil {
		return fmt.Errorf("%w: looking up the keyspace %s: %w", ErrTable, l.keyspace, err)
	}
	return nil
}

func among(candidates []string) string {
	if len(candidates) == 0 {
		return ""
	}
	return "; columns with unique values: " + strings.Join(candidates[:min(len(candidates), 3)], ", ")
}

func (d *design) column(name string) column {
	switch i := slices.Index(d.key, name); {
	case i == 0:
		return column{name: name, kind: "partition_key"}
	case i > 0:
		return column{name: name, kind: "clustering", position: int32(i - 1)}
	}
	return column{name: name, kind: "regular", position: -1}
}

func (d *design) statement(keyspace, name string) string {
	if d.in.Database != "" {
		return d.statementInDatabase(keyspace, name)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "CREATE TABLE %s.%s (\n", types.QuoteName(keyspace), types.QuoteName(name))
	if d.number != "" && d.next > 0 {
		fmt.Fprintf(&b, "    %s bigint DEFAULT nextval(%d),\n", types.QuoteName(d.number), d.next)
	} else if d.number != "" {
		fmt.Fprintf(&b, "    %s bigint,\n", types.QuoteName(d.number))
	}
	for _, c := range d.columns {
		kind := d.types[c.name].String()
		if d.in.SQL {
			kind += keptTypes[d.types[c.name].Kind]
		}
		fmt.Fprintf(&b, "    %s %s,\n", types.QuoteName(d.stored(c.name)), kind)
	}
	key := make([]string, len(d.key))
	for i, name := range d.key {
		key[i] = types.QuoteName(d.stored(name))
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
	if d.keyspace != "" {
		created, err := cells.CreateKeyspace(d.keyspace, func(cql string) (*wire.Result, error) {
			return conn.Query(ctx, cql, &wire.Params{Consistency: 1})
		})
		if err != nil {
			return nil, fmt.Errorf("%w: creating the keyspace %s: %w", ErrTable, l.keyspace, err)
		}
		l.result.Notes = append(l.result.Notes, "the keyspace did not exist and was created: "+created)
	}
	for _, cql := range append(d.typeStatements(l.keyspace), d.cql) {
		_, err := conn.Query(ctx, cql, &wire.Params{Consistency: 1})
		if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeSyntax && cql == d.cql && d.in.Database == "" {
			d.next = 0 // Cassandra has no sequences
			_, err = conn.Query(ctx, d.statement(l.keyspace, l.table), &wire.Params{Consistency: 1})
		}
		if err != nil {
			return nil, fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
		}
	}
	return l.prepareStatement(ctx, conn)
}

// Preview is what a dry run shows.
type Preview struct {
	File     string     `json:"file"`               // how it is written
	Table    string     `json:"table,omitempty"`    // CQL that makes it
	Keyspace string     `json:"keyspace,omitempty"` // CQL that creates it, if it is missing
	Columns  []string   `json:"columns"`            // with their types
	Rows     [][]string `json:"rows"`               // the first ones, as CQL literals
	Rejects  []string   `json:"rejects,omitempty"`
}

// previewRows are shown by a dry run.
const previewRows = 5

func (l *loader) preview(f *formats.File, made *design) error {
	p := &Preview{File: f.Describe()}
	if made != nil {
		p.Keyspace = made.keyspace
		p.Table = strings.Join(append(made.typeStatements(l.keyspace), made.cql), ";\n\n")
	}
	for i, c := range l.stmt.columns {
		name := l.stmt.types[i].String()
		if l.boundType(i) == formats.Microseconds {
			name = "timestamptz"
		}
		p.Columns = append(p.Columns, c.name+" "+name)
	}
	for len(p.Rows)+len(p.Rejects) < previewRows {
		w, bad, err := l.next()
		switch {
		case err == io.EOF:
			l.result.Preview = p
			return nil
		case err != nil:
			return explain(err)
		case bad != nil:
			p.Rejects = append(p.Rejects, fmt.Sprintf("line %d: %s", bad.Line, bad.because()))
			continue
		}
		texts := make([]string, len(l.stmt.columns))
		for i := range texts {
			if texts[i] = "null"; !w.unset[i] {
				texts[i] = previewLiteral(l.boundType(i), w.values[i])
			} else if slices.Contains(l.key.markers, i) {
				texts[i] = "DEFAULT"
			}
		}
		p.Rows = append(p.Rows, texts)
	}
	l.result.Preview = p
	return nil
}

func previewLiteral(t *types.Type, value []byte) string {
	if t == formats.Microseconds {
		return types.QuoteString(string(formats.AppendField(nil, t, value)))
	}
	return string(t.AppendLiteral(nil, value))
}

// String shows the preview to people.
func (p *Preview) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", p.File)
	if p.Keyspace != "" {
		fmt.Fprintf(&b, "%s;\n\n", p.Keyspace)
	}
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

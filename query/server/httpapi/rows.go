package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Column is a result's column.
type Column struct {
	Name string `json:"name" doc:"the member's name in each row; a repeated column name gets the suffix _2"`
	Type string `json:"type" doc:"CQL type"`

	SQLType string `json:"sql_type,omitempty" doc:"inside a database: the type of PostgreSQL, which decides the form of the values"`
}

func (c Column) appendJSON(dst []byte) []byte {
	dst = types.AppendJSONString(append(dst, `{"name":`...), []byte(c.Name))
	dst = types.AppendJSONString(append(dst, `,"type":`...), []byte(c.Type))
	if c.SQLType != "" {
		dst = types.AppendJSONString(append(dst, `,"sql_type":`...), []byte(c.SQLType))
	}
	return append(dst, '}')
}

// QueryAnswer is what /v1/query and /v1/batch answer. It is written by hand (appendAnswer); this is its form.
type QueryAnswer struct {
	Columns   []Column         `json:"columns" nullable:"false" doc:"in the statement's order; empty where there are no rows"`
	Rows      []map[string]any `json:"rows" nullable:"false" doc:"the text of numbers is exact, also of varints and bigints beyond 2^53, which readers of doubles round; decimals, NaN, Infinity and -Infinity are strings, as are map keys"`
	PageState *string          `json:"page_state" doc:"send it to get the next page; null on the last page"`
	Warnings  []string         `json:"warnings" nullable:"false"`
	Engine    string           `json:"engine" enum:"cql,sql" doc:"the engine that answered; a stream has it in the Nodedb-Engine header"`

	Tag     string        `json:"tag,omitempty" doc:"inside a database: the command tag of a statement that is no query, such as UPDATE 2"`
	Results []QueryAnswer `json:"results,omitempty" doc:"inside a database: the result of each of several statements"`
}

var errRows = errors.New("httpapi: the engine returned truncated rows")

// rowWriter appends rows as JSON objects.
type rowWriter struct {
	format  rowFormat
	specs   []query.ColumnSpec
	columns []Column
	names   [][]byte // each `"name":`, with the brace or comma before it
	types   []*types.Type
	texts   []string // the names in package pgtext of the types, if the values are in text format
	memory  *budget.Meter
	charged int // the length of the buffer that memory is charged for
}

// reserve charges for a buffer of a size: twice, because it is copied when it grows.
func (w *rowWriter) reserve(size int) error {
	more := size - w.charged
	if more <= 0 {
		return nil
	}
	w.charged = size
	return plan.MemoryError(w.memory.Charge(2 * more))
}

func newRowWriter(m *budget.Meter, format rowFormat, r *query.Result) *rowWriter {
	specs := r.Columns
	w := &rowWriter{columns: make([]Column, len(specs)), names: make([][]byte, len(specs)), types: make([]*types.Type, len(specs))}
	w.memory, w.format, w.specs = m, format, specs
	seen, repeats := map[string]bool{}, map[string]int{}
	for i := range specs {
		name := specs[i].Name
		for seen[name] {
			repeats[specs[i].Name]++
			name = specs[i].Name + "_" + strconv.Itoa(1+repeats[specs[i].Name])
		}
		seen[name] = true
		mark := byte(',')
		if i == 0 {
			mark = '{'
		}
		w.names[i] = append(types.AppendJSONString([]byte{mark}, []byte(name)), ':')
		w.types[i] = specs[i].Type
		w.columns[i] = Column{Name: name, Type: specs[i].Type.String()}
		if r.Text {
			t := sql.PostgresTypeOf(specs[i].Type)
			w.types[i], w.texts, w.columns[i].SQLType = types.VarcharType, append(w.texts, t.Name), t.Long
		}
	}
	return w
}

// append appends one row and gives what follows it in rows.
func (w *rowWriter) append(dst, rows []byte) (out, rest []byte, err error) {
	for i, name := range w.names {
		var value []byte
		if value, rows, err = cutValue(rows); err != nil {
			return dst, nil, err
		}
		if err := w.reserve(len(dst) + len(name) + largeTextBytes(w.types[i], value)); err != nil {
			return dst, nil, err
		}
		if dst, err = w.appendValue(append(dst, name...), i, value); err != nil {
			return dst, nil, err
		}
	}
	return append(dst, '}'), rows, nil
}

// appendLine is append for NDJSON.
func (w *rowWriter) appendLine(dst, rows []byte) (out, rest []byte, err error) {
	out, rest, err = w.append(dst, rows)
	return append(out, '\n'), rest, err
}

// appendValue appends a value of column i.
func (w *rowWriter) appendValue(dst []byte, i int, value []byte) ([]byte, error) {
	switch t, quote := w.specs[i].Type, w.format.quoteBigints; {
	case w.texts == nil && quote:
		return t.AppendQuotedJSON(dst, value), nil
	case w.texts == nil:
		return t.AppendClientJSON(dst, value), nil
	case !quote || value == nil:
	case w.texts[i] == "int8":
		return pgtext.AppendJSON(dst, "numeric", value), nil
	case w.texts[i] == "_int8":
		return pgtext.AppendJSON(dst, "_numeric", value), nil
	case pgtext.IsJSON(w.texts[i]) && t.Contains(types.Bigint, types.Varint): // a CQL type that PostgreSQL lacks, such as a map
		defer w.memory.ReleaseTo(w.memory.Used())
		stored, err := valueFromJSON(w.memory, t, value)
		return t.AppendQuotedJSON(dst, stored), err
	}
	return pgtext.AppendJSON(dst, w.texts[i], value), nil
}

// cutValue returns the first value of some rows, or nil for null.
func cutValue(rows []byte) (value, rest []byte, err error) {
	if len(rows) < 4 {
		return nil, nil, errRows
	}
	switch n, rows := int32(binary.BigEndian.Uint32(rows)), rows[4:]; {
	case n < 0:
		return nil, rows, nil
	case int64(n) > int64(len(rows)):
		return nil, nil, errRows
	default:
		return rows[:n:n], rows[n:], nil
	}
}

// largeTextBytes estimates the text of a value that must be charged before it is written, and is 0 for others.
func largeTextBytes(t *types.Type, value []byte) int {
	if len(value) > smallValue || len(t.Elems) > 0 {
		return t.TextBytes(value)
	}
	return 0
}

// appendAnswer appends a whole result.
func appendAnswer(ctx context.Context, m *budget.Meter, format rowFormat, dst []byte, r *query.Result) ([]byte, error) {
	w := newRowWriter(m, format, r)
	dst = append(dst, `{"columns":[`...)
	for i, c := range w.columns {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = c.appendJSON(dst)
	}
	dst = append(dst, `],"rows":[`...)
	var err error
	rows := r.Rows
	var work sched.Estimate
	cost := sched.FormatCost(r.RowCount, len(r.Rows))
	for i := range r.RowCount {
		work.Add(ctx, cost)
		if i > 0 {
			dst = append(dst, ',')
		}
		if dst, rows, err = w.append(dst, rows); err != nil {
			return nil, err
		}
	}
	dst = append(dst, `],"page_state":`...)
	if len(r.PageState) == 0 {
		dst = append(dst, "null"...)
	} else {
		dst = append(base64.RawURLEncoding.AppendEncode(append(dst, '"'), r.PageState), '"')
	}
	if r.Text && r.Tag != "" {
		dst = types.AppendJSONString(append(dst, `,"tag":`...), []byte(r.Tag))
	}
	dst = append(dst, `,"warnings":[`...)
	for i, text := range r.Warnings {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = types.AppendJSONString(dst, []byte(text))
	}
	dst = append(append(dst, `],"engine":"`...), query.EngineOf(r)...)
	return append(dst, "\"}\n"...), nil
}

package formats

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Formats that are written beside CSV, TSV and NDJSON. Read, they are told by what a file has in it.
const (
	Parquet  Format = "parquet"
	Workbook Format = "xlsx"
)

// DynamoDB is DynamoDB's export: NDJSON whose objects have the member Item, in typed JSON. It is never detected.
const DynamoDB Format = "dynamodb"

// Writer writes rows of values, as they are stored; nil is null.
type Writer interface {
	Write(values [][]byte) error
	Flush() error // what can be
	Close() error // writes all that is left, and doesn't close what it writes to
}

// NewWriter begins a file. What it writes is read back equal by this package, but for what Workbook has no place for.
func NewWriter(out io.Writer, format Format, columns []Column) (Writer, error) {
	switch format {
	case Parquet:
		return newParquetWriter(out, columns), nil
	case Workbook:
		return newSheetWriter(out, columns)
	}
	w, err := NewRowWriter(out, format, columns)
	if w, ok := w.(*textWriter); ok {
		names := make([]string, len(columns))
		for i, c := range columns {
			names[i] = c.Name
		}
		err = w.csv.Write(names...)
	}
	return w, err
}

// IsText reports whether a format has lines: parts of it can be written apart, and put one after the other.
func IsText(format Format) bool {
	return format == CSV || format == SafeCSV || format == TSV || format == NDJSON || format == DynamoDB
}

// NewRowWriter writes a part of a format with lines: rows alone.
func NewRowWriter(out io.Writer, format Format, columns []Column) (Writer, error) {
	switch format {
	case CSV:
		return &textWriter{csv: NewCSVWriter(out, ','), columns: columns}, nil
	case SafeCSV:
		csv, kinds := NewCSVWriter(out, ','), make([]*types.Type, len(columns))
		for i, c := range columns {
			kinds[i] = c.Type
		}
		csv.EscapeFormulas(kinds)
		return &textWriter{csv: csv, columns: columns}, nil
	case TSV:
		return &textWriter{csv: NewCSVWriter(out, '\t'), columns: columns}, nil
	case NDJSON, DynamoDB:
		return &jsonWriter{out: out, columns: columns}, nil
	}
	return nil, fmt.Errorf("%w: unknown format %q: expected csv, safe-csv, tsv, ndjson, parquet, xlsx or dynamodb", ErrOption, format)
}

// Named tells format and compression by a file's name.
func Named(name string) (format Format, compression string) {
	name = strings.ToLower(name)
	ending := filepath.Ext(name)
	if ending == ".gz" || ending == ".zst" {
		compression, name = ending[1:], strings.TrimSuffix(name, ending)
		ending = filepath.Ext(name)
	}
	switch ending {
	case ".tsv", ".tab":
		return TSV, compression
	case ".json", ".jsonl", ".ndjson":
		return NDJSON, compression
	case ".parquet":
		return Parquet, compression
	case ".xlsx":
		return Workbook, compression
	}
	return CSV, compression
}

// AppendField appends a value as text that is read back as it. Moments before the year 1 or after 9999 are dates, too: cqlsh's form, a number, could be read as something else.
func AppendField(dst []byte, t *types.Type, v []byte) []byte {
	if t == microsecondsList && v != nil {
		return appendMicrosecondsList(dst, v, '\'')
	}
	if t.Kind != types.Timestamp || len(v) != 8 {
		return t.AppendText(dst, v)
	}
	if n := types.Int64(v); t == Microseconds || types.IsInfinite(n) {
		return types.AppendMicros(dst, n, "+0000")
	}
	if m := types.DecodeTimestamp(v); m.Year() < 1 || m.Year() > 9999 {
		return m.AppendFormat(dst, "2006-01-02 15:04:05.000-0700")
	}
	return t.AppendText(dst, v)
}

// textWriter writes CSV and TSV.
type textWriter struct {
	csv     *CSVWriter
	columns []Column
	fields  [][]byte
	buf     []byte
}

func (w *textWriter) Write(values [][]byte) error {
	w.fields, w.buf = w.fields[:0], append(w.buf[:0], ' ') // never nil: an empty text is none
	for i, v := range values {
		if v == nil {
			w.fields = append(w.fields, nil)
			continue
		}
		start := len(w.buf)
		w.buf = AppendField(w.buf, w.columns[i].Type, v)
		w.fields = append(w.fields, w.buf[start:len(w.buf):len(w.buf)])
	}
	return w.csv.WriteNullable(w.fields, "")
}

func (w *textWriter) Flush() error { return w.csv.Flush() }
func (w *textWriter) Close() error { return w.csv.Flush() }

// jsonWriter writes an object a line.
type jsonWriter struct {
	out     io.Writer
	columns []Column
	buf     []byte
}

func (w *jsonWriter) Write(values [][]byte) error {
	for i, v := range values {
		if w.buf = append(w.buf, ','); i == 0 {
			w.buf[len(w.buf)-1] = '{'
		}
		w.buf = append(types.AppendJSONString(w.buf, []byte(w.columns[i].Name)), ':')
		w.buf = appendJSON(w.buf, w.columns[i].Type, v)
	}
	if w.buf = append(w.buf, "}\n"...); len(w.buf) < flushBytes {
		return nil
	}
	return w.Flush()
}

// appendJSON writes every timestamp as a date. As a number, one of a distant year could count anything.
func appendJSON(dst []byte, t *types.Type, v []byte) []byte {
	if t == microsecondsList && v != nil {
		return appendMicrosecondsList(dst, v, '"')
	}
	if t == JSONText && v != nil {
		return appendDocument(dst, v)
	}
	if t.Kind == types.Timestamp && len(v) == 8 {
		if year := types.DecodeTimestamp(v).Year(); t == Microseconds || year < 1 || year > 9999 {
			return append(AppendField(append(dst, '"'), t, v), '"')
		}
	}
	return t.AppendClientJSON(dst, v)
}

func (w *jsonWriter) Flush() error {
	_, err := w.out.Write(w.buf)
	w.buf = w.buf[:0]
	return err
}

func (w *jsonWriter) Close() error { return w.Flush() }

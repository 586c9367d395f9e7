package load

import (
	"io"
	"slices"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/types"
)

// parquetSource reads a Parquet file. A row's line is its number.
type parquetSource struct {
	o        *Options
	file     *formats.File
	rows     *parquet.Reader
	layout   *layout
	readings []formats.Reading // by marker
	raw      []byte
	number   int64
}

func (s *parquetSource) extend(c column) []column {
	s.layout.columns = append(s.layout.columns, c)
	return s.layout.columns
}

func (s *parquetSource) beforeWait(func()) {} // the whole file is there

func (s *parquetSource) note() string { return "" }

// begin maps the file's columns to the table's. As with JSON, Options.Columns picks the columns to load.
func (s *parquetSource) begin(all []column) (_ []column, header string, err error) {
	if len(s.o.Columns) > 0 {
		picked, err := arrange(all, s.o.Columns, nil, s.o.SkipUnknown)
		if err != nil {
			return nil, "", err
		}
		all = picked.columns
	}
	if s.layout, err = arrange(all, s.file.Names, nil, s.o.SkipUnknown); err != nil {
		return nil, "", err
	}
	return s.layout.columns, "", nil
}

func (s *parquetSource) use(t []*types.Type) (err error) {
	study := formats.NewStudy(s.layout.studied(t), s.o.given())
	if err := s.study(study, t); err != nil {
		return err
	}
	if s.readings, err = study.Decide(s.file); err != nil {
		return err
	}
	if s.rows, err = s.file.ParquetRows(); err != nil {
		return err
	}
	for i, marker := range s.layout.bind {
		if marker < 0 {
			s.rows.Skip(i)
		}
	}
	return nil
}

// study looks at the columns whose values have to be interpreted, such as strings for a date.
func (s *parquetSource) study(study *formats.Study, t []*types.Type) error {
	rows, err := s.file.ParquetRows()
	if err != nil {
		return err
	}
	defer rows.Close()
	needed := false
	for i, marker := range s.layout.bind {
		if marker >= 0 && formats.Studied(rows.Columns[i].Type, t[marker]) {
			needed = true
		} else {
			rows.Skip(i)
		}
	}
	for line := int64(1); needed; line++ {
		values, err := rows.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		for i, v := range values {
			if v != nil {
				study.Value(s.layout.bind[i], formats.Example{Line: line, Text: formats.TypedText(rows.Columns[i].Type, v)}, true)
			}
		}
	}
	return nil
}

func (s *parquetSource) next() (*row, *Reject, error) {
	values, err := s.rows.Next()
	if err != nil {
		return nil, nil, err
	}
	s.number++
	w := newRow(s.number, s.json(values), len(s.layout.columns))
	for i, v := range values {
		from, marker := s.rows.Columns[i].Type, s.layout.bind[i]
		if marker < 0 {
			continue
		}
		if w.null[marker] = v == nil; v == nil {
			continue
		}
		name, reading := s.layout.columns[marker].name, &s.readings[marker]
		stored, lost, err := reading.Convert(from, v)
		if err != nil {
			return nil, w.reject(name, formats.TypedText(from, v), err.Error()), nil
		}
		if lost && s.layout.columns[marker].mergesRows(reading.Type) {
			return nil, w.reject(name, formats.TypedText(from, v), finerKey), nil
		}
		if lost {
			s.file.Lost(name, w.line, formats.TypedText(from, v), reading.Type, stored)
		}
		if w.null[marker] = stored == nil; stored != nil {
			w.set(marker, stored)
		}
	}
	if name, missing := w.missingKey(s.layout.columns); missing {
		return nil, w.reject(name, "", errNull.Error()), nil
	}
	return w, nil, nil
}

// json writes a row for the rejects file, which can be loaded as JSON.
func (s *parquetSource) json(values [][]byte) string {
	s.raw = append(s.raw[:0], '{')
	for i, v := range values {
		marker := s.layout.bind[i]
		if marker < 0 {
			continue
		}
		if len(s.raw) > 1 {
			s.raw = append(s.raw, ',')
		}
		from := s.rows.Columns[i].Type
		if to := s.readings[marker].Type; from.Kind == types.Blob && to.IsText() {
			from = to
		}
		s.raw = append(types.AppendJSONString(s.raw, []byte(s.file.Names[i])), ':')
		s.raw = formats.AppendTypedJSON(s.raw, from, v)
	}
	s.raw = append(s.raw, '}')
	return string(s.raw)
}

// typeStatements returns the statements that create the user types of a design, inner types first.
func (d *design) typeStatements(keyspace string) (statements []string) {
	var add func(t *types.Type)
	add = func(t *types.Type) {
		for _, e := range t.Elems {
			add(e)
		}
		if t.Kind != types.UDT {
			return
		}
		cql := "CREATE TYPE IF NOT EXISTS " + types.QuoteName(keyspace) + "." + t.Name + " (" + formats.FieldList(t) + ")"
		if !slices.Contains(statements, cql) {
			statements = append(statements, cql)
		}
	}
	for _, c := range d.columns {
		add(d.types[c.name])
	}
	return statements
}

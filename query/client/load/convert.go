package load

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// converter turns the records of a CSV file into rows. Each goroutine has its own, with its own readings and room.
type converter struct {
	o        *Options
	layout   *layout
	readings []formats.Reading // by marker
	derive   func(record []string) ([]string, error)
	room     []byte // for values, which share an allocation with their neighbours; never used twice

	reports []func(*formats.File) // of the present record
}

func (s *converter) newConverter() convertFunc {
	own := *s
	own.readings = slices.Clone(s.readings)
	return func(c *converted) {
		c.row, c.bad = own.rowOf(&c.record)
		c.reports, own.reports = own.reports, nil
	}
}

func (s *converter) rowOf(rec *formats.Record) (*row, *Reject) {
	w := newRow(rec.Line, rec.Raw, len(s.layout.columns))
	if rec.Bad != "" {
		return nil, w.reject("", "", rec.Bad)
	}
	if len(rec.Fields) != len(s.layout.bind) {
		reason := fmt.Sprintf("the row has %d fields, expected %d", len(rec.Fields), len(s.layout.bind))
		if len(rec.Fields) < len(s.layout.bind) {
			reason += "; --short-rows null loads it"
		}
		return nil, w.reject("", "", reason)
	}
	for i, marker := range s.layout.bind {
		if marker < 0 {
			continue
		}
		if i >= len(rec.Fields)-rec.Missing {
			w.null[marker] = true
		} else if r := s.field(w, marker, rec, i); r != nil {
			return nil, r
		}
	}
	if s.derive != nil {
		values, err := s.derive(rec.Fields)
		if err != nil {
			return nil, w.reject("", "", err.Error())
		}
		if len(values) != len(s.layout.derived) {
			return nil, w.reject("", "", fmt.Sprintf("%d values were derived, expected %d",
				len(values), len(s.layout.derived)))
		}
		for i, marker := range s.layout.derived {
			if marker < 0 {
				continue
			}
			if r := s.cell(w, marker, values[i], false); r != nil {
				return nil, r
			}
		}
	}
	if name, missing := w.missingKey(s.layout.columns); missing {
		return nil, w.reject(name, "", errNull.Error())
	}
	return w, nil
}

// roomBytes are allocated for values at a time, when less than leastRoom is left.
var roomBytes = sizes.Vary("load.roomBytes", 4096, leastRoom)

const leastRoom = 64

// field converts a field of a record. A workbook's own numbers have a decimal point, whatever its texts have.
func (s *converter) field(w *row, marker int, rec *formats.Record, i int) *Reject {
	if r := &s.readings[marker]; rec.IsTyped(i) && r.Decimal != '.' {
		decided := r.Decimal
		r.Decimal = '.'
		defer func() { r.Decimal = decided }()
	}
	return s.cell(w, marker, rec.Fields[i], rec.Quoted[i])
}

// cell converts one field.
func (s *converter) cell(w *row, marker int, text string, quoted bool) *Reject {
	if cap(s.room) < leastRoom {
		s.room = make([]byte, 0, roomBytes)
	}
	if v, ok := s.readings[marker].AppendPlain(s.room, text, quoted); ok {
		w.set(marker, slices.Clip(v))
		s.room = v[len(v):]
		return nil
	}
	name, line := s.layout.columns[marker].name, w.line
	v, err := s.readings[marker].Parse(text, quoted)
	if err != nil {
		return w.reject(name, text, err.Error())
	}
	if w.null[marker] = v == nil; v != nil {
		if r := &s.readings[marker]; r.Rounded(text, v) {
			if s.layout.columns[marker].mergesRows(r.Type) {
				return w.reject(name, text, finerKey)
			}
			s.reports = append(s.reports, func(f *formats.File) { f.Lost(name, line, text, r.Type, v) })
		}
		w.set(marker, v)
	} else if s.o.Null == nil && text != "" {
		s.reports = append(s.reports, func(f *formats.File) { f.ReadAsNull(name, line, text) })
	}
	return nil
}

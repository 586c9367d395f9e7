package load

import (
	"cmp"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// jsonSource reads JSON whose objects are the rows.
type jsonSource struct {
	o        *Options
	file     *formats.File
	objects  *formats.Objects
	columns  []column
	names    *formats.Names
	marker   map[string]int // by a member's name; -1: none
	readings []formats.Reading
	evidence *formats.Study // goes on during the load, to verify the readings
	record   formats.Record
	ahead    lookahead
	reports  []func(*formats.File) // of the present object
}

func (s *jsonSource) extend(c column) []column {
	s.columns = append(s.columns, c)
	return s.columns
}

func (s *jsonSource) beforeWait(f func()) { s.objects.BeforeWait(f) }

func (s *jsonSource) note() string { return "" }

func (s *jsonSource) begin(all []column) ([]column, string, error) {
	s.columns = all
	if len(s.o.Columns) > 0 {
		a, err := arrange(all, s.o.Columns, nil, s.o.SkipUnknown)
		if err != nil {
			return nil, "", err
		}
		s.columns = a.columns
	}
	s.marker, s.names = map[string]int{}, namesOf(s.columns)
	return s.columns, "", nil
}

// use decides how strings, and numbers that are dates, are read. It studies the sample, and all of a large file if the
// other rows could change the decision.
func (s *jsonSource) use(t []*types.Type) error {
	columns := make([]formats.Column, len(t))
	for i, c := range s.columns {
		columns[i] = formats.Column{Name: c.name, Type: t[i]}
	}
	s.evidence = formats.NewStudy(columns, s.o.given())
	objects, err := s.file.SampleObjects()
	if err != nil {
		return err
	}
	if err := s.study(objects, t); err != nil {
		return err
	}
	if s.evidence.Open() && !s.file.Whole() {
		all, done, err := s.file.ObjectsAhead()
		if err != nil {
			return err
		}
		defer done()
		s.evidence = formats.NewStudy(columns, s.o.given())
		if err := s.study(all, t); err != nil {
			return err
		}
	}
	s.ahead.source = s
	if s.readings, err = s.evidence.Decide(s.file); err == nil {
		s.objects, err = s.file.Objects()
	}
	return err
}

func (s *jsonSource) study(objects *formats.Objects, t []*types.Type) error {
	for {
		raw, line, bad, err := objects.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		var members map[string]json.RawMessage
		if bad != "" || json.Unmarshal(raw, &members) != nil {
			continue
		}
		for name, value := range members {
			if marker := s.find(name); marker >= 0 {
				if text, ok := scalar(t[marker], value); ok {
					s.evidence.Value(marker, formats.Example{Line: line, Text: text}, true)
				}
			}
		}
	}
}

// scalar gives a value's text where people may have typed it: strings, and numbers that are dates.
func scalar(t *types.Type, raw json.RawMessage) (text string, ok bool) {
	if t.IsText() || len(raw) == 0 {
		return "", false
	}
	if raw[0] == '"' {
		return text, json.Unmarshal(raw, &text) == nil
	}
	return string(raw), (t.Kind == types.Date || t.Kind == types.Timestamp) && (raw[0] == '-' || raw[0] >= '0' && raw[0] <= '9')
}

// find gives the marker of a member's name.
func (s *jsonSource) find(name string) int {
	marker, ok := s.marker[name]
	if !ok {
		if marker, ok = s.names.Find(name); !ok {
			marker = -1
		}
		if len(s.marker) < maxNames {
			s.marker[name] = marker
		}
	}
	return marker
}

// maxNames bounds the members' names that are remembered: objects may have any.
const maxNames = 10_000

func (s *jsonSource) read() (*formats.Record, error) {
	raw, line, bad, err := s.objects.Next()
	s.record = formats.Record{Raw: string(raw), Line: line, Bad: bad}
	return &s.record, err
}

// newConverter works on a copy of the source, which changes the file and the evidence only through reports.
func (s *jsonSource) newConverter() convertFunc {
	own := *s
	own.readings, own.marker = slices.Clone(s.readings), map[string]int{}
	return func(c *converted) {
		raw := []byte(c.record.Raw)
		w := newRow(c.record.Line, formats.OneLine(raw), len(own.columns))
		if c.record.Bad != "" {
			c.bad = w.reject("", "", c.record.Bad)
		} else if c.bad = own.object(w, raw); c.bad == nil {
			c.row = w
		}
		c.reports, own.reports = own.reports, nil
	}
}

func (s *jsonSource) next() (*row, *Reject, error) {
	c, err := s.ahead.take(s.file)
	if err == io.EOF && s.evidence != nil {
		err = cmp.Or(s.evidence.Verify(s.file, s.readings), err)
	}
	if err != nil {
		return nil, nil, err
	}
	return c.row, c.bad, nil
}

func (s *jsonSource) object(w *row, raw []byte) *Reject {
	var members map[string]json.RawMessage
	if !utf8.Valid(raw) {
		return w.reject("", "", "the line is not UTF-8")
	}
	if err := json.Unmarshal(raw, &members); err != nil || members == nil {
		if err == nil {
			return w.reject("", "", "the line is not a JSON object: null")
		}
		return w.reject("", "", "the line is not a JSON object: "+err.Error())
	}
	for name, value := range members {
		marker := s.find(name)
		switch {
		case marker < 0 && s.o.SkipUnknown:
			continue
		case marker < 0:
			return w.reject(name, string(value), "there is no such column to load; --skip-unknown ignores it")
		case !w.unset[marker]:
			return w.reject(name, "", "the column is given twice, in different case")
		}
		v, err := s.value(marker, value, w.line)
		if err != nil {
			return w.reject(name, strings.Trim(string(value), `"`), err.Error())
		}
		if s.lost(marker, value, v) {
			line, text := w.line, strings.Trim(textOf(value), `"`)
			if s.columns[marker].mergesRows(s.readings[marker].Type) {
				return w.reject(name, text, finerKey)
			}
			s.reports = append(s.reports, func(f *formats.File) { f.Lost(s.columns[marker].name, line, text, s.readings[marker].Type, v) })
		}
		if w.null[marker] = v == nil; v != nil {
			w.set(marker, v)
		}
	}
	if name, missing := w.missingKey(s.columns); missing {
		return w.reject(name, "", errNull.Error())
	}
	return nil
}

// lost reports whether a value is stored with less than the file has.
func (s *jsonSource) lost(marker int, raw json.RawMessage, stored []byte) bool {
	r := &s.readings[marker]
	if string(raw) == formats.BareNaN {
		return stored == nil
	}
	return stored != nil && !r.Type.IsText() && r.Rounded(strings.Trim(string(raw), `"`), stored)
}

func textOf(raw json.RawMessage) string {
	return strings.ReplaceAll(string(raw), formats.BareNaN, "NaN")
}

func (s *jsonSource) value(marker int, raw json.RawMessage, line int64) ([]byte, error) {
	r := &s.readings[marker]
	if string(raw) == formats.BareNaN && r.Type.Kind != types.Double && r.Type.Kind != types.Float {
		return nil, nil // pandas writes NaN for any missing value
	}
	if r.Type == formats.JSONText && string(raw) != "null" {
		return formats.ParseDocument(string(raw))
	}
	if r.Type.IsJSONText() {
		return r.FromJSON(raw)
	}
	if r.Type.IsText() && raw[0] != '"' && raw[0] != 'n' {
		return []byte(formats.OneLine([]byte(textOf(raw)))), nil // Create makes text of objects and of mixed values
	}
	if text, ok := scalar(r.Type, raw); ok && text != "" {
		s.reports = append(s.reports, func(*formats.File) { s.evidence.Value(marker, formats.Example{Line: line, Text: text}, true) })
		return r.Parse(text, true)
	}
	v, err := r.FromJSON(raw)
	if err != nil && len(raw) > 0 && (raw[0] == '-' || raw[0] >= '0' && raw[0] <= '9') {
		if n, ok := formats.Whole(string(raw)); ok { // 12.0 for an int
			return r.Type.FromJSON(json.RawMessage(n))
		}
	}
	return v, err
}

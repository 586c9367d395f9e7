package shell

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	files "github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// timeFormat is a DATETIMEFORMAT, translated from strftime's directives into Go's layouts. Times without a zone are in UTC.
type timeFormat struct {
	given   string
	written string
	lenient string // reads numbers without leading zeros, fractions of any length, and zones with a colon
}

// directives holds the written and the lenient layout of each directive.
var directives = map[byte][2]string{
	'Y': {"2006", "2006"}, 'y': {"06", "06"}, 'm': {"01", "1"}, 'd': {"02", "2"}, 'j': {"002", "002"},
	'H': {"15", "15"}, 'I': {"03", "3"}, 'M': {"04", "4"}, 'S': {"05", "5"}, 'f': {"000000", "999999"}, 'p': {"PM", "PM"},
	'b': {"Jan", "Jan"}, 'B': {"January", "January"}, 'a': {"Mon", "Mon"}, 'A': {"Monday", "Monday"},
	'z': {"-0700", "Z07:00"}, 'F': {"2006-01-02", "2006-1-2"}, 'T': {"15:04:05", "15:4:5"}, '%': {"%", "%"},
}

// untranslatable matches literal text that a layout would take for a field, and %f without its separator.
var untranslatable = regexp.MustCompile(`\d|Jan|Mon|MST|PM|pm|_%[dmj]|(^|[^.,])%f`)

func parseTimeFormat(text string) (*timeFormat, error) {
	if found := untranslatable.FindString(text); found != "" {
		return nil, fmt.Errorf("%q is not supported in a format", found)
	}
	f := &timeFormat{given: text}
	for i := 0; i < len(text); i++ {
		layouts := [2]string{text[i : i+1], text[i : i+1]}
		if text[i] == '%' {
			var ok bool
			if i++; i < len(text) {
				layouts, ok = directives[text[i]]
			}
			if !ok {
				return nil, fmt.Errorf("unknown directive: use %s", "%Y %y %m %d %j %H %I %M %S %f %p %b %B %a %A %z %F %T %%")
			}
		}
		f.written += layouts[0]
		f.lenient += layouts[1]
	}
	return f, nil
}

// format replaces the fields of a row that are timestamps.
func (f *timeFormat) format(fields [][]byte, columns []wire.Column, values [][]byte) {
	for i, v := range values {
		if columns[i].Type.Kind == types.Timestamp && len(v) == 8 {
			at := time.UnixMilli
			if columns[i].Type == files.Microseconds {
				at = time.UnixMicro
			}
			fields[i] = at(types.Int64(v)).UTC().AppendFormat(nil, f.written)
		}
	}
}

// isoDate begins the timestamps that cqlsh reads whatever the format is.
var isoDate = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)

// parse returns a field as the loader reads it without doubt.
func (f *timeFormat) parse(field string) (string, error) {
	for _, layout := range []string{f.written, f.lenient} {
		if t, err := time.Parse(layout, field); err == nil {
			return t.UTC().Format(time.RFC3339Nano), nil
		}
	}
	if isoDate.MatchString(field) {
		return field, nil
	}
	return "", fmt.Errorf("%q doesn't match DATETIMEFORMAT %s", field, f.given)
}

// reader returns the load.Options.Derive that parses the fields of a table's timestamp columns.
func (f *timeFormat) reader(columns []wire.Column, null string) func([]string) ([]string, func([]string) ([]string, error)) {
	return func(header []string) (names []string, values func([]string) ([]string, error)) {
		var places []int
		for i, name := range header {
			if slices.ContainsFunc(columns, func(c wire.Column) bool { return strings.EqualFold(c.Name, name) && c.Type.Kind == types.Timestamp }) {
				names, places = append(names, name), append(places, i)
			}
		}
		return names, func(record []string) (parsed []string, err error) {
			parsed = make([]string, len(places))
			for i, at := range places {
				if at < len(record) && record[at] != "" && record[at] != null && err == nil {
					parsed[i], err = f.parse(record[at])
				}
			}
			return parsed, err
		}
	}
}

// sqlTypes returns the declared SQL types of a table's columns, by name.
func (s *shell) sqlTypes(ctx context.Context, c *copyPlan) (map[string]string, error) {
	p := &wire.Params{Consistency: s.params().Consistency, Values: [][]byte{[]byte(c.keyspace), []byte(c.name)}}
	res, err := s.request(ctx, cells.SQLTypesQuery, p)
	if err != nil {
		return cells.SQLTypes(nil, err)
	}
	return cells.SQLTypes(res.All())
}

// fileColumns makes timestamps of the columns of a database that CQL shows as numbers. COPY FROM would have to guess
// the unit of a number.
func fileColumns(columns []wire.Column, sqlTypes map[string]string) []wire.Column {
	columns = slices.Clone(columns)
	for i, c := range columns {
		columns[i].Type = files.FileType(c.Type, sqlTypes[c.Name])
	}
	return columns
}

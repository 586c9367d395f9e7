package load

import (
	"context"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats"
)

// This file fits Options.Columns to a file, so that the lists of scripts for 0.7.0 still load it.

// openFile inspects the input, and fits Options.Columns to it.
func (l *loader) openFile(ctx context.Context, all []column) (*formats.File, error) {
	options := l.o.file(ctx, all)
	options.FitColumns = l.fitColumns
	file, err := formats.Open(l.in, options)
	if err == nil && !l.o.Create {
		l.pickRowTimes(file)
	}
	return file, err
}

// fitColumns returns the names for the fields of a row of CSV. The last of several lists is used alone if it names every
// field. A list may leave out the row's own write time and expiry, which 0.8.0 added to the end of an export.
func (l *loader) fitColumns(fields []string) []string {
	lists := [][]string{l.o.LastColumns, l.o.Columns}
	joined := l.o.Columns
	if l.o.ShortRows != nil && *l.o.ShortRows { // the rows at hand may all be short
		lists = lists[1:]
	}
	rowTimes := []string{rowTimeName, rowEndName}
	for _, names := range lists {
		switch unnamed := fields[min(len(names), len(fields)):]; {
		case len(names) == 0, len(names) > len(fields):
			continue
		case len(unnamed) == 0:
			l.o.Columns = names
		case len(unnamed) == len(rowTimes) && namesTimes(names) && !slices.Contains(names, rowTimeName):
			l.o.Columns = slices.Concat(names, rowTimes)
		case slices.Equal(unnamed, rowTimes): // the list skips all other times too
			l.o.Columns = slices.Concat(names, []string{"-", "-"})
		default:
			continue
		}
		break
	}
	if len(l.o.Columns) < len(joined) || !slices.Equal(l.o.Columns[:len(joined)], joined) {
		l.result.Notes = append(l.result.Notes, "only the last --columns is used, because it names every field")
	}
	return l.o.Columns
}

// pickRowTimes adds the row's own write time and expiry to the fields that Options.Columns picks from JSON or Parquet.
func (l *loader) pickRowTimes(f *formats.File) {
	if len(l.o.Columns) == 0 || l.o.SkipUnknown || f.Format != formats.NDJSON && f.Format != formats.Parquet {
		return
	}
	if !slices.Contains(l.o.Columns, rowTimeName) && slices.Contains(f.FieldNames(), rowTimeName) {
		l.o.Columns = slices.Concat(l.o.Columns, []string{rowTimeName, rowEndName})
	}
}

// namesTimes reports whether some of the names are those of write times.
func namesTimes(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "writetime(") })
}

package formats

import (
	"slices"
	"strings"
)

// maxSubheaders bounds the rows that continue a header.
const maxSubheaders = 3

// subheaders returns the rows that continue a header, as spreadsheets with merged cells have them:
//
//	Date,Travel,,Total
//	,Air,Rail,
//	2024-01-31,120,35,155
//
// They have only words, leave the first column to the header, and name a column of values that the header doesn't.
func subheaders(top []*shape, at int) []*shape {
	header, end := top[at], at+1
	for end < len(top) && end <= at+maxSubheaders && top[end].continues(header) {
		end++
	}
	rows, data := top[at+1:end], top[end:]
	if len(rows) == 0 || header.kind(0) != kindWord || slices.ContainsFunc(header.kinds, kind.isValue) {
		return nil
	}
	namesValues := func(row *shape) bool {
		return row.count(func(i int) bool {
			column, _ := columnKind(data[:min(len(data), belowRows)], i)
			return row.kinds[i] == kindWord && header.isBlank(i) && column.isValue()
		}) > 0
	}
	for len(rows) > 0 && !namesValues(rows[len(rows)-1]) {
		rows = rows[:len(rows)-1]
	}
	return rows
}

func (s *shape) isBlank(i int) bool {
	return i >= len(s.Fields) || strings.TrimSpace(s.Fields[i]) == ""
}

func (s *shape) continues(header *shape) bool {
	return s.filled > 0 && len(s.Fields) == len(header.Fields) && s.isBlank(0) && !slices.ContainsFunc(s.kinds, kind.isValue)
}

// joinedNames puts the names of a header's rows together. A name also stands for the blank fields to its right, as far
// as a row below divides them.
func joinedNames(rows []*shape) []string {
	names := make([]string, len(rows[0].Fields))
	path := make([]string, len(rows)) // the names above the column, by row
	for i := range names {
		first := slices.IndexFunc(rows, func(row *shape) bool { return !row.isBlank(i) })
		if first < 0 {
			continue
		}
		for r := first; r < len(rows); r++ {
			path[r] = rows[r].Fields[i]
		}
		names[i] = strings.Join(strings.Fields(strings.Join(path, " ")), " ")
	}
	return names
}

// joinHeader adds the rows that continue the header to its names, unless an option or the table says otherwise.
func (f *File) joinHeader(top []*shape, at int) {
	if f.o.HeaderLine > 0 || len(f.o.Columns) > 0 || f.unloaded {
		return
	}
	rows := subheaders(top, at)
	if len(rows) == 0 {
		return
	}
	names := joinedNames(top[at : at+1+len(rows)])
	if f.o.Known != nil && f.named(names) <= f.named(f.Names) {
		return
	}
	f.Names, f.skip = names, rows[len(rows)-1].Line
	for _, row := range rows {
		f.Header += "\n" + row.Raw
	}
	f.note("the header continues in %s, and the names are joined; --header %d reads only its first row as the header",
		describeRows(rows), top[at].Line)
}

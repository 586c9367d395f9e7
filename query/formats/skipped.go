package formats

import (
	"fmt"
	"strings"
)

// Skip is a run of records that were left out because they cannot be rows of the table.
type Skip struct {
	File      string `json:"file,omitempty"` // set if a load has several files
	FirstLine int64  `json:"first_line"`
	LastLine  int64  `json:"last_line"`
	Reason    string `json:"reason"`
}

// String describes the run for people.
func (s Skip) String() string {
	lines := fmt.Sprintf("line %d", s.FirstLine)
	if s.LastLine > s.FirstLine {
		lines = fmt.Sprintf("lines %d-%d", s.FirstLine, s.LastLine)
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s (%s)", s.File, lines, s.Reason))
}

// maxSkips bounds the runs that are listed for a file. All records are counted.
const maxSkips = 1000

// Skipped returns the number of records that Rows has left out so far, and their lines.
func (f *File) Skipped() (records int64, runs []Skip) { return f.skipped, f.skips }

// Skip accounts for a record that is neither loaded nor rejected.
func (r *Rows) Skip(rec *Record, reason string) {
	if r.sample {
		return
	}
	f := r.file
	f.skipped++
	if n := len(f.skips); n > 0 && f.skips[n-1].Reason == reason && f.skips[n-1].LastLine+1 == rec.Line {
		f.skips[n-1].LastLine = rec.lastLine()
	} else if n < maxSkips {
		f.skips = append(f.skips, Skip{FirstLine: rec.Line, LastLine: rec.lastLine(), Reason: reason})
	}
}

// skipBlank accounts for a record of empty fields. An empty row of a sheet is no record, like an empty line.
func (r *Rows) skipBlank(rec *Record) {
	if !r.csv.sheet && rec.Raw != "" {
		r.Skip(rec, "empty")
	}
}

// outside accounts for a record above or below the table's rows. If only a guess has put the record there and it could
// be a row, outside returns the reason for rejecting it.
func (r *Rows) outside(rec *Record) (bad string) {
	f := r.file
	switch {
	case rec.Bad == "" && blank(rec):
		r.skipBlank(rec)
	case rec.Line > r.skip:
		if rec.Line == f.nextHeader || len(rec.Fields) == f.width || f.short && isShort(rec, f.width) {
			return fmt.Sprintf("the line seems to belong to a second table: "+
				"--last-line %d leaves it out, and --last-line end loads it", f.last)
		}
		r.Skip(rec, "another table")
	case f.header == nil:
		r.Skip(rec, "above the data")
	case rec.Line < f.header.Line:
		if f.o.HeaderLine == 0 && !strings.HasPrefix(rec.Raw, "#") && couldBeRow(shapeOf(rec), f.header) {
			return fmt.Sprintf("the line is above the header, but could be a row: --header %d leaves it out",
				f.header.Line)
		}
		r.Skip(rec, "above the header")
	}
	return ""
}

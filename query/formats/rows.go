package formats

import (
	"bytes"
	"io"
	"strings"
)

// Rows gives the rows of data, and accounts for all other records but the header: see File.Skipped. Units, and
// totals and footnotes at the end, are marked with an Aside.
type Rows struct {
	csv     *CSVReader
	file    *File
	skip    int64     // the last line before the data
	padded  int64     // rows that were shorter than the header
	trimmed int64     // rows that had more fields than the header, all of them blank
	held    []*Record // rows that look like totals or footnotes: they are data if other rows follow
	ready   []*Record
	ended   bool
	sample  bool // only the sample is read, and nothing is reported

	rows     int64 // of data so far
	spaced   bool  // blank lines separate the rows of data
	category bool  // a row that looked like totals has turned out to be data

	scan               *tableScan // nil if the table's end is known
	undecided, decided []*Record  // rows that may begin a second table, and those that have waited with them
	failed             error      // follows them
	ahead              bool       // the rows are read before the load
}

// Rows reads everything, once.
func (f *File) Rows() *Rows {
	csv := f.reader(io.MultiReader(bytes.NewReader(f.sample), f.rest), f.dialect)
	csv.lines.ctx, csv.lines.held, csv.lines.rowBytes = f.o.Context, f.held, f.o.RowBytes
	csv.keepEmpty = f.nullRows && len(f.Names) == 1
	rows := &Rows{csv: csv, file: f, skip: f.skip}
	if f.openEnded != nil {
		rows.scan = newTableScan(f.openEnded)
	}
	return rows
}

// KeepNullRows makes a line with an empty field for each column a row, as it is for a table without a primary key.
func (f *File) KeepNullRows() { f.nullRows = true }

// isNullRow reports whether a blank record is data. In a workbook that a person made, it is only a gap.
func (r *Rows) isNullRow(rec *Record) bool {
	return r.file.nullRows && len(rec.Fields) == len(r.file.Names) && (!r.csv.sheet || r.file.unloaded)
}

// Sample reads the sample's rows.
func (f *File) Sample() *Rows {
	return &Rows{csv: f.sampleReader(f.dialect), file: f, skip: f.skip, sample: true}
}

// Again reads everything, before Rows does. It is nil for what can be read only once.
func (f *File) Again() (rows *Rows, done func(), err error) {
	g, done, err := f.Reopen()
	if g == nil {
		return nil, nil, err
	}
	rows = g.Rows()
	rows.ahead = true
	return rows, done, nil
}

// Note returns what is to be said about the rows that were read, or "".
func (r *Rows) Note() string {
	var notes []string
	if r.padded > 0 {
		notes = append(notes, Counted(r.padded, "row")+" had fewer fields than the header, and the missing ones are null; "+
			"--short-rows reject rejects such rows")
	}
	if r.trimmed > 0 {
		notes = append(notes, Counted(r.trimmed, "row")+" had blank fields after the last column, which were ignored")
	}
	return strings.Join(notes, "; ")
}

// trim removes the fields beyond the last column, if they are all blank.
func (r *Rows) trim(rec *Record) {
	width := len(r.file.Names)
	if width == 0 || len(rec.Fields) <= width || strings.TrimSpace(strings.Join(rec.Fields[width:], "")) != "" {
		return
	}
	if !r.csv.sheet {
		r.trimmed++
	}
	rec.Fields, rec.Quoted = rec.Fields[:width], rec.Quoted[:width]
}

// pad adds the fields that a short row lacks, as nulls, if the file may have such rows or the fields have no names.
func (r *Rows) pad(rec *Record) {
	f := r.file
	width, allowed := f.width, f.short || len(rec.Fields) >= f.width-f.unnamed
	if f.o.ShortRows != nil {
		width, allowed = len(f.Names), *f.o.ShortRows
	}
	if !allowed || len(rec.Fields) >= width || f.o.ShortRows == nil && !isShort(rec, width) {
		return
	}
	r.padded++
	rec.Missing = width - len(rec.Fields)
	for range rec.Missing {
		rec.Fields, rec.Quoted = append(rec.Fields, ""), append(rec.Quoted, false)
	}
}

// BeforeWait has a function called whenever the next row may have to be waited for.
func (r *Rows) BeforeWait(f func()) { r.csv.BeforeWait(f) }

// Read gives the next row; io.EOF after the last. The record is reused.
func (r *Rows) Read() (*Record, error) {
	for {
		if len(r.ready) > 0 {
			rec := r.ready[0]
			r.ready = r.ready[1:]
			return rec, nil
		}
		if r.ended {
			return nil, r.verifyEscape()
		}
		rec, err := r.scanned()
		if err == io.EOF || err == nil && r.file.o.LastLine > 0 && rec.Line > r.file.o.LastLine {
			r.end()
			r.ended = true
			continue
		}
		if err != nil {
			return nil, err
		}
		switch {
		case rec.Line <= r.skip || r.file.last > 0 && rec.Line > r.file.last:
			r.end()
			if bad := r.outside(rec); bad != "" {
				r.ready = append(r.ready, rec.clone().reject(bad))
			}
		case rec.Bad != "":
			return r.release(rec), nil
		case strings.TrimSpace(rec.Fields[0]) == "" && blank(rec) && !r.isNullRow(rec):
			r.skipBlank(rec)
		case rec.Line == r.file.unitsLine && r.file.o.Known == nil && strings.Trim(strings.Join(rec.Fields, ""), "- ") == "":
			r.Skip(rec, "units") // A new table would get a row of nulls.
		case rec.AfterBlank && rec.Raw == r.file.Header && rec.Raw != "":
			r.Skip(rec, "repeated header")
		default:
			r.trim(rec)
			r.pad(rec)
			if rec.Line == r.file.unitsLine {
				rec.Aside.Kind = "units"
				return rec, nil
			}
			if rec.Aside = r.aside(rec); rec.Aside.Kind == "" || len(r.held) == maxHeld || len(r.held)*len(rec.Fields) > MaxFields {
				return r.release(rec), nil
			}
			r.held = append(r.held, rec.clone())
		}
	}
}

// end passes on the totals and footnotes at the end of the table.
func (r *Rows) end() { r.ready, r.held = append(r.ready, r.held...), nil }

// release gives the rows that were held, if any, before one that follows.
func (r *Rows) release(rec *Record) *Record {
	r.rows++
	r.spaced, rec.Aside = rec.AfterBlank && r.rows > 1, Aside{}
	if len(r.held) == 0 {
		return rec
	}
	for _, held := range r.held {
		r.category = r.category || isTotalWord(held.Aside.Label)
		held.Aside = Aside{}
	}
	r.ready = append(r.held[1:], rec.clone())
	first := r.held[0]
	r.held = nil
	return first
}

// clip keeps a text short enough for a message.
func clip(s string) string {
	const most = 60
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

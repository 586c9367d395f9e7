package formats

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// Rows gives the rows of data, and accounts for all other records but the header: see File.Skipped. Totals and
// footnotes at the end are marked.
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
	below   footnotes

	scan               *tableScan // nil if the table's end is known
	undecided, decided []*Record  // rows that may begin a second table, and those that have waited with them
	failed             error      // follows them
	ahead              bool       // the rows are read before the load
}

// maxHeld bounds the rows that may be totals.
const maxHeld = 16

// maxTotalBytes bounds each of them.
const maxTotalBytes = 64 << 10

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
	g.skip = f.skip
	rows = g.Rows()
	rows.ahead = true
	return rows, done, nil
}

// Note returns what is to be said about the rows that were read, or "".
func (r *Rows) Note() string {
	notes := r.below.notes()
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
		case rec.AfterBlank && rec.Raw == r.file.Header && rec.Raw != "":
			r.Skip(rec, "repeated header")
		default:
			r.trim(rec)
			if r.pad(rec); r.file.unloaded || !r.mayEnd(rec) {
				return r.release(rec), nil
			}
			r.held = append(r.held, rec.clone())
		}
	}
}

// mayEnd reports whether a row has totals or a footnote, unless data follows.
func (r *Rows) mayEnd(rec *Record) bool {
	if r.file.o.LastLine != ToTheEnd && isTotal(rec) {
		r.below.afterTotal = true
		return len(r.held) < maxHeld
	}
	return r.below.add(r.file, rec) && len(r.held) < maxFootnotes && len(r.held)*len(rec.Fields) <= MaxFields
}

// end marks the totals and footnotes at the end of the table.
func (r *Rows) end() {
	for _, rec := range r.held {
		rec.Total = isTotal(rec)
		if rec.Footnote = !rec.Total; rec.Line == r.below.suspect.Line {
			r.below.suspect = Example{}
		}
	}
	r.ready, r.held = append(r.ready, r.held...), nil
}

// release gives the rows that were held, if any, before one that follows.
func (r *Rows) release(rec *Record) *Record {
	if len(r.held) == 0 {
		return rec
	}
	r.ready = append(r.held[1:], rec.clone())
	first := r.held[0]
	r.held = nil
	return first
}

// totals are the words that begin a row of totals.
var totals = map[string]bool{"total": true, "totals": true, "grand total": true, "sum": true, "subtotal": true, "summe": true, "gesamt": true, "gesamtsumme": true,
	"insgesamt": true, "totale": true, "totaal": true, "suma": true, "somme": true, "total général": true, "итого": true, "合计": true}

// isTotal says whether a row looks like one of totals: its first text says so, and other fields have nothing.
func isTotal(rec *Record) bool {
	at := rec.firstFilled()
	if at < 0 || len(rec.Raw) > maxTotalBytes {
		return false
	}
	first := strings.Trim(rec.Fields[at], " :")
	if len(first) > 24 || first == "" || first[0] < utf8.RuneSelf && strings.IndexByte("tsgiTSGI", first[0]) < 0 || !totals[strings.ToLower(first)] {
		return false
	}
	return slices.ContainsFunc(rec.Fields, func(s string) bool { return strings.TrimSpace(s) == "" })
}

// clip keeps a text short enough for a message.
func clip(s string) string {
	const most = 60
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}

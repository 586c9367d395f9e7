package formats

import (
	"cmp"
	"fmt"
	"io"
	"strings"
)

// This file checks the guesses that were made from a sample against the rows that follow it.

// contradiction is the error for a guess that later rows disprove. The advice names the flag.
func contradiction(advice string) error {
	return fmt.Errorf("%w: later rows put in doubt how it was read, so any rows that were loaded may have wrong "+
		"values: %s", ErrDoubt, strings.TrimPrefix(advice, ErrDoubt.Error()+": "))
}

// verified returns the next record, unless the file contradicts its dialect.
func (r *Rows) verified() (*Record, error) {
	f := r.file
	rec, err := r.csv.Read()
	if r.sample || err != nil {
		return rec, err
	}
	if f.o.Escape == EscapeAuto && !f.o.backslashes.complete {
		f.o.backslashes.add(r.csv, rec)
	}
	if f.dialect.Quote != '\'' || f.o.Quote != 0 || rec.Line <= r.skip || f.last > 0 && rec.Line > f.last {
		return rec, nil
	}
	for i, s := range rec.Fields {
		enclosed := i+1 == f.quotedColumn && s != "" && !textNulls[s]
		if !rec.Quoted[i] && rec.Line > 1 && (enclosed || strings.HasPrefix(s, `"`)) {
			return nil, contradiction(fmt.Sprintf(`%s is not in single quotes: pass --quote "'" or --quote '"'`,
				Example{rec.Line, s}))
		}
	}
	return rec, nil
}

// verifyEscape returns io.EOF if all rows together prove the escape style that they were read with.
func (r *Rows) verifyEscape() error {
	if r.sample || r.file.o.Escape != EscapeAuto {
		return io.EOF
	}
	style, err := r.file.o.backslashes.style()
	if err != nil {
		return contradiction(err.Error())
	}
	if style != r.csv.escape {
		return contradiction(fmt.Sprintf("pass --escape %s, or --escape %s to confirm the reading", style, r.csv.escape))
	}
	return io.EOF
}

// Verify compares the readings that Decide returned with all values that the study has seen since. It fails if a value
// has two readings, and the whole file doesn't prove the one that was used.
func (s *Study) Verify(f *File, used []Reading) error {
	decimal := s.decimal()
	for i := range s.columns {
		c, was := &s.columns[i], &used[i]
		now, doubt := s.reading(&File{sheet: f.sheet, strict: f.strict, dialect: f.dialect}, c, decimal) // no notes
		switch {
		case c.empty && was.strict && !now.strict && s.given.Null == nil:
			doubt = `"" was read as null, but not every field is in quotes: pass --null '' to keep empty strings`
		case c.Type.IsText():
		case len(c.either) > 0 && now.Decimal != cmp.Or(was.Decimal, '.'):
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --decimal %c for %s", now.Decimal, c.either[0]))
		case len(c.open) > 0 && was.Order != "" && now.Order != was.Order:
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --dates %s for %s", now.Order, c.open[0]))
		case was.Count != "" && now.Count != was.Count:
			doubt = cmp.Or(doubt, fmt.Sprintf("pass --dates %s or --dates %s to choose", was.Count, now.Count))
		default:
			continue // Each value had only one reading, or was rejected.
		}
		if doubt != "" {
			return contradiction(c.Name + ": " + doubt)
		}
	}
	return nil
}

// westernReader passes on the bytes of a file that was guessed to be Windows-1252, as long as they are plausible in it.
type westernReader struct {
	r    io.Reader
	text []byte // the last read, after a few bytes of the read before it
}

func (w *westernReader) Read(p []byte) (int, error) {
	const overlap = 3
	n, err := w.r.Read(p[:min(len(p), readBytes)])
	w.text = append(append(w.text[:0], w.text[max(0, len(w.text)-overlap):]...), p[:n]...)
	if firstHigh(w.text) >= 0 {
		if doubt := western(w.text); doubt != nil {
			return 0, contradiction(doubt.Error() + "; --encoding windows-1252 confirms the reading")
		}
	}
	return n, err
}

package formats

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// backslashes is the evidence for a file's escape style. It doesn't depend on the order of the rows.
type backslashes struct {
	complete bool // no further row can change the style
	scanned  bool // scanText has begun
	found    bool // it has met a backslash

	quotes    bool // the rows are more regular with escapes, or one is valid only if \" is a quote
	other     bool // a backslash begins neither \" nor \N
	notCqlsh  bool // a pair of backslashes begins none of cqlsh's escapes, or a field has a real line break
	odd, even bool // the lengths of runs of backslashes, apart from \"; cqlsh writes only even runs

	// The rest describes unquoted fields.
	times, booleans bool // in the form that cqlsh writes
	breaks          bool // \\n or \\r, which cqlsh writes for a line break
	tabs            bool // a field between tabs has backslashes, which all are escapes of MySQL
	notTabs         bool // such a field has another backslash
}

var (
	cqlshTime   = regexp.MustCompile(`\d\d:\d\d:\d\d\.\d{3}\+0000$`)
	windowsPath = regexp.MustCompile(`^([A-Za-z]:|\\)\\\w`)
	// onlyEscapes matches the texts in which each backslash begins an escape of MySQL or PostgreSQL.
	onlyEscapes = regexp.MustCompile(`^(?s:[^\\]|\\[nrtbfv0Z\\])*$`)
)

// isCqlshTime knows timestamps in cqlsh's own form; nodedb writes six digits behind the point.
func isCqlshTime(s []byte) bool {
	return len(s) == len("2006-01-02 15:04:05.000+0000") && cqlshTime.Match(s)
}

// add looks at the record that a reader has just returned.
func (b *backslashes) add(r *CSVReader, rec *Record) {
	some := strings.IndexByte(rec.Raw, '\\') >= 0
	for i, s := range rec.Fields {
		if rec.Quoted[i] {
			b.notCqlsh = b.notCqlsh || !some && strings.IndexByte(s, '\n') >= 0
			continue
		}
		b.times = b.times || strings.HasSuffix(s, "+0000") && isCqlshTime([]byte(s))
		b.booleans = b.booleans || s == "True" || s == "False"
		if !some || s == `\N` || strings.IndexByte(s, '\\') < 0 {
			continue
		}
		path := windowsPath.MatchString(s)
		b.breaks = b.breaks || !path && (strings.Contains(s, `\\n`) || strings.Contains(s, `\\r`))
		if r.delimiter == '\t' {
			b.tabs, b.notTabs = b.tabs || !path, b.notTabs || !onlyEscapes.MatchString(s)
		}
	}
	if !some {
		return
	}
	b.addRuns(rec.Raw)
	b.other = b.other || strings.Count(rec.Raw, `\`) > strings.Count(rec.Raw, `\"`)+strings.Count(rec.Raw, `\N`)
	if rec.Bad != "" && !b.quotes && strings.Contains(rec.Raw, `\"`) {
		escaped := *r
		escaped.record = Record{Raw: rec.Raw}
		b.quotes = escaped.splitEscaped() == ""
	}
}

func (b *backslashes) addRuns(text string) {
	for at := strings.IndexByte(text, '\\'); at >= 0; at = strings.IndexByte(text, '\\') {
		after := strings.TrimLeft(text[at:], `\`)
		switch {
		case (len(text)-at-len(after))%2 == 0:
			b.even = true
			// cqlsh writes a backslash as four, so that two more must begin one of its escapes.
			if (len(text)-at-len(after))%4 == 2 && strings.IndexAny(after, "nrtx") != 0 {
				b.notCqlsh = true
			}
		case !strings.HasPrefix(after, `"`):
			b.odd = true
		}
		text = after
	}
}

// style returns the escape style that the evidence proves.
func (b *backslashes) style() (Escape, error) {
	doubled := b.even && !b.odd && (b.quotes || !b.notCqlsh)
	literal, escaped := Choice{"escape", "none", "they are ordinary characters"}, Choice{"escape", "backslash", "they are escapes"}
	cqlsh := Choice{"escape", "cqlsh", "cqlsh wrote the file"}
	switch {
	case doubled && (b.times || b.quotes && b.booleans):
		return EscapeCqlsh, nil
	case b.quotes && b.other:
		return "", &Doubt{"some of its backslashes escape quotes, and it has others too", []Choice{escaped, cqlsh, literal}}
	case b.quotes:
		return EscapeBackslash, nil
	case b.tabs && !b.notTabs && !b.times:
		return "", &Doubt{"its backslashes look like those in the output of MySQL and PostgreSQL", []Choice{escaped, literal}}
	case doubled && b.breaks:
		return "", &Doubt{`it has the backslashes \\n, which cqlsh writes for a line break`, []Choice{cqlsh, literal}}
	}
	return EscapeNone, nil
}

// read returns the next record. In a pipe, it adds the record to the evidence for the escape style.
func (r *Rows) read() (*Record, error) {
	rec, err := r.csv.Read()
	if o := r.file.o; err == nil && !r.sample && o.Escape == EscapeAuto && !o.backslashes.complete {
		o.backslashes.add(r.csv, rec)
	}
	return rec, err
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

// judgeBackslashes decides the escape style from all rows of a file, or from the sample of a pipe.
func (f *File) judgeBackslashes() (err error) {
	b := f.o.backslashes
	if !b.complete {
		if !b.found && bytes.IndexByte(f.sample, '\\') < 0 {
			return nil
		}
		b.quotes, b.complete = f.dialect.Escape == EscapeBackslash, f.whole
		r := f.sampleReader(f.dialect)
		if !f.whole {
			o := *f.o
			o.Delimiter, o.Escape, o.Header, o.Columns = f.dialect.Delimiter, f.dialect.Escape, HeaderNo, nil
			again, done, err := f.reopenWith(o)
			if err != nil {
				return err
			}
			if again != nil {
				defer done()
				again.dialect = f.dialect
				r, b.complete = again.Rows().csv, true
			}
		}
		for rec, err := r.Read(); err == nil; rec, err = r.Read() {
			b.add(r, rec)
		}
	}
	if f.dialect.Escape, err = b.style(); f.dialect.Escape == EscapeCqlsh && !b.quotes {
		f.note("its timestamps look like cqlsh's, so backslashes are read as cqlsh's escapes; --escape none keeps them")
	}
	return err
}

package formats

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// backslashes is the evidence for a file's escape style. It doesn't depend on the order of the rows.
type backslashes struct {
	complete bool // no further row can change the style
	found    bool // scanBytes has met a backslash
	early    bool // the sample has one
	rows     int

	sniffed   bool // the sample's rows are more regular with escapes
	quotes    bool // a row is valid only if \" is a quote
	foreign   bool // a backslash precedes a character that no program escapes
	notCqlsh  bool // a pair of backslashes begins none of cqlsh's escapes, or a field has a real line break
	odd, even bool // the lengths of runs of backslashes, apart from \"; cqlsh writes only even runs

	withQuote, without int // rows that have \", and other rows that escapes would change

	// The rest describes unquoted fields.
	times, booleans bool  // in the form that cqlsh writes
	breaks          bool  // \\n or \\r, which cqlsh writes for a line break
	paths           bool  // as in C:\temp or \\nas; they are no evidence of escapes
	nulls           bool  // \N between tabs
	tabs            votes // fields between tabs whose backslashes are all escapes of MySQL
	notTabs         bool  // such a field has another backslash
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
	b.rows++
	for i, s := range rec.Fields {
		if rec.Quoted[i] {
			b.notCqlsh = b.notCqlsh || !some && strings.IndexByte(s, '\n') >= 0
			continue
		}
		b.times = b.times || strings.HasSuffix(s, "+0000") && isCqlshTime([]byte(s))
		b.booleans = b.booleans || s == "True" || s == "False"
		b.nulls = b.nulls || s == `\N` && r.delimiter == '\t'
		if !some || s == `\N` || strings.IndexByte(s, '\\') < 0 {
			continue
		}
		path := windowsPath.MatchString(s)
		b.paths = b.paths || path
		b.breaks = b.breaks || !path && (strings.Contains(s, `\\n`) || strings.Contains(s, `\\r`))
		if r.delimiter == '\t' && !b.notTabs {
			if b.notTabs = !onlyEscapes.MatchString(s); !path {
				b.tabs.add(Example{rec.Line, s})
			}
		}
	}
	if !some {
		return
	}
	b.addRuns(rec.Raw, r.delimiter)
	if strings.Contains(rec.Raw, `\"`) {
		b.withQuote++
	} else if strings.Count(rec.Raw, `\`) > strings.Count(rec.Raw, `\N`) {
		b.without++
	}
	if rec.Bad != "" && !b.quotes && strings.Contains(rec.Raw, `\"`) {
		escaped := *r
		escaped.record = Record{Raw: rec.Raw}
		b.quotes = escaped.splitEscaped() == ""
	}
}

func (b *backslashes) addRuns(text string, delimiter byte) {
	for at := strings.IndexByte(text, '\\'); at >= 0; at = strings.IndexByte(text, '\\') {
		after := strings.TrimLeft(text[at:], `\`)
		switch {
		case (len(text)-at-len(after))%2 == 0:
			b.even = true
			// cqlsh writes a backslash as four, so that two more must begin one of its escapes.
			if (len(text)-at-len(after))%4 == 2 && strings.IndexAny(after, "nrtx") != 0 {
				b.notCqlsh = true
			}
		case after == "":
			b.odd = true
		case after[0] != '"':
			b.odd = true
			b.foreign = b.foreign || after[0] != delimiter && strings.IndexByte("nrtbfv0ZN'\r\n", after[0]) < 0
		}
		text = after
	}
}

// mayBeMySQL reports whether the backslashes could be those of the tab-separated output of MySQL or PostgreSQL.
func (b *backslashes) mayBeMySQL() bool {
	return (b.tabs.n > 0 || b.paths && b.nulls) && !b.notTabs && !b.foreign && !b.times
}

// areOutliers reports whether such backslashes, as in CORP\tom, are too rare and too late to stop a load.
func (b *backslashes) areOutliers() bool {
	return !b.early && !b.nulls && b.tabs.isRare(b.rows)
}

// noteLiteralBackslashes reports those that could also have been read as escapes.
func (f *File) noteLiteralBackslashes() {
	if b := f.o.backslashes; b.mayBeMySQL() {
		f.note("the backslash in %s is read literally; --escape backslash reads it as an escape of MySQL or PostgreSQL",
			b.tabs.first[0])
	} else if b.paths && !b.foreign {
		f.note("its backslashes look like those of paths, and are read literally; --escape reads them as escapes")
	}
}

// style returns the escape style that the evidence proves.
func (b *backslashes) style() (Escape, error) {
	escaped := b.sniffed || b.quotes && !b.foreign
	doubled := b.even && !b.odd && (escaped || !b.notCqlsh)
	switch {
	case escaped && b.foreign:
		return "", fmt.Errorf("%w: some of its backslashes escape quotes, and others are no escapes: "+
			"pass --escape backslash, or --escape none to read them literally", ErrDoubt)
	case b.mayBeMySQL() && !escaped && !b.areOutliers():
		return "", fmt.Errorf("%w: its backslashes may be escapes, as in the tab-separated output of MySQL and "+
			"PostgreSQL: pass --escape backslash, or --escape none to read them literally", ErrDoubt)
	case doubled && (b.times || escaped && b.booleans):
		return EscapeCqlsh, nil
	case doubled && escaped:
		return "", fmt.Errorf("%w: it contains %s, which is a backslash to most programs and part of an escape to "+
			"cqlsh: pass --escape backslash or --escape cqlsh", ErrDoubt, `\\`)
	case doubled && b.breaks:
		return "", fmt.Errorf("%w: it contains %s, which is a line break if cqlsh wrote it: pass --escape cqlsh, or "+
			"--escape none to read it literally", ErrDoubt, `\\n`)
	case escaped && b.withQuote == 1 && b.without > 0:
		return "", fmt.Errorf("%w: a backslash escapes a quote in only one of its rows, and other rows have backslashes "+
			"too: pass --escape backslash, or --escape none to read them literally", ErrDoubt)
	case escaped:
		return EscapeBackslash, nil
	}
	return EscapeNone, nil
}

// judgeBackslashes decides the escape style from all rows of a file, or from the sample of a pipe.
func (f *File) judgeBackslashes() (err error) {
	b := f.o.backslashes
	if !b.complete {
		if b.early = bytes.IndexByte(f.sample, '\\') >= 0; !b.found && !b.early {
			return nil
		}
		b.sniffed, b.complete = f.dialect.Escape == EscapeBackslash, f.whole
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
		for rec, err := r.Read(); err == nil && !b.foreign; rec, err = r.Read() {
			b.add(r, rec)
		}
	}
	if f.dialect.Escape, err = b.style(); f.dialect.Escape == EscapeCqlsh && !b.sniffed && !b.quotes {
		f.note("its timestamps look like cqlsh's, so backslashes are read as cqlsh's escapes; --escape none keeps them")
	} else if f.dialect.Escape == EscapeNone {
		f.noteLiteralBackslashes()
	}
	return err
}

package formats

import (
	"bytes"
	"fmt"
	"strconv"
)

// ToTheEnd is the Options.LastLine of a file that holds one table, whatever it looks like.
const ToTheEnd = -1

// boundary is a place in a file where a second table may begin.
type boundary struct {
	last   int64 // the last line of the first table, if one ends here
	gap    bool  // a blank line lies between
	titled bool  // so does a line with one text
	header *shape
}

// verdict says whether a boundary is one.
type verdict uint8

const (
	sameTable verdict = iota
	maybeAnother
	anotherTable
)

// findEnd looks in the sample for a second table below the first, and ends the rows before it.
func (f *File) findEnd(header *shape) error {
	if f.o.LastLine != 0 || header.used < 2 {
		return nil
	}
	r := f.reader(bytes.NewReader(f.sample), f.dialect)
	var first *shape // the table's first row
	var b, pending boundary
	width := len(header.Fields) // of the row before
	for rec, err := r.Read(); err == nil; rec, err = r.Read() {
		if rec.Line <= f.skip || rec.Bad == "" && blank(rec) {
			continue
		}
		if pending.header != nil && !rec.AfterBlank {
			if v := pending.judge(header, first, shapeOf(rec)); v != sameTable {
				return f.endAt(pending, v)
			}
		}
		pending.header = nil
		b.gap = b.gap || rec.AfterBlank
		if present(rec) == 1 && first != nil && (b.gap || len(rec.Fields) == 1) {
			b.titled = true
			continue
		}
		if first == nil {
			first = shapeOf(rec)
		} else if (b.gap || b.titled || len(rec.Fields) != width) && rec.Raw != header.Raw {
			pending = b
			pending.header = shapeOf(rec)
		}
		b, width = boundary{last: rec.lastLine()}, len(rec.Fields)
	}
	return nil
}

// judge compares the possible header of a second table, and the row below it, with the first table's header and row.
func (b boundary) judge(header, first, next *shape) verdict {
	h := b.header
	if h.filled < 2 || h.hasValues(next) || !h.distinct() {
		return sameTable
	}
	labels := h.labels(next)
	otherWidth := h.used != header.used && next.used == h.used
	misfits := h.wordsAbove(first) // words in columns of values
	switch {
	case !b.gap && !b.titled:
		if labels && otherWidth && (misfits > 0 || h.used > header.used) {
			return maybeAnother
		}
	case otherWidth && (labels || b.titled || misfits > 0 || h.used > header.used):
		return anotherTable
	case labels && (b.titled || misfits > 1 || first.kind(0).isValue() && h.kind(0) == kindWord):
		return anotherTable
	case labels && misfits > 0, misfits > 0 && next.wordsAbove(first) > 0:
		return maybeAnother
	}
	return sameTable
}

func (f *File) endAt(b boundary, v verdict) error {
	if v == maybeAnother {
		return &Doubt{
			Question: fmt.Sprintf("%s may be the header of a second table", b.header.example()),
			Choices: []Choice{
				{"last-line", strconv.FormatInt(b.last, 10), "only the first table is to be loaded"},
				{"last-line", "end", "all lines are rows of one table"},
			},
		}
	}
	f.last = b.last
	f.note("the file has several tables, and only the first, up to line %d, is loaded. --header %d loads the next: %s; "+
		"--last-line end reads all lines as one table", b.last, b.header.Line, clip(b.header.Raw))
	return nil
}

package formats

import (
	"fmt"
	"strconv"
)

// ToTheEnd is the Options.LastLine of a file that holds one table, whatever it looks like.
const ToTheEnd = -1

// At most maxUndecided rows of maxUndecidedBytes each wait until it is known whether they begin a second table.
const maxUndecided, maxUndecidedBytes = 16, 64 << 10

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

// tableScan follows the rows below a header, to find where a second table begins.
type tableScan struct {
	header, first *shape   // of the first table
	width         int      // fields of the row before
	next          boundary // what has followed that row
	pending       boundary // has a header while the row below it is awaited
}

func newTableScan(header *shape) *tableScan {
	return &tableScan{header: header, width: len(header.Fields)}
}

// add looks at the next row that isn't blank, and judges the boundary above it, if there is one.
func (s *tableScan) add(rec *Record) (b boundary, v verdict) {
	if s.pending.header != nil && !rec.AfterBlank {
		b, v = s.pending, s.pending.judge(s.header, s.first, shapeOf(rec))
	}
	s.pending.header = nil
	s.next.gap = s.next.gap || rec.AfterBlank
	if s.first != nil && (s.next.gap || len(rec.Fields) == 1) && present(rec) == 1 {
		s.next.titled = true
		return b, v
	}
	if s.first == nil {
		s.first = shapeOf(rec)
	} else if (s.next.gap || s.next.titled || len(rec.Fields) != s.width) && rec.Raw != s.header.Raw {
		s.pending = s.next
		s.pending.header = shapeOf(rec)
	}
	s.next, s.width = boundary{last: rec.lastLine()}, len(rec.Fields)
	return b, v
}

// undecided reports whether the last row may turn out to belong to a second table.
func (s *tableScan) undecided() bool { return s.next.titled || s.pending.header != nil }

// findEnd looks in the sample for a second table below the first, and ends the rows before it. Beyond the sample,
// Rows.scanned goes on looking.
func (f *File) findEnd(header *shape) error {
	if f.o.LastLine != 0 || f.unloaded || header.used < 2 {
		return nil
	}
	r := f.sampleReader(f.dialect)
	scan := newTableScan(header)
	for rec, err := r.Read(); err == nil; rec, err = r.Read() {
		if rec.Line <= f.skip || rec.Bad == "" && blank(rec) {
			continue
		}
		if b, v := scan.add(rec); v != sameTable {
			return f.endAt(b, v)
		}
	}
	if !f.whole {
		f.openEnded = header
	}
	return nil
}

// scanned returns the next record of the file, once it is known whether a second table begins there. A doubt is an
// error before the load. When rows have been written, it ends the table, so that the lines below are rejected.
func (r *Rows) scanned() (*Record, error) {
	for len(r.decided) == 0 {
		if r.failed != nil {
			return nil, r.failed
		}
		rec, err := r.read()
		if err != nil {
			r.decided, r.undecided, r.failed = r.undecided, nil, err
			continue
		}
		if r.scan == nil || rec.Line <= r.skip {
			return rec, nil
		}
		if rec.Bad == "" && blank(rec) {
			if r.isNullRow(rec) {
				return rec, nil
			}
			r.skipBlank(rec)
			continue
		}
		if b, v := r.scan.add(rec); v != sameTable {
			if !r.ahead {
				v = anotherTable
			}
			if err := r.file.endAt(b, v); err != nil {
				return nil, err
			}
			r.scan = nil
		}
		hold := r.scan != nil && r.scan.undecided() && len(r.undecided) < maxUndecided && len(rec.Raw) <= maxUndecidedBytes
		if !hold && len(r.undecided) == 0 {
			return rec, nil
		}
		if r.undecided = append(r.undecided, rec.clone()); !hold {
			r.decided, r.undecided = r.undecided, nil
		}
	}
	rec := r.decided[0]
	r.decided = r.decided[1:]
	return rec, nil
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
	case labels && otherWidth && misfits > 0 && h.kind(0) == kindWord && h.Fields[0] == header.Fields[0]:
		return anotherTable // its first column has the same name
	case !b.gap && !b.titled:
		if labels && otherWidth && (misfits > 0 || h.used > header.used) {
			return maybeAnother
		}
	case otherWidth && (labels || misfits > 0 || h.used > header.used):
		return anotherTable
	case otherWidth && b.titled: // or rows of words whose last fields are empty
		return maybeAnother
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
	f.last, f.nextHeader = b.last, b.header.Line
	next := fmt.Sprintf("--header %d loads the next", b.header.Line)
	if f.openEnded != nil { // too far down for --header
		next = fmt.Sprintf("`tail -n +%d` makes a file of the next", b.header.Line)
	}
	f.note("the file has several tables, and only the first, up to line %d, is loaded. %s: %s; "+
		"--last-line end reads all lines as one table", b.last, next, clip(b.header.Raw))
	return nil
}

package formats

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

const (
	// MaxFields bounds the fields of one row of CSV.
	MaxFields = 1 << 16
	// MaxSkippedBytes bounds the bytes of all rows over the limit that one reading passes over before it gives up.
	MaxSkippedBytes = 128 << 20
	// rowCopies of a row exist while it is read: the buffer, its text, its fields, and their values.
	rowCopies = 4
)

const tooManyFields = "the row has more than 65,536 fields"

func (r *lineReader) limit() int { return cmp.Or(r.rowBytes, MaxRowBytes) }

func (r *lineReader) tooLong() string {
	return fmt.Sprintf("the row is longer than %d MiB, and is not copied to the rejects", r.limit()>>20)
}

// skipLong consumes a row that is longer than the limit, to its very end: its tail must not pass for a row. That end
// is known only for a row of one line. One of several lines can't be told from a quote that is never closed, and ends
// the reading.
func (r *lineReader) skipLong(find func([]byte) (at int, open bool)) error {
	for {
		b := r.buf[r.start:r.stop]
		at, _ := find(b)
		switch {
		case r.nested || at != bytes.IndexByte(b, r.end):
			return r.endless("or a quote or bracket in it is never closed")
		case at >= 0:
			return r.skipTo(at + 1)
		case r.eof:
			return r.skipTo(len(b))
		}
		// Drop all up to the last letter or digit, and put in its place what keeps find in the same state.
		keep := len(b) - 1
		for keep > 0 && (b[keep] <= ' ' || bytes.IndexByte([]byte{'"', '\'', '\\', r.delimiter}, b[keep]) >= 0) {
			keep--
		}
		if r.skipped += int64(keep); r.skipped > MaxSkippedBytes || len(b)-keep >= r.limit() {
			return r.endless("and its end was not found")
		}
		if _, open := find(b[:keep+1]); open {
			b[keep] = r.quote
		}
		r.start += keep
		if err := r.fill(); err != nil {
			return err
		}
	}
}

func (r *lineReader) skipTo(n int) error {
	r.skipped += int64(n)
	if r.skipped > MaxSkippedBytes {
		return r.endless("and too many such rows were skipped")
	}
	r.take(n, n)
	return nil
}

func (r *lineReader) endless(more string) error {
	return fmt.Errorf("the row in line %d is longer than %d MiB, %s: correct or remove it", r.line+1, r.limit()>>20, more)
}

// reserve charges the request for the memory that reading needs from now on, if that is more than before.
func (r *lineReader) reserve(held *int64, need int64) error {
	if r.ctx == nil || need <= *held {
		return nil
	}
	if err := budget.From(r.ctx).Charge(need - *held); err != nil {
		return fmt.Errorf("the row in line %d: %w", r.line+1, err)
	}
	*held = need
	return nil
}

// reserved is what the readers of one file have charged. They run one after the other, and so share it.
type reserved struct {
	buffer int64 // for the longest row
	sample int64 // for a sample that had to grow
	parsed int64 // for the JSON object with the most members and elements
}

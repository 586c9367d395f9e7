package load

import (
	"math"
	"strconv"
	"strings"
	"unicode"

	"github.com/nodedb/nodedb/query/formats"
)

// addsUp reports whether a field of a record is the sum of its column in the rows above. It reads the file again.
func (s *csvSource) addsUp(total *formats.Record) bool {
	rows, done, _ := s.file.Again() // without a proof, the record is rejected
	if rows == nil {
		return false
	}
	defer done()
	sums, sizes := make([]float64, len(total.Fields)), make([]float64, len(total.Fields))
	for rec, err := rows.Read(); err == nil && rec.Line < total.Line; rec, err = rows.Read() {
		for i := 0; i < len(sums) && len(rec.Fields) == len(sums) && !rec.Total; i++ {
			n, _ := s.numberIn(rec, i)
			sums[i], sizes[i] = sums[i]+n, sizes[i]+math.Abs(n)
		}
	}
	const rounding = 0.01 // of the rows' figures
	for i, sum := range sums {
		if n, ok := s.numberIn(total, i); ok && math.Abs(sum-n) < rounding*sizes[i] {
			return true
		}
	}
	return false
}

// numberIn returns the number in a field. In a column of text it may have a unit.
func (s *csvSource) numberIn(rec *formats.Record, field int) (n float64, ok bool) {
	marker := s.layout.bind[field]
	if marker < 0 {
		return 0, false
	}
	reading, text := s.readings[marker], rec.Fields[field]
	if rec.IsTyped(field) {
		reading.Decimal = '.'
	}
	if reading.Type.IsText() {
		text = strings.TrimRightFunc(text, func(r rune) bool { return !unicode.IsDigit(r) })
	} else if value, err := reading.Parse(text, rec.Quoted[field]); err == nil {
		text = string(reading.Type.AppendText(nil, value))
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil
}

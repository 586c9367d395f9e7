package load

import (
	"math"
	"strconv"

	"github.com/nodedb/nodedb/query/formats"
)

// addsUp reports whether a field of a record is the sum of its column in the rows above. It reads the file again.
func (s *csvSource) addsUp(total *formats.Record) bool {
	rows, done, _ := s.file.Again() // without a proof, the record is rejected
	if rows == nil {
		return false
	}
	defer done()
	sums := make([]float64, len(total.Fields))
	for rec, err := rows.Read(); err == nil && rec.Line < total.Line; rec, err = rows.Read() {
		if len(rec.Fields) == len(sums) && !rec.Total {
			for i := range sums {
				sums[i] += s.numberIn(rec, i)
			}
		}
	}
	const tolerance = 1e-9
	for i, sum := range sums {
		if math.Abs(sum-s.numberIn(total, i)) < tolerance*math.Abs(sum) {
			return true
		}
	}
	return false
}

// numberIn returns the number in a field, or 0.
func (s *csvSource) numberIn(rec *formats.Record, field int) float64 {
	marker := s.layout.bind[field]
	if marker < 0 {
		return 0
	}
	reading := s.readings[marker]
	if rec.IsTyped(field) {
		reading.Decimal = '.'
	}
	value, err := reading.Parse(rec.Fields[field], rec.Quoted[field])
	if err != nil {
		return 0
	}
	n, _ := strconv.ParseFloat(string(reading.Type.AppendText(nil, value)), 64) // 0 for other types
	return n
}

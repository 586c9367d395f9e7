package pgwire

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// encodeNumeric converts a number's text to the binary format of numeric. All fields have 16 bits, big-endian:
//
//	| number of digits | weight | sign | scale | digits … |
//
// The digits have base 10,000, and the first has the exponent weight. Zeros at both ends are left out.
func encodeNumeric(text string) ([]byte, error) {
	const header, places, negative = 8, 4, 0x4000
	unsigned, isNegative := strings.CutPrefix(text, "-")
	whole, fraction, _ := strings.Cut(unsigned, ".")
	groups := (len(whole) + places - 1) / places
	if groups > math.MaxInt16+1 || len(fraction) > math.MaxUint16 || strings.Trim(unsigned, "0123456789.") != "" {
		return nil, errorf(sqlstate.DataException, "%.40s does not fit the binary format of numeric; use text format", text)
	}
	out, weight, end := make([]byte, header, header+len(text)/2+places), groups-1, header
	for first := -places * groups; first < len(fraction); first += places { // counted from the decimal point
		var digit uint16
		for at := first; at < first+places; at++ {
			if digit *= 10; at >= 0 && at < len(fraction) {
				digit += uint16(fraction[at] - '0')
			} else if at < 0 && -at <= len(whole) {
				digit += uint16(whole[len(whole)+at] - '0')
			}
		}
		if digit == 0 && len(out) == header {
			weight--
		} else if out = binary.BigEndian.AppendUint16(out, digit); digit != 0 {
			end = len(out)
		}
	}
	if end > header {
		binary.BigEndian.PutUint16(out, uint16((end-header)/2))
		binary.BigEndian.PutUint16(out[2:], uint16(weight))
	}
	if isNegative {
		binary.BigEndian.PutUint16(out[4:], negative)
	}
	binary.BigEndian.PutUint16(out[6:], uint16(len(fraction)))
	return out[:end], nil
}

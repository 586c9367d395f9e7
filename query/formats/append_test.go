package formats

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestAppendPlainAgreesWithParse(t *testing.T) {
	texts := []string{"", "-", "--1", "+1", "-0", "007", "-99", "12", " 1", "1.0", "1,000", "1/", "1:", "999999999", "-999999999", "2147483648", "-2147483649",
		"999999999999999999", "9223372036854775808", "NA", "NULL", "é", "\xff", "9223372036854775807", "9999999999999999999",
		"1.", ".5", "-.5", "-0.0", "1.2.3", "1e3", "2026-02-28 23:59:59", "2026-02-30 00:00:00", "2026-02-28T23:59:59",
		"2026-02-28 23:59+01", "2026-02-28 23:59:5Z", "2026-2-2 1:1:1.1234", "2026-02-28 1:1:1.12"}
	random := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		texts = append(texts, fmt.Sprintf("%.*f", random.IntN(12), random.NormFloat64()*math.Pow10(random.IntN(20)-6)))
	}
	for _, of := range []*types.Type{types.VarcharType, types.IntType, types.BigintType, types.DoubleType, types.TimestampType} {
		kind, taken := of.Kind, 0
		for _, r := range []Reading{{Type: of}, {Type: of, words: true, strict: true}, {Type: of, null: new("-99")}, {Type: of, Decimal: ','}} {
			for _, text := range texts {
				for _, quoted := range []bool{false, true} {
					got, ok := r.AppendPlain(make([]byte, 1, 64), text, quoted)
					if !ok {
						continue
					}
					taken++
					if want, err := r.Parse(text, quoted); err != nil || want == nil || !bytes.Equal(got[1:], want) || r.Rounded(text, want) {
						t.Errorf("%v, %q: %x, and Parse gives %x, %v", kind, text, got[1:], want, err)
					}
				}
			}
		}
		if taken == 0 {
			t.Errorf("%v: nothing is plain", kind)
		}
	}
}

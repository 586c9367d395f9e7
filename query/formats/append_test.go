package formats

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func TestAppendPlainAgreesWithParse(t *testing.T) {
	texts := []string{"", "-", "--1", "+1", "-0", "007", "-99", "12", " 1", "1.0", "1,000", "1/", "1:", "999999999", "-999999999", "2147483648", "-2147483649",
		"999999999999999999", "9223372036854775808", "NA", "NULL", "é", "\xff"}
	for _, kind := range []types.Kind{types.Varchar, types.Int, types.Bigint} {
		of, taken := &types.Type{Kind: kind}, 0
		for _, r := range []Reading{{Type: of}, {Type: of, words: true, strict: true}, {Type: of, null: new("-99")}} {
			for _, text := range texts {
				for _, quoted := range []bool{false, true} {
					got, ok := r.AppendPlain(make([]byte, 1, 64), text, quoted)
					if !ok {
						continue
					}
					taken++
					if want, err := r.Parse(text, quoted); err != nil || want == nil || !bytes.Equal(got[1:], want) {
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

package formats

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestAppendPlainAgreesWithParse(t *testing.T) {
	texts := []string{"", "-", "--1", "+1", "-0", "007", "-99", "12", " 1", "1.0", "1,000", "1/", "1:", "999999999", "-999999999", "2147483648", "-2147483649",
		"999999999999999999", "9223372036854775808", "NA", "NULL", "é", "\xff", "9223372036854775807", "9999999999999999999",
		"1.", ".5", "-.5", "-0.0", "1.2.3", "1e3", "2026-02-28 23:59:59", "2026-02-30 00:00:00", "2026-02-28T23:59:59",
		"2026-02-28 23:59+01", "2026-02-28 23:59:5Z", "2026-2-2 1:1:1.1234", "2026-02-28 1:1:1.12"}
	random, edges := rand.New(rand.NewPCG(1, 1)), len(texts)
	for range 3000 {
		texts = append(texts, fmt.Sprintf("%.*f", random.IntN(12), random.NormFloat64()*math.Pow10(random.IntN(20)-6)))
	}
	shortcuttest.Compare(t, fault.PlainFields, 20_000, func(random *rand.Rand) string {
		of := shortcuttest.Pick(random, types.VarcharType, types.IntType, types.BigintType, types.DoubleType, types.TimestampType)
		r := shortcuttest.Pick(random, Reading{}, Reading{words: textNulls, strict: true}, Reading{null: new("-99")}, Reading{Decimal: ','})
		r.Type = of
		text := shortcuttest.Pick(random, shortcuttest.Pick(random, texts[:edges]...), shortcuttest.Pick(random, texts...))
		quoted := random.IntN(2) == 0
		if v, ok := r.AppendPlain(make([]byte, 1, 64), text, quoted); ok {
			return fmt.Sprintf("%s %q: %#v %v %v", of, text, v[1:], nil, false)
		}
		v, err := r.Parse(text, quoted)
		return fmt.Sprintf("%s %q: %#v %v %v", of, text, v, err, v != nil && r.Rounded(text, v))
	})
}

func TestPlainNumbersAreReadAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.PlainNumbers, 10_000, func(random *rand.Rand) string {
		text := shortcuttest.Pick(random, "", "", "+", "-") +
			shortcuttest.Text(random, 4, "0", "7", "25", "125", ".", ".", ",", "e", "-", strings.Repeat("9", 33))
		of := shortcuttest.Pick(random, types.IntType, types.DoubleType, types.DecimalType)
		var evidence numberEvidence
		isNumber := evidence.add(Example{Text: text})
		r := Reading{Type: of, Spelling: Spelling{Decimal: shortcuttest.Pick[byte](random, 0, '.', ',')}}
		v, err := r.number(text)
		return fmt.Sprintf("%s %q: %v %v %v %x %v", of, text, kindOf(text), isNumber, evidence, v, err != nil)
	})
}

func TestRowsWithoutQuotesEndWhereOthersDo(t *testing.T) {
	shortcuttest.Compare(t, fault.PlainLines, 5000, func(random *rand.Rand) string {
		text := shortcuttest.Text(random, 8, "a", ",", " ", "\n", "\r\n", `"`, `\`)
		r := NewCSVReader(nil, ',')
		r.escape, r.spaced = shortcuttest.Pick(random, EscapeNone, EscapeBackslash), random.IntN(2) == 0
		at, open := r.end([]byte(text))
		return fmt.Sprintf("%q with the escape %s: %d %v", text, r.escape, at, open)
	})
}

package numformat

import (
	"strconv"
	"testing"
)

// FuzzTemplates checks that no template causes a panic. query/sql/oracle compares the results with PostgreSQL's.
func FuzzTemplates(f *testing.F) {
	for _, format := range []string{"FM9,990.00S", `"$"999V99PRth`, "RN", "SG.L9"} {
		f.Add(format, -1234.5, "<1,234.5>")
	}
	f.Fuzz(func(_ *testing.T, format string, number float64, text string) {
		if t, err := Parse(format); err == nil {
			_, _ = t.Format(strconv.FormatFloat(number, 'f', t.Fraction, 64))
			_, _ = t.Scan(text)
		}
	})
}

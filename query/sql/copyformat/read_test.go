package copyformat

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// readAll returns the rows with their line numbers, and then the error.
func readAll(o *Options, in io.Reader) (rows []string) {
	for r := NewReader(o, in, func(int) error { return nil }); ; {
		fields, err := r.Next()
		if err != nil {
			return append(rows, err.Error())
		}
		rows = append(rows, fmt.Sprintf("%d %#v", r.Line, fields))
	}
}

// A line that arrives byte by byte takes no shortcut.
func TestRowsDoNotDependOnHowTheirBytesArrive(t *testing.T) {
	random, rows := rand.New(rand.NewPCG(1, 1)), 0
	pieces := []string{"a", "b", "", "\"\n\"", "\"\"", "\\\n", "\",\"", "\\", "\r", "\""}
	for range 2000 {
		o := &Options{Columns: []string{"x", "y"}, csv: random.IntN(2) == 0, delimiter: ',', quote: '"', escape: '"'}
		o.forceNull, o.forceNotNull = make([]bool, 2), make([]bool, 2)
		text := "a,b\n"
		for i := range 6 {
			text += pieces[random.IntN(len(pieces))] + pieces[random.IntN(3)] + ",\n"[i%2:][:1]
		}
		want, got := readAll(o, iotest.OneByteReader(strings.NewReader(text))), readAll(o, strings.NewReader(text))
		if rows += len(want) - 1; !slices.Equal(got, want) {
			t.Fatalf("CSV %v, %q:\n got %q\nwant %q", o.csv, text, got, want)
		}
	}
	if rows < 3000 {
		t.Errorf("only %d rows were read", rows)
	}
}

func TestPlainLinesAreReadAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.CopyLines, 3000, func(random *rand.Rand) string {
		o := &Options{Columns: []string{"x", "y"}, csv: random.IntN(2) == 0, delimiter: ',', quote: '"'}
		o.escape, o.null = shortcuttest.Pick[byte](random, '"', '\\'), shortcuttest.Pick(random, "", "a", `\N`)
		o.forceNull, o.forceNotNull = []bool{true, false}, []bool{false, true}
		text := "a,b\n"
		for i := range 6 {
			text += shortcuttest.Text(random, 2, "a", "a", "b", "\"\n\"", `""`, "\\\n", `","`, `\`, `\N`, "\r", `"`)
			text += ",\n"[i%2:][:1]
		}
		return fmt.Sprintf("CSV %v, %q: %q", o.csv, text, readAll(o, strings.NewReader(text)))
	})
}

package formats

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var proseNames = []string{"id", "day", "author", "body"}

// proseParts look like rows, titles, headers and footnotes to a reader that takes them out of their quotes.
var proseParts = []string{
	"\n", "\n\n", "Hello\n\n", "Thanks for the parcel, which came today.\nThe lamp works, but its shade is torn.\n\n",
	"name,size\nlamp,5\n", "a;b;c\n", "a|b\tc\n", `She said "no", twice. `, `"`, "'tis Zoë's ", "Total,,,\n",
	"Source: 上海 ", `{"id": 1}], `,
}

// proseRows returns three samples' worth of rows. Their texts are short, or up to twice as long as the sample.
func proseRows(random *rand.Rand) (rows [][]string) {
	longest := []int{200, sniffBytes / 4, 2 * sniffBytes, 2 * SampleBytes}[random.IntN(4)]
	parts := proseParts[:4+random.IntN(len(proseParts)-3)]
	for size := 0; size < 3*SampleBytes; {
		var body strings.Builder
		for n := random.IntN(longest); body.Len() < n; {
			body.WriteString(parts[random.IntN(len(parts))])
		}
		rows = append(rows, []string{strconv.Itoa(len(rows)), "2024-01-15", "ann", body.String()})
		size += body.Len() + 16
	}
	return rows
}

func proseCSV(random *rand.Rand, out io.Writer, rows [][]string) error {
	w := csv.NewWriter(out)
	w.Comma = rune(",,;\t|"[random.IntN(5)])
	return cmp.Or(w.Write(proseNames), w.WriteAll(rows))
}

// proseJSON writes objects one after the other, as an array, or as a member; each on one line, or indented.
func proseJSON(random *rand.Rand, out io.Writer, rows [][]string) (err error) {
	var objects []any
	for _, row := range rows {
		objects = append(objects, map[string]string{"id": row[0], "day": row[1], "author": row[2], "body": row[3]})
	}
	w := json.NewEncoder(out)
	w.SetIndent("", strings.Repeat(" ", random.IntN(2)))
	for _, value := range [][]any{objects, {objects}, {map[string]any{"rows": objects}}}[random.IntN(3)] {
		err = cmp.Or(err, w.Encode(value))
	}
	return err
}

// fieldsOf returns a file's rows, and the error that has ended them.
func fieldsOf(f *File) (rows [][]string, err error) {
	if f.Format != NDJSON {
		for all := f.Rows(); ; {
			rec, err := all.Read()
			if err != nil {
				return rows, err
			}
			rows = append(rows, slices.Clone(rec.Fields))
		}
	}
	objects, err := f.Objects()
	for err == nil {
		var raw []byte
		if raw, _, _, err = objects.Next(); err == nil {
			var row struct{ ID, Day, Author, Body string }
			err = json.Unmarshal(raw, &row)
			rows = append(rows, []string{row.ID, row.Day, row.Author, row.Body})
		}
	}
	return rows, err
}

func checkProse(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, uint64(SampleBytes)))
	rows := proseRows(random)
	write, open, o := proseCSV, Keep, Options{}
	if seed%3 == 2 {
		write = proseJSON
	}
	if random.IntN(2) == 0 {
		open = OpenReader
	}
	if random.IntN(2) == 0 {
		o.Known = NewNames(proseNames).Find
	}
	var text strings.Builder
	if err := write(random, &text, rows); err != nil {
		t.Fatal(err)
	}
	f := openWith(t, open, text.String(), o)
	if got, err := fieldsOf(f); err != io.EOF || !slices.EqualFunc(got, rows, slices.Equal) {
		t.Errorf("%s: the %d rows read differ from the %d written: %v, %q", f.Describe(), len(got), len(rows), err, f.Notes)
	}
}

// The rows of a file don't depend on where its sample ends: with the sizes of this process, and with a small sample.
func TestProseBeyondTheSample(t *testing.T) {
	testscale.Require(t, testscale.CI)
	defer func(sample, sniff int) { SampleBytes, sniffBytes = sample, sniff }(SampleBytes, sniffBytes)
	for seed := range uint64(300) {
		if seed == 3 {
			SampleBytes = 4096 + SampleBytes%1024
			sniffBytes = SampleBytes / 8
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { checkProse(t, seed) })
	}
}

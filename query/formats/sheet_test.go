package formats

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"github.com/nodedb/nodedb/query/formats/xlsx"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// testStyles are general, a date, a time of day, both, and a number with a text that has letters of a date.
const testStyles = `<styleSheet><numFmts><numFmt numFmtId="164" formatCode="0.0 &quot;days&quot;"/></numFmts><cellXfs>` +
	`<xf/><xf numFmtId="14"/><xf numFmtId="21"/><xf numFmtId="22"/><xf numFmtId="164"/></cellXfs></styleSheet>`

// rawBook is a workbook of one sheet, by pieces of its XML.
type rawBook struct{ rows, styles, strings, properties string }

func (b rawBook) zip(t testing.TB, method uint16) []byte {
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	for _, part := range [][2]string{
		{xlsx.MainPart, `<workbook>` + b.properties + `<sheets><sheet name="S" r:id="a"/></sheets></workbook>`},
		{"xl/_rels/workbook.xml.rels", `<Relationships><Relationship Id="a" Type="x/worksheet" Target="s.xml"/></Relationships>`},
		{"xl/s.xml", "<worksheet><sheetData>" + b.rows + "</sheetData></worksheet>"},
		{"xl/styles.xml", b.styles},
		{"xl/sharedStrings.xml", b.strings},
	} {
		if part[1] == "" {
			continue
		}
		w, err := z.CreateHeader(&zip.FileHeader{Name: part[0], Method: method})
		if err == nil {
			_, err = io.WriteString(w, part[1])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// readSheet returns the fields of the first rows of a workbook, and the notes.
func readSheet(ctx context.Context, file []byte) (rows, notes []string, err error) {
	in, err := (&Input{Name: "book", Size: int64(len(file)), kept: bytes.NewReader(file)}).begin(bytes.NewReader(file))
	if err != nil {
		return nil, nil, err
	}
	defer in.Close()
	f, err := Open(in, Options{Context: ctx, Header: HeaderNo})
	if err != nil {
		return nil, nil, err
	}
	for all := f.Rows(); len(rows) < 100; {
		rec, err := all.Read()
		if err == io.EOF {
			break
		} else if err != nil {
			return nil, nil, err
		}
		rows = append(rows, strings.Join(rec.Fields, "|"))
	}
	_, notes = f.Losses()
	return rows, notes, nil
}

var storedCells = [][2]string{
	{`<c><v>1234567890123457</v></c>`, "1234567890123457"},
	{`<c><v>0.30000000000000004</v></c>`, "0.30000000000000004"},
	{`<c><v>1.1000000000000001</v></c>`, "1.1"},
	{`<c><v>1.5E-7</v></c>`, "0.00000015"},
	{`<c s="4"><v>12.55</v></c>`, "12.55"},
	{`<c s="3"><v>43864.99999998842</v></c>`, "2020-02-03 23:59:59.999"},
	{`<c s="3"><v>43864.3333333333</v></c>`, "2020-02-03 08:00:00"},
	{`<c s="3"><v>43864.50000142889</v></c>`, "2020-02-03 12:00:00.123456"},
	{`<c s="1"><v>43864.5</v></c>`, "2020-02-03 12:00:00"},
	{`<c s="1"><v>59</v></c>`, "1900-02-28"},
	{`<c s="1"><v>61</v></c>`, "1900-03-01"},
	{`<c s="2"><v>0</v></c>`, "00:00:00"},
	{`<c t="d"><v>2020-02-03T04:05:06</v></c>`, "2020-02-03T04:05:06"},
	{`<c t="b"><v>1</v></c>`, "TRUE"},
	{`<c t="inlineStr"><is><t>&#9;</t></is></c>`, "\t"},
	{`<c t="s"><v>0</v></c>`, "ab\x01_x0041_"},
	{`<c t="str"><f>A1</f><v>x, y</v></c>`, "x, y"},
	{`<c t="e"><v>#N/A</v></c><c r="C1"><v>1</v></c>`, "||1"},
}

const testStrings = `<sst><si><r><t>a</t></r><r><t>b_x0001__x005F_x0041_</t></r><rPh><t>c</t></rPh></si></sst>`

func TestWorkbookGivesStoredValues(t *testing.T) {
	check := func(b rawBook, want string) []string {
		t.Helper()
		b.rows = "<row>" + b.rows + "</row>"
		rows, notes, err := readSheet(charged(t, 8<<20), b.zip(t, zip.Store))
		if err != nil || !slices.Equal(rows, []string{want}) {
			t.Errorf("%s: %q, %v; want %q", b.rows, rows, err, want)
		}
		return notes
	}
	for _, c := range storedCells {
		check(rawBook{rows: c[0], styles: testStyles, strings: testStrings}, c[1])
	}
	check(rawBook{rows: `<c s="1"><v>1</v></c>`}, "1") // without styles
	check(rawBook{rows: `<c s="1"><v>1</v></c>`, styles: testStyles, properties: `<workbookPr date1904="1"/>`}, "1904-01-02")
	notes := check(rawBook{rows: `<c><f>1+1</f><v/></c><c><v>1</v></c>`}, "|1")
	if len(notes) != 1 || !strings.Contains(notes[0], "1 formula without a stored result") {
		t.Errorf("a formula without a result: %q", notes)
	}
}

// A workbook of ours gives a new table the types of the old one, and another reader the same values.
func TestWorkbookKeepsTypes(t *testing.T) {
	cases := [][3]string{ // type, value, as excelize shows it
		{"text", "01/13/09", "01/13/09"},
		{"text", "12", "12"},
		{"text", " a<\r\x01_x0041_ ", " a<\r\x01_x0041_ "},
		{"int", "12", "12"},
		{"double", "0.30000000000000004", "0.3"},
		{"decimal", "12.50", "12.5"},
		{"boolean", "true", "TRUE"},
		{"date", "2020-02-03", "2020-02-03"},
		{"timestamp", "2020-02-03 12:00:01Z", "2020-02-03 12:00:01.000"}, // excelize rounds a date to seconds
		{"time", "12:00:00.5", "12:00:00.500"},
		{"inet", "10.0.0.1", "10.0.0.1"},
	}
	var columns []Column
	var values [][]byte
	var kinds, shown []string
	for i, c := range cases {
		typ, v := parsed(t, c[0], c[1])
		columns, values = append(columns, Column{fmt.Sprint("c", i), typ}), append(values, v)
		kinds, shown = append(kinds, c[0]), append(shown, c[2])
	}
	file := written(t, Workbook, columns, 2, func(int) [][]byte { return values })
	if got, want := surveyed(t, file), strings.Join(kinds, "|"); got != want {
		t.Errorf("types %s, want %s", got, want)
	}
	book, err := excelize.OpenReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	if rows, err := book.GetRows("Sheet1"); err != nil || !slices.Equal(rows[1], shown) {
		t.Errorf("excelize reads %q, %v", rows, err)
	}
}

func TestWorkbookThatExpands(t *testing.T) {
	testscale.Require(t, testscale.CI)
	long := "<sst><si><t>" + strings.Repeat("x", 1<<19) + "</t></si></sst>"
	for name, c := range map[string]struct {
		book rawBook
		want string
	}{
		"a large part":     {rawBook{styles: strings.Repeat(" ", xlsx.FreeExpansion)}, "times its size"},
		"many styles":      {rawBook{styles: "<cellXfs>" + strings.Repeat("<xf/>", 1<<19)}, "memory limit"},
		"many strings":     {rawBook{strings: strings.Repeat("<si/>", 1<<19)}, "memory limit"},
		"a long tag":       {rawBook{rows: "<" + strings.Repeat("x", 2<<20)}, "over the limit"},
		"a repeated text":  {rawBook{rows: "<row>" + strings.Repeat(`<c t="s"><v>0</v></c>`, 9999), strings: long}, "memory limit"},
		"a distant column": {rawBook{rows: `<row><c r="ZZZZZZZZZZZZZZZZ1"><v>1</v></c></row>`}, "beyond column"},
		"deep nesting":     {rawBook{rows: strings.Repeat("<a>", 1<<17)}, "damaged"},
	} {
		_, _, err := readSheet(charged(t, 26<<20), c.book.zip(t, zip.Deflate))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	var many bytes.Buffer
	z := zip.NewWriter(&many)
	for range MaxZipDirectory/1000 + 1 {
		if _, err := z.CreateHeader(&zip.FileHeader{Name: strings.Repeat("x", 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if _, _, err := readSheet(t.Context(), many.Bytes()); err == nil || !strings.Contains(err.Error(), "list of files") {
		t.Errorf("many files: %v", err)
	}
}

func TestWorkbookWithAFlippedBit(t *testing.T) {
	book := rawBook{rows: `<row><c s="1"><v>61</v></c><c t="s"><v>0</v></c></row>`, strings: testStrings}
	file := book.zip(t, zip.Store)
	want, _, err := readSheet(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	for at := range file {
		file[at] ^= 1 << (at % 8)
		rows, _, err := readSheet(charged(t, 32<<20), file)
		if errors.Is(err, budget.ErrPanic) || err == nil && at >= 4 && !slices.Equal(rows, want) { // 4 bytes tell a zip
			t.Fatalf("byte %d: %q, %v", at, rows, err)
		}
		file[at] ^= 1 << (at % 8)
	}
}

// FuzzWorkbook mutates the XML, since a mutated zip fails its checksums.
func FuzzWorkbook(f *testing.F) {
	for _, c := range storedCells {
		f.Add(`<row r="2">`+c[0]+"</row>", testStyles, testStrings, `<workbookPr date1904="0"/>`)
	}
	f.Fuzz(func(t *testing.T, rows, styles, shared, properties string) {
		file := rawBook{rows, styles, shared, properties}.zip(t, zip.Store)
		fuzzBounded(t, func(ctx context.Context) error {
			_, _, err := readSheet(ctx, file)
			return err
		})
	})
}

// charged returns a context whose account has a limit. The reader of lines keeps its charge until the request ends.
func charged(t *testing.T, bytes int64) context.Context {
	return budget.With(t.Context(), (&budget.Pool{Request: bytes, Total: bytes}).Open())
}

package formats

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

var people = []Column{{"id", types.IntType}, {"name", types.VarcharType}, {"price", types.DecimalType}, {"born", types.DateType}, {"seen", types.TimestampType},
	{"active", types.BooleanType}, {"notes", types.VarcharType}}

// clean is a table as programs write it, which all that follow have to equal.
const clean = `id,name,price,born,seen,active,notes
1,José Álvarez,12.50,1980-03-04,2024-05-06 07:08:09+0000,true,first customer
2,Anna Müller,1250.75,1991-12-31,2024-05-17 17:00:00+0000,false,"likes ""tea"", not coffee"
3,Søren Kjær,0.99,2001-07-15,2024-11-30 23:59:59+0000,true,
4,O'Neil; Pat,99999.10,1975-01-20,2025-01-01 00:00:00+0000,false,"two
lines"
`

// load reads a file as a loader does, and gives its rows as text.
func load(in *Input, columns []Column, o Options, given Given) (rows []string, f *File, err error) {
	var names []string
	for _, c := range columns {
		names = append(names, c.Name)
	}
	o.Known = NewNames(names).Find
	if f, err = Open(in, o); err != nil {
		return nil, nil, err
	}
	var bind []int
	if f.Names == nil {
		f.Names = names
	}
	for _, name := range f.Names {
		c, ok := o.Known(name)
		if !ok {
			c = -1
		}
		bind = append(bind, c)
	}
	study := NewStudy(columns, given)
	sample := f.Sample()
	for rec, err := sample.Read(); err == nil; rec, err = sample.Read() {
		study.Row(rec, bind)
	}
	readings, err := study.Decide(f)
	if err != nil {
		return nil, f, err
	}
	all := f.Rows()
	for {
		rec, err := all.Read()
		if err == io.EOF {
			return rows, f, nil
		} else if err != nil {
			return nil, f, err
		}
		if rec.Aside.Kind != "" {
			continue
		}
		values := make([]string, len(columns))
		for i, c := range bind {
			if c < 0 || rec.Bad != "" {
				continue
			}
			v, err := readings[c].Parse(rec.Fields[i], rec.Quoted[i])
			if values[c] = string(columns[c].Type.AppendText(nil, v)); err != nil {
				values[c] = "error: " + err.Error()
			}
		}
		rows = append(rows, rec.Bad+strings.Join(values, "|"))
	}
}

func loadText(t *testing.T, text string, columns []Column, o Options, given Given) ([]string, *File, error) {
	t.Helper()
	in, err := OpenReader("people.csv", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return load(in, columns, o, given)
}

func encoded(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	out, err := e.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// replaced replaces pairs of texts, each of which has to be there.
func replaced(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("there is no %q", pairs[i])
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

// However people and programs save a table, its rows are the same.
func TestPeople(t *testing.T) {
	want, _, err := loadText(t, clean, people, Options{}, Given{})
	if err != nil || len(want) != 4 || want[2] != "3|Søren Kjær|0.99|2001-07-15|2024-11-30 23:59:59.000000+0000|True|null" {
		t.Fatal(want, err)
	}
	tabs := replaced(t, clean, ",", "\t", "tea\"\"\t", "tea\"\",")
	semicolons := replaced(t, clean, ",", ";", "tea\"\";", "tea\"\",", "O'Neil; Pat", `"O'Neil; Pat"`)
	german := replaced(t, semicolons, "12.50", "12,50", "1250.75", "1.250,75", "0.99", "0,99", "99999.10", "99.999,10", "1980-03-04", "04.03.1980",
		"1991-12-31", "31.12.1991", "2001-07-15", "15.07.2001", "1975-01-20", "20.01.1975", "true", "WAHR", "false", "FALSCH")
	dates := []string{"1980-03-04", "1991-12-31", "2001-07-15", "1975-01-20"}
	as := func(how ...string) string {
		text := clean
		for i, d := range dates {
			text = replaced(t, text, d, how[i])
		}
		return text
	}
	seen := func(how ...string) string {
		return replaced(t, clean, "2024-05-06 07:08:09+0000", how[0], "2024-05-17 17:00:00+0000", how[1], "2024-11-30 23:59:59+0000", how[2], "2025-01-01 00:00:00+0000", how[3])
	}
	for name, text := range map[string]string{
		"byte order mark":      "\xEF\xBB\xBF" + clean,
		"CRLF":                 replaced(t, clean, "\n", "\r\n", "two\r\n", "two\n"),
		"old Mac":              replaced(t, clean, "\n", "\r", "two\r", "two\n"),
		"no end of the line":   strings.TrimSuffix(clean, "\n"),
		"UTF-16":               encoded(t, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), tabs),
		"tabs":                 tabs,
		"semicolons":           semicolons,
		"pipes":                replaced(t, clean, ",", "|", "tea\"\"|", "tea\"\","),
		"sep=":                 "sep=;\n" + semicolons,
		"German":               german,
		"trailing delimiters":  replaced(t, clean, ",notes\n", ",notes,\n", "customer\n", "customer,\n", "coffee\"\n", "coffee\",\n", "true,\n", "true,,\n", "lines\"\n", "lines\",\n"),
		"spaces after commas":  replaced(t, clean, ",", ", ", "tea\"\", ", "tea\"\","),
		"backslashes":          replaced(t, clean, `""tea""`, `\"tea\"`),
		"cqlsh":                replaced(t, clean, `""tea""`, `\"tea\"`, "\"two\nlines\"", `two\\nlines`, "true", "True", "false", "False", "+0000", ".000+0000"),
		"title and comments":   "Customers,,,,,,\n# exported 2025-01-02\n\n" + clean,
		"groups of columns":    "who,,,when,,,\n" + clean,
		"units":                replaced(t, clean, "notes\n", "notes\n,,EUR,,,,\n"),
		"dashes":               replaced(t, clean, "notes\n", "notes\n--,--,--,--,--,--,--\n"),
		"blank rows and total": replaced(t, clean, "4,O", "\n,,,,,,\n4,O") + ",,,,,,\nTotal,,101263.34,,,,\n",
		"header as typed":      replaced(t, clean, "id,name,price,born", "ID, Námé,Price (EUR),BORN "),
		"null of databases":    replaced(t, clean, "true,\n", "true,\\N\n"),
		"old Mac, last LF":     strings.TrimSuffix(replaced(t, clean, "\n", "\r", "two\r", "two\n"), "\r") + "\n",
		"yes and no":           replaced(t, clean, "true", "Yes", "false", "No"),
		"currency":             replaced(t, clean, "12.50", "$12.50", "1250.75", "\"$1,250.75\""),
		"12.0 for 12":          replaced(t, clean, "\n1,", "\n1.0,", "\n2,", "\n2e0,"),
		"day first":            as("04/03/1980", "31/12/1991", "15/07/2001", "20/01/1975"),
		"month first":          as("3/4/1980", "12/31/1991", "7/15/2001", "1/20/1975"),
		"dots":                 as("4.3.1980", "31.12.1991", "15.7.2001", "20.1.1975"),
		"names of months":      as("4 Mar 1980", "31 December 1991", "Jul 15 2001", "20-JAN-1975"),
		"digits":               as("19800304", "19911231", "20010715", "19750120"),
		"days of spreadsheets": as("29284", "33603", "37087", "27414"),
		"slashes after years":  as("1980/03/04", "1991/12/31", "2001/7/15", "1975/1/20"),
		"midnights":            as("1980-03-04 00:00:00", "1991-12-31T00:00:00Z", "2001-07-15 0:00", "1975-01-20"),
		"Unix seconds":         seen("1714979289", "1715965200", "1733011199", "1735689600"),
		"Unix microseconds":    seen("1714979289000000", "1715965200000000", "1733011199000000", "1735689600000000"),
		"AM and PM":            seen("05/06/2024 7:08:09 AM", "05/17/2024 5:00:00 PM", "11/30/2024 11:59:59 p.m.", "01/01/2025 12:00:00 AM"),
		"zones":                seen("2024-05-06T09:08:09+02:00", "Fri 17 May 2024 17:00 GMT", "20241130235959", "2025-01-01"),
		"serial times":         seen("45418.297326389", "45429.708333333", "45626.999988426", "45658"),
	} {
		t.Run(name, func(t *testing.T) {
			if name == "zones" { // a number among dates needs no other
				text = replaced(t, text, "20241130235959", "2024-11-30 23:59:59Z")
			}
			got, _, err := loadText(t, text, people, Options{}, Given{})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%v\n%s\nwant\n%s", err, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

// What has two readings is an error that shows rows and names the option which decides; with the option it is read.
func TestDoubts(t *testing.T) {
	one := func(kind *types.Type) []Column { return []Column{{"k", types.IntType}, {"v", kind}} }
	comma := Given{Decimal: ','}
	for _, c := range []struct {
		name, text string
		kind       *types.Type
		says       []string
		given      Given
		want       string
	}{
		{"days below 13", "k,v\n1,03/01/2001\n2,04/02/2001\n", types.DateType, []string{"v:", "03/01/2001 (line 2)", "04/02/2001 (line 3)", "--dates dmy"},
			Given{Dates: map[string]string{"": "dmy"}}, "1|2001-01-03"},
		{"both orders", "k,v\n1,13/01/2001\n2,01/13/2001\n", types.TimestampType, []string{"line 2", "line 3", "--dates mdy"},
			Given{Dates: map[string]string{"v": "dmy"}}, "1|2001-01-13 00:00:00.000000+0000"},
		{"a comma between three digits", "k;v\n1;1,250\n", types.DoubleType, []string{"1250", "1.250", "--decimal"}, comma, "1|1.25"},
		{"a point between three digits", "k;v\n1;1.250\n", types.DoubleType, []string{"1250", "--decimal"}, comma, "1|1250"},
		{"numbers of no date", "k,v\n1,5\n2,77\n", types.TimestampType, []string{"5 (line 2)", "--dates", "seconds"}, Given{Dates: map[string]string{"v": "seconds"}},
			"1|1970-01-01 00:00:05.000000+0000"},
		{"years", "k,v\n1,2013\n2,2014\n", types.DateType, []string{"2013 (line 2)", "--dates"}, Given{Dates: map[string]string{"": "serial"}}, "1|1905-07-05"},
		{"a backslash between tabs", "k\tv\n1\ta\\new\\table\n2\t\\N\n", types.VarcharType, []string{"--escape backslash"}, Given{}, ""},
		{"both separators", "k;v\n1;0,5\n2;2.5\n", types.DoubleType, []string{"line 2", "line 3", "--decimal"}, comma, "1|0.5"},
		{"either century", "k,v\n1,14/02/31\n2,31/01/28\n3,13/05/32\n", types.DateType, []string{"14/02/31 (line 2)", "--dates dmy-2000"},
			Given{Dates: map[string]string{"": "dmy-2000"}}, "1|2031-02-14"},
		{"single quotes", "k,v\n1,'a'\n2,'b'\n", types.VarcharType, []string{`--quote "'"`}, Given{}, ""},
		{"spaces between fields", "k v\n1 a\n2 b\n", types.VarcharType, []string{`--delimiter " "`}, Given{}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			rows, _, err := loadText(t, c.text, one(c.kind), Options{}, Given{})
			if !errors.Is(err, ErrDoubt) {
				t.Fatalf("%v and %v, want a doubt", rows, err)
			}
			for _, s := range c.says {
				if !strings.Contains(err.Error(), s) {
					t.Errorf("%v; want it to say %q", err, s)
				}
			}
			if c.want == "" {
				return
			}
			rows, _, err = loadText(t, c.text, one(c.kind), Options{}, c.given)
			if err != nil || rows[0] != c.want {
				t.Errorf("with the option: %q, %v; want %q first", rows, err, c.want)
			}
		})
	}
}

// Between tabs escapes are read as mysql writes them once that is said, and not asked about where they can't be.
func TestTabs(t *testing.T) {
	const text = "id\tname\tnotes\n1\ta\\nb\t\\N\n2\tC:\\\\dir\tx\n"
	rows, _, err := loadText(t, text, people, Options{Escape: EscapeBackslash}, Given{})
	if want := []string{"1|a\nb|||||null", "2|C:\\dir|||||x"}; err != nil || !slices.Equal(rows, want) {
		t.Errorf("%q, %v; want %q", rows, err, want)
	}
	rows, _, err = loadText(t, text+"3\tC:\\Users\tx\n", people, Options{}, Given{})
	if want := `3|C:\Users|||||x`; err != nil || rows[2] != want {
		t.Errorf("%q, %v; want %q", rows, err, want)
	}
}

// A large file is read as a whole where its later rows tell what the first ones mean.
func TestAgain(t *testing.T) {
	testscale.Require(t, testscale.CI)
	text := []byte("id,born\n")
	for i := range 200_000 {
		text = fmt.Appendf(text, "%d,%02d/01/2001\n", i, 1+i%12)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(append(text, "7,31/01/2001\n"...)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "x.csv.gz")
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	in, err := OpenFile(path)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	f, err := Open(in, Options{Known: NewNames([]string{"id", "born"}).Find})
	if err != nil || f.Whole() {
		t.Fatal(err)
	}
	study := NewStudy([]Column{people[0], people[3]}, Given{})
	rows, done, err := f.Again()
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	for rec, err := rows.Read(); err == nil; rec, err = rows.Read() {
		study.Row(rec, []int{0, 1})
	}
	readings, err := study.Decide(f)
	if err != nil || !study.Open() || readings[1].Order != DMY {
		t.Errorf("%+v, %v", readings, err)
	}
}

func TestObjects(t *testing.T) {
	want := []string{`{"id":1,"a":[{"b":"]"}]}`, `{"id":2}`}
	for name, text := range map[string]string{
		"lines":            "{\"id\":1,\"a\":[{\"b\":\"]\"}]}\n\n{\"id\":2}\n",
		"an array":         "[{\"id\":1,\"a\":[{\"b\":\"]\"}]},\n {\"id\":2}]\n",
		"one after other":  "{\n\"id\":1,\n\"a\":[{\"b\":\"]\"}]\n}\n{\n\"id\":2\n}\n",
		"within an object": "{\n\"n\": 2, \"names\": [\"x\"], \"rows\": [\n{\"id\":1,\"a\":[{\"b\":\"]\"}]}, {\"id\":2}\n], \"next\": null}\n",
	} {
		in, err := OpenReader(name, strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		f, err := Open(in, Options{})
		if err != nil || f.Format != NDJSON {
			t.Fatal(name, err, f)
		}
		objects, err := f.Objects()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for {
			raw, _, bad, err := objects.Next()
			if err == io.EOF {
				break
			} else if err != nil || bad != "" {
				t.Fatal(name, err, bad)
			}
			got = append(got, OneLine(raw))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q", name, got)
		}
	}
	in, _ := OpenReader("x", strings.NewReader(`{"a": [{"id":1}], "b": [{"id":2}]}`))
	f, err := Open(in, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Objects(); !errors.Is(err, ErrDoubt) || !strings.Contains(err.Error(), "a and b") {
		t.Errorf("two lists: %v", err)
	}
}

// What WriteNullable writes comes back, whatever the texts look like: as null, a header, totals, an escape.
func TestBack(t *testing.T) {
	columns := []Column{{"k", types.IntType}, {"Total", types.VarcharType}, {"c", types.VarcharType}}
	text := rapid.OneOf(rapid.SampledFrom([]string{"", " ", "NA", "NULL", `\N`, "Total", "k", "c", "-", "---", "sep=;", "#", `C:\\new`, `a\"`, `\`, "True", "a, b, c, d", "x\r\ny", "\n", "\t",
		"1,5", "é", "\"", "2024-01-01 00:00:00.000+0000"}), rapid.StringOfN(rapid.SampledFrom([]rune("a\\\"n, ;\n\r'é")), 0, 5, -1))
	rapid.Check(t, func(t *rapid.T) {
		delimiter := rapid.SampledFrom([]byte{',', ';', '\t', '|'}).Draw(t, "delimiter")
		header := rapid.Bool().Draw(t, "header")
		var out bytes.Buffer
		w := NewCSVWriter(&out, delimiter)
		w.Names = NewNames([]string{"k", "Total", "c"})
		if header {
			w.Names = nil
			if err := w.Write("k", "Total", "c"); err != nil {
				t.Fatal(err)
			}
		}
		var want []string
		for i := range rapid.IntRange(1, 5).Draw(t, "rows") {
			row := [][]byte{[]byte(strconv.Itoa(i)), nil, nil}
			shown := row[0]
			for c := 1; c < 3; c++ {
				shown = append(shown, '|')
				if rapid.IntRange(0, 3).Draw(t, "null") == 0 {
					shown = append(shown, "null"...)
					continue
				}
				row[c] = []byte(text.Draw(t, "text"))
				shown = append(shown, row[c]...)
			}
			row[0] = row[0][:len(strconv.Itoa(i))]
			if err := w.WriteNullable(row, ""); err != nil {
				t.Fatal(err)
			}
			want = append(want, string(shown))
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		in, err := OpenReader("x.csv", bytes.NewReader(out.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		o := Options{Header: HeaderGuess, Delimiter: delimiter}
		got, _, err := load(in, columns, o, Given{})
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("%q came back as %q from %q: %v", want, got, out.String(), err)
		}
	})
}

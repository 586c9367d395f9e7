package formats

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

func openWith(t *testing.T, open func(string, io.Reader) (*Input, error), text string, o Options) *File {
	t.Helper()
	in, err := open("rows", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.Close)
	f, err := Open(in, o)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestRowsInAMemberAtAnySize(t *testing.T) {
	row := `{"id": 1, "text": "]}\"` + strings.Repeat("x", SampleBytes/4) + `"}`
	rows := strings.Repeat(row+",", 4) + row
	page := `{"count": 5, "results": [` + rows + `]}`
	for name, c := range map[string]struct{ text, file, pipe string }{
		"one line":     {page, "5 EOF", "5 EOF"},
		"many lines":   {strings.ReplaceAll(page, "},", "},\n"), "5 EOF", "5 EOF"},
		"commas first": {"{\"r\": [\n{\"id\": 1}\n,{\"id\": 2}\n]}", "2 EOF", "2 EOF"},
		"late member":  {`{"meta": {"m": [` + rows + `]}, "r": [{"id": 1}, {"id": 2}]}`, "2 EOF", ""},
		"nested list":  {`{"r": [` + rows + `], "links": {"all": [{"a": 1}]}}`, "5 EOF", "5 EOF"},
		"second list":  {`{"r": [` + rows + "], \"s\": [\n{\"a\": 1}]}", "several lists", "another list"},
		"long lines":   {page + "\n" + page, "2 EOF", "more JSON follows"},
		"truncated":    {`{"r": [` + rows, "rows may be missing", "rows may be missing"},
	} {
		check := func(f *File, want string) {
			objects, err := f.Objects()
			count := -1
			for ; err == nil; count++ {
				_, _, _, err = objects.Next()
			}
			if got := fmt.Sprint(count, err); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", name, got, want)
			}
		}
		if check(openWith(t, Keep, c.text, Options{}), c.file); c.pipe != "" {
			check(openWith(t, OpenReader, c.text, Options{}), c.pipe)
		}
	}
}

func TestFootnotes(t *testing.T) {
	const (
		byName, byNumber = "k,a,b\nOslo,1,2\nRome,3,4\n", "k,a,b\n1,x,2\n2,y,4\n"
		skipped, read    = "", "may be a footnote"
	)
	existing := Options{Known: NewNames([]string{"k", "a", "b"}).Find}
	for _, c := range []struct {
		text string
		o    Options
		rows int
		note string
	}{
		{byName + ",,\nSource: census,,\nProvisional,,\n", existing, 2, skipped},
		{byName + "\nRio de Janeiro,,\n", existing, 3, read},
		{"k,a,b\n1984,1,2\nDune,3,4\nThe Name of the Rose,,\n", Options{}, 3, read},
		{byNumber + "\nFigures are rounded, and may change,\n", existing, 2, skipped},
		{byName + "Total,4,\nSource: census,,\n", Options{}, 2, skipped},
		{byName + "\nSource:,census,\n", Options{}, 2, skipped},
		{byNumber + "* estimated,,\n", Options{}, 2, skipped},
		{byNumber + "(2 rows)\n", Options{}, 2, skipped},
		{byName + "Source: census,,\n", existing, 3, read},
		{byName + "Rio de Janeiro,,\n", Options{}, 3, read},
		{byName + "\n" + strings.Repeat("* a note,,\n", maxFootnotes+1), Options{}, maxFootnotes + 3, read},
		{byName + "\n*NSYNC,,\n", existing, 3, read},
		{byName + "Note: call Bo,,\n", Options{}, 3, read},
		{byNumber + "The Name of the Rose,,\n", Options{}, 3, read},
		{byName + "New York,,\n", Options{}, 3, ""},
		{byName + "\nRio de Janeiro,,\nBern,5,6\n", Options{}, 4, ""},
		{byName + "\nSource: census,,\n", Options{LastLine: ToTheEnd}, 3, ""},
	} {
		rows, count := openWith(t, OpenReader, c.text, c.o).Rows(), 0
		for rec, err := rows.Read(); err == nil; rec, err = rows.Read() {
			if !rec.Total && !rec.Footnote {
				count++
			}
		}
		if note := rows.Note(); count != c.rows || !strings.Contains(note, c.note) || c.note == "" && note != "" {
			t.Errorf("%.80q: %d rows and %q, want %d and %q", c.text, count, note, c.rows, c.note)
		}
	}
}

func TestTwoDigitYears(t *testing.T) {
	all, named := map[string]string{"": "dmy"}, map[string]string{"day": "dmy"}
	for _, c := range []struct {
		text  string
		dates map[string]string
		want  string
	}{
		{"1/31/24", nil, "date"}, {"1/31/24 9:30 PM", nil, "timestamp"}, {"1/2/3", all, "text"},
		{"1/3/24", nil, "text"}, {"1/3/24", all, "date"},
		{"10.11.12", nil, "text"}, {"10.11.12", all, "date"}, {"1.2.10", all, "text"}, {"1.2.10", named, "date"},
	} {
		g := guesses([]string{"day"}, nil, Given{Dates: c.dates})[0]
		if g.Value(c.text, false); g.Type(0).String() != c.want {
			t.Errorf("%s with %v is %s, want %s", c.text, c.dates, g.Type(0), c.want)
		}
	}
}

// The values that are accepted are tested in node/integration.
func TestPostgresTextIsNotGuessed(t *testing.T) {
	ints := types.NewList(types.IntType, true)
	for text, of := range map[string]*types.Type{
		"{1,NULL}": ints, `{1,""}`: ints, "{{1},{2}}": ints, "{1,2": ints, `\x1`: types.BlobType,
		"5": types.DurationType, "1:30": types.DurationType, "1 mon -1 days": types.DurationType,
		"2562048:00:00": types.DurationType, "now": types.TimestampType, "today": types.DateType,
	} {
		if v, err := (&Reading{Type: of}).Parse(text, true); err == nil {
			t.Errorf("%s is read as %s", text, of.AppendText(nil, v))
		}
	}
	r, text := Reading{Type: types.NewList(types.TimestampType, true)}, `{"2024-01-02 03:04:05.123456+00"}`
	if v, err := r.Parse(text, true); err != nil || !r.Rounded(text, v) {
		t.Errorf("%s is not reported as rounded: %v", text, err)
	}
}

func TestJSONInAFieldLosesItsQuotes(t *testing.T) {
	for _, c := range [][3]string{
		{"list<text>", `["a", "b, c"]`, `['a', 'b, c']`}, {"map<text, int>", `{"a": 1}`, `{'a': 1}`},
		{"set<text>", `{"a b",c}`, `{'a b', 'c'}`}, {"list<text>", `['"a", b']`, `['"a", b']`},
	} {
		of, err := types.Parse(c[0], noUserTypes)
		if err != nil {
			t.Fatal(err)
		}
		if v, err := (&Reading{Type: of}).Parse(c[1], true); err != nil || string(of.AppendText(nil, v)) != c[2] {
			t.Errorf("%s is read as %s (%v)", c[1], of.AppendText(nil, v), err)
		}
	}
}

package formats

import (
	"errors"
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

func TestAsides(t *testing.T) {
	const byName, byNumber = "k,a,b\nOslo,1,2\nRome,3,4\n", "k,a,b\n1,x,2\n2,y,4\n"
	for text, want := range map[string]string{
		byName + ",,\nSource: census,,\nProvisional,,\n":      "..ff",
		byName + "\nRio de Janeiro,,\n":                       "..f",
		byNumber + "\nFigures are rounded, and may change,\n": "..f",
		byName + "Total,4,\nSource: census,,\n":               "..rf",
		byName + "Total,4,6\n":                                "..r",
		byName + "Total,France,oil\n":                         "...",
		byName + "Total,4,6\nBern,1,1\nTotal,1,1\n":           ".....",
		byName + "\nSource:,census,\n":                        "..f",
		byNumber + "* estimated,,\n":                          "..f",
		byNumber + "(2 rows)\n":                               "..f",
		byName + "Rio de Janeiro,,\n":                         "...",
		byName + "\n*NSYNC,,\n":                               "...",
		byName + "\nRio de Janeiro,,\nBern,5,6\n":             "....",
		"k,a,b\n,kg,m/s\nOslo,1,2\n":                          "u.",
		"k,a,b\nRome,kg,m/s\nOslo,1,2\n":                      "..",
		byName + strings.Repeat("* a note,,\n", maxHeld+1):    strings.Repeat(".", maxHeld+3),
	} {
		rows, got := openWith(t, OpenReader, text, Options{}).Rows(), ""
		for rec, err := rows.Read(); err == nil; rec, err = rows.Read() {
			got += (rec.Aside.Kind + ".")[:1]
		}
		if got != want {
			t.Errorf("%.80q: got %s, want %s", text, got, want)
		}
	}
}

func TestTwoDigitYears(t *testing.T) {
	all, named := map[string]string{"": "mdy"}, map[string]string{"day": "dmy-1950"}
	for _, c := range []struct {
		text  string
		dates map[string]string
		want  string
	}{
		{"1/31/24", nil, "text"}, {"20-JAN-75", nil, "text"}, {"1/31/24 9:30 PM", all, "timestamp"}, {"1/3/24", all, "date"},
		{"10.11.12", nil, "text"}, {"10.11.12", all, "date"}, {"1.2.10", all, "text"}, {"1.2.10", named, "date"},
	} {
		g := guesses([]string{"day"}, nil, Given{Dates: c.dates})[0]
		if g.Value(c.text, false); g.Type(0).String() != c.want {
			t.Errorf("%s with %v is %s, want %s", c.text, c.dates, g.Type(0), c.want)
		}
	}
}

func TestTheCenturyIsNeverGuessed(t *testing.T) {
	for _, born := range []string{"31.12.25", "12/31/25", "31-DEC-25"} {
		file, order := "id,born\n1,"+born+"\n", map[bool]string{true: "mdy", false: "dmy"}[born[0] == '1']
		for _, dates := range []map[string]string{nil, {"": order}} {
			if rows, _, err := loadText(t, file, people, Options{}, Given{Dates: dates}); !errors.Is(err, ErrDoubt) {
				t.Errorf("%s with %v: got %q, %v", born, dates, rows, err)
			}
		}
		rows, _, err := loadText(t, file, people, Options{}, Given{Dates: map[string]string{"": order + "-1900"}})
		if err != nil || !strings.Contains(rows[0], "1925-12-31") {
			t.Errorf("%s: got %q, %v", born, rows, err)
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

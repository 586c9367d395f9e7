package formats

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
)

func conventionsOf(t *testing.T, text string, o Options, given Given) (c Conventions) {
	t.Helper()
	_, f, err := loadText(t, text, people, o, given)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := json.Marshal(f.Conventions())
	if err = errors.Join(err, json.Unmarshal(stored, &c)); err != nil {
		t.Fatal(err)
	}
	return c
}

// A row that would be read otherwise, or be a question, by itself gets the values that it has in its file.
func TestRejectsAreReadAsInTheirFile(t *testing.T) {
	none := "none"
	for _, c := range []struct {
		above, header, other, row string
		o                         Options
		given                     Given
	}{
		{header: "id\tprice\n", other: strings.Repeat("1\t1.234,50\n", 3), row: "2\t1.250\n"},
		{header: "id,born\n", other: "1,12/31/1990\n", row: "2,01/02/1990\n"},
		{header: "id,born\n", row: "2,01/02/45\n", given: Given{Dates: map[string]string{"": "dmy-2000"}}},
		{header: "id,name\n", other: `1,"a\"b"` + "\n", row: `2,"c\",\"d"` + "\n"},
		{header: "id,name\n", row: "2,none\n", given: Given{Null: &none}},
		{header: `"id","name"` + "\n", other: `1,"a"` + "\n", row: "2,NA\n"},
		{header: `"id","name"` + "\n", other: "1,a\n", row: `"2",""` + "\n"},
		{above: "Caf\xE9\n", header: "id;name\n", row: "2;a,b\n", o: Options{Encoding: "windows-1252", HeaderLine: 2, LastLine: 3}},
		{row: "2,a\n", o: Options{Columns: []string{"id", "name"}}},
	} {
		file := c.above + c.header + c.other + c.row
		want, _, _ := loadText(t, file, people, c.o, c.given)
		recorded := conventionsOf(t, file, c.o, c.given)
		for _, o := range []Options{{}, c.o} {
			o.Rejects = &recorded
			got, f, err := loadText(t, c.header+c.row, people, o, Given{})
			if err != nil || !slices.Equal(got, want[len(want)-1:]) || f.skipped > 0 {
				t.Errorf("%q: got %q, %v; want the last of %q", file, got, err, want)
			}
		}
	}
}

func TestFilesOfOneLoadDoNotContradictAnAssumption(t *testing.T) {
	const points, commas, assumed = "id\tprice\n1\t2.5\n", "id\tprice\n1\t2,5\n", "id\tprice\n1\t1.250\n"
	for _, c := range []struct {
		files []string
		doubt bool
	}{
		{[]string{points, commas}, false}, {[]string{points, assumed}, false},
		{[]string{commas, points, assumed}, true}, {[]string{assumed, commas}, true},
		{[]string{"id,born\n1,1.2.2024\n", "id,born\n1,1/13/2024\n"}, true},
	} {
		var all Conventions
		var err error
		for _, file := range c.files {
			err = errors.Join(err, all.Join(conventionsOf(t, file, Options{}, Given{})))
		}
		if errors.Is(err, ErrDoubt) != c.doubt {
			t.Errorf("%q: %v", c.files, err)
		}
	}
}

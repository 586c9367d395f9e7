package formats

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/xuri/excelize/v2"
)

// workbook makes an .xlsx, by sheets.
func workbook(t *testing.T, sheets map[string][][]any) io.Reader {
	t.Helper()
	f := excelize.NewFile()
	// Workbooks show numbers rounded and dates without their time: what is stored counts.
	for name, rows := range sheets {
		if _, err := f.NewSheet(name); err != nil {
			t.Fatal(err)
		}
		for i, row := range rows {
			for j, v := range row {
				cell, _ := excelize.CoordinatesToCellName(j+1, i+1)
				if err := f.SetCellValue(name, cell, v); err != nil {
					t.Fatal(err)
				}
				style := excelize.Style{NumFmt: 1} // 0
				if _, ok := v.(time.Time); ok {
					style.NumFmt = 14 // mm-dd-yy
				}
				id, err := f.NewStyle(&style)
				if err != nil {
					t.Fatal(err)
				}
				if err := f.SetCellStyle(name, cell, cell, id); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if err := f.DeleteSheet("Sheet1"); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := f.Write(&b); err != nil {
		t.Fatal(err)
	}
	return &b
}

func TestWorkbook(t *testing.T) {
	date := func(s string) time.Time {
		v, err := time.Parse("2006-01-02 15:04:05", s)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	table := [][]any{{"Customers"}, nil, {"ID", "Name", "Price", "Born", "Seen", "Active", "Notes"},
		{1, "José Álvarez", 12.55, date("1980-03-04 00:00:00"), date("2024-05-06 07:08:09"), true, "two\nlines"}, nil,
		{2, "Anna, \"Müller\"", 1250.75, date("1991-12-31 00:00:00"), date("2024-05-17 17:00:00"), false}, {"Total", nil, 1263.3}}
	want := []string{"1|José Álvarez|12.55|1980-03-04|2024-05-06 07:08:09.000000+0000|True|two\nlines",
		"2|Anna, \"Müller\"|1250.75|1991-12-31|2024-05-17 17:00:00.000000+0000|False|null"}
	read := func(sheets map[string][][]any, o Options) ([]string, error) {
		in, err := OpenReader("x.xlsx", workbook(t, sheets))
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		rows, _, err := load(in, people, o, Given{})
		return rows, err
	}
	notes := [][]any{{"The id is a number."}}
	if rows, err := read(map[string][][]any{"People": table, "Read me": notes}, Options{}); err != nil || !slices.Equal(rows, want) {
		t.Errorf("%q, %v; want %q", rows, err, want)
	}
	for _, other := range [][][]any{table, {{"ID", "Name"}, {3, "Cy"}}, {{3, "Cy"}}, {{"Name"}, {"Cy"}}} {
		_, err := read(map[string][][]any{"A": table, "B": other}, Options{})
		if !errors.Is(err, ErrDoubt) || !strings.Contains(err.Error(), "--sheet") {
			t.Errorf("a second sheet with %v: %v", other, err)
		}
	}
	if rows, err := read(map[string][][]any{"A": table, "B": table[:4]}, Options{Sheet: "B"}); err != nil || len(rows) != 1 {
		t.Errorf("the second: %q, %v", rows, err)
	}
	if _, err := read(map[string][][]any{"A": table}, Options{Sheet: "C"}); !errors.Is(err, ErrOption) {
		t.Errorf("no such sheet: %v", err)
	}
}

func TestCellOfSpacesIsNoHeader(t *testing.T) {
	in, err := OpenReader("x.xlsx", workbook(t, map[string][][]any{"A": {{"Report"}, {"  "}, {"a", "b"}, {1, 2}, {3, 4}}}))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	f, err := Open(in, Options{})
	if err != nil || !slices.Equal(f.Names, []string{"a", "b"}) {
		t.Fatalf("got %+v, %v", f, err)
	}
}

func TestParquet(t *testing.T) {
	type inner struct {
		X int32    `parquet:"x"`
		Y *float64 `parquet:"y,optional"`
	}
	type row struct {
		ID    int64          `parquet:"id"`
		Name  *string        `parquet:"name,optional"`
		Price int64          `parquet:"price,decimal(2:18)"`
		Born  int32          `parquet:"born,date"`
		Seen  time.Time      `parquet:"seen,timestamp(microsecond)"`
		Tags  []string       `parquet:"tags,list"`
		Plain []int32        `parquet:"plain"`
		Pos   *inner         `parquet:"pos,optional"`
		Many  []inner        `parquet:"many,list"`
		Attrs map[string]int `parquet:"attrs"`
		Raw   []byte         `parquet:"raw"`
	}
	name, half := "Zoë", 0.5
	rows := []row{
		{ID: 9007199254740993, Name: &name, Price: 1250, Born: 3715, Seen: time.Date(2024, 5, 6, 7, 8, 9, 123456000, time.UTC), Tags: []string{"a", "b"}, Plain: []int32{1, 2},
			Pos: &inner{1, &half}, Many: []inner{{1, nil}, {2, &half}}, Attrs: map[string]int{"k": 7}, Raw: []byte{0, 255}},
		{ID: -1, Price: -1, Born: -1, Seen: time.Unix(0, 0).UTC()},
	}
	var b bytes.Buffer
	w := parquet.NewGenericWriter[row](&b)
	if _, err := w.Write(rows); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	kinds, got, err := readParquet(t.Context(), b.Bytes())
	want := []string{`9007199254740993|"Zoë"|12.50|"1980-03-04"|"2024-05-06T07:08:09.123456Z"|["a","b"]|[1,2]|` +
		`{"x":1,"y":0.5}|[{"x":1,"y":null},{"x":2,"y":0.5}]|{"k":7}|"0x00ff"`,
		`-1|null|-0.01|"1969-12-31"|"1970-01-01T00:00:00Z"|[]|[]|null|[]|{}|"0x"`}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
	wantKinds := "bigint|text|decimal|date|timestamp|list<text>|list<int>|{x int,y double}|list<{x int,y double}>|" +
		"map<text,bigint>|blob"
	if kinds != wantKinds {
		t.Errorf("types %s, want %s", kinds, wantKinds)
	}
}

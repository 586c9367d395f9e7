package formats

import (
	"fmt"
	"strings"
	"testing"
)

func survey(t *testing.T, text string, given Given) (*Survey, error) {
	t.Helper()
	in, err := OpenReader("x", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	f, err := Open(in, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return f.Survey(given)
}

// A column's type gives all its values back.
func TestGuess(t *testing.T) {
	for _, c := range []struct{ values, want string }{
		{"1 2 -3", "int"},
		{"1 3000000000", "bigint"},
		{"1 99999999999999999999", "varint"},
		{"0.5 12.25", "double"},
		{"12.50 7.00 3", "decimal"},
		{"0.1234567890123456", "decimal"},
		{"1.250,75 12", "double"},
		{"$12 $13", "int"},
		{"0123 4567", "text"}, // of postcodes
		{"+4912 +4913", "text"},
		{"12E4 3", "text"},
		{"1 x", "text"},
		{"yes no", "boolean"},
		{"1 0", "int"},
		{"2024-01-31 2024-02-01", "date"},
		{"31/01/2024 01/02/2024", "date"},
		{"2024-01-31 2024-02-01T10:00:00Z", "timestamp"},
		{"1.2.3 1.2.4", "text"}, // of versions
		{"10:30:00 23:59:59", "time"},
		{"10.0.0.1 ::1", "inet"},
		{"a9e6c1a0-4f0c-4b52-9c0b-0a8b7f8f7d7e", "uuid"},
		{"NA 5 n/a", "int"},
		{"5 -", "text"},
		{"2147483647 -2147483648", "int"},
		{"2147483648", "bigint"},
		{"9223372036854775807 -9223372036854775808", "bigint"},
		{"9223372036854775808", "varint"},
		{"2.5 0,5", "text"},
		{"NA -", "text"},
		{"ABC1 ABC2", "text"},
		{"A1 B2", "text"},
		{"12A 13A", "text"},
		{"5kg 6kg", "text"},
		{"5kg 5lb", "text"},
		{"USD5 USD6", "text"},
		{"$5 €5", "text"},
		{"$007 $1", "text"},
		{"-007 1", "text"},
		{"(1) (2)", "text"},
		{"5- 4", "text"},
		{"(12) 1,250.50", "decimal"},
		{"1E-5 2E-7", "text"},
		{"1e-05 0.25 1.5E3", "double"},
		{"1.5e999", "decimal"},
		{"1.234567890123456789e+00", "decimal"},
		{"NaN 1.5 -inf", "double"},
		{"NaN 9007199254740993", "text"},
		{"nan Inf", "text"},
		{"192.168.100.200 172.116.254.101", "inet"},
		{"F F", "text"},
		{"N T", "text"},
		{"yes on no", "text"},
		{"Y n", "text"},
		{"NO SI", "text"},
		{"TRUE true", "boolean"},
		{"1-MARKET-2020", "text"},
		{"Monitor,1/13/2020", "text"},
		{"SET-10-22", "text"},
		{"1-Sept-2020 3-März-2021", "date"},
		{"45-67-2020", "text"},
	} {
		s, err := survey(t, "v;w\n"+strings.Join(strings.Fields(c.values), ";x\n")+";x\n", Given{})
		if err != nil || s.Columns[0].Type(0).String() != c.want {
			t.Errorf("%s: %s, want %s: %v", c.values, s.Columns[0].Type(0), c.want, err)
		}
	}
	s, err := survey(t, `{"a": "1", "b": [1, 2], "c": 1e300, "d": [[1]], "e": "2024-01-31", "f": null}`+"\n"+`{"g": 1, "a": "x"}`+"\n", Given{})
	var got []string
	for _, g := range s.Columns {
		got = append(got, g.Name+" "+g.Type(0).String())
	}
	if want := "a text, b list<int>, c double, d text, e date, f text, g int"; err != nil || strings.Join(got, ", ") != want {
		t.Errorf("%s, want %s: %v", got, want, err)
	}
}

func TestKeys(t *testing.T) {
	text := "id,day,,day,price\n,,,,EUR\n1,1,x,2,1.5\n2,1,x,3,2.5\n3,2,,3,3.5\n"
	s, err := survey(t, text, Given{})
	if err != nil || s.Rows != 3 {
		t.Fatal(s, err)
	}
	var got []string
	for _, g := range s.Columns {
		got = append(got, fmt.Sprint(g.Name, " ", g.IsKey()))
	}
	if want := "id true, day false, column_3 false, day_2 false, price false"; strings.Join(got, ", ") != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// Sets of values stop growing where their room ends, and give it back.
func TestHashes(t *testing.T) {
	room := 4096
	a, b := hashes{room: &room}, hashes{room: &room}
	for v := uint64(1); v <= 1000; v++ {
		if !a.add(v) || a.add(v) {
			t.Fatalf("%d is new once", v)
		}
	}
	for v := uint64(1); !b.full && v < 1<<20; v++ {
		b.add(v)
	}
	if !b.full || b.n < 1000 || a.full || room < 0 {
		t.Errorf("the second set has %d values, %d places are left", b.n, room)
	}
	if b.free(); room < 2048 {
		t.Errorf("%d places are free", room)
	}
}

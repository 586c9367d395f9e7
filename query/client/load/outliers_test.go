package load

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// loaded is what a file gives for a table (k int, a, b), without a node.
type loaded struct {
	types    []*types.Type
	rows     map[string][]string // by k
	rejected []int64             // lines
	notes    string
	err      error
}

// loadText reads a file or a pipe. Without types, it infers them as --create does.
func loadText(t *testing.T, o *Options, text string, pipe bool, of ...*types.Type) (l loaded) {
	o.Input, o.Create = shortReads{strings.NewReader(text)}, !pipe
	o.Spool = func() (formats.SpoolFile, error) { return &memorySpool{}, nil }
	in, err := o.open()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	columns := []column{{name: "k", kind: "partition_key"}, {name: "a", kind: "regular", position: -1}, {name: "b", kind: "regular", position: -1}}
	file, err := formats.Open(in, o.file(t.Context(), columns))
	if err != nil {
		return loaded{err: err}
	}
	l = loaded{types: append([]*types.Type{types.IntType}, of...), rows: map[string][]string{}}
	if of == nil {
		survey, err := file.Survey(o.given())
		if err != nil {
			return loaded{err: err}
		}
		l.types = append(l.types, survey.Columns[1].Type(0), survey.Columns[2].Type(0))
	}
	source := newSource(o, file)
	if _, _, l.err = source.begin(columns); l.err == nil {
		l.err = source.use(l.types)
	}
	for l.err == nil {
		l.take(source.next())
	}
	if l.err == io.EOF {
		l.err = nil
	}
	_, losses := file.Losses()
	l.notes = strings.Join(append(file.Notes, losses...), "\n")
	return l
}

func (l *loaded) take(w *row, bad *Reject, err error) {
	switch l.err = err; {
	case bad != nil:
		l.rejected = append(l.rejected, bad.Line)
	case w != nil:
		var values []string
		for i, of := range l.types {
			values = append(values, string(of.AppendText(nil, w.values[i])))
		}
		l.rows[values[0]] = values[1:]
	}
}

// csvOf writes rows of a and b, with the header and the keys.
func csvOf(delimiter string, rows [][2]string) (lines []string) {
	lines = append(lines, strings.Join([]string{"k", "a", "b"}, delimiter)+"\n")
	for i, row := range rows {
		fields := []string{strconv.Itoa(i)}
		for _, value := range row {
			if strings.Contains(value, delimiter) {
				value = `"` + value + `"`
			}
			fields = append(fields, value)
		}
		lines = append(lines, strings.Join(fields, delimiter)+"\n")
	}
	return lines
}

// valueKinds has, for a type, values of every form that is evidence for something, and those that it decides about.
var valueKinds = []struct {
	of     *types.Type
	values []string
}{
	{types.DoubleType, []string{"1.459", "1,250", "2.5", "1,2", "7", "1.250,75", "1,250.75", "", "NA", "x"}},
	{types.IntType, []string{"1.000", "2,000", "7", "12.0", "1,234,567", "1.234.567", ""}},
	{types.TimestampType, []string{"1700000000", "253402300799", "1700000000000", "1700000000000000", "45322", "20240131",
		"202401312359", "0", "-1", "-315619200000", "2678400000", "9999999999", "2024-01-31", ""}},
	{types.DateType, []string{"1/2/2024", "13/1/2024", "1/13/2024", "1.2.2024", "13.1.2024", "1.13.2024", "5/5/2024",
		"1/2/24", "25/12/24", "12/25/24", "31/12/91", "2024-01-31", ""}},
	{types.VarcharType, []string{"word", "T\xfcr", "Tür", "DE", "NA", `C:\temp`, `CORP\tom`, `a\nb`, ""}},
}

// Adding one row to a file changes no value in the other rows, or the load fails before its first write. A pipe may
// fail later. Other rows may be rejected, if the row has a second currency. A new table's
// column may become text. formats/DESIGN.md lists the exceptions for the layout of a file, which isn't drawn here.
func TestOneRowChangesNoOther(t *testing.T) {
	seeds, compared := testscale.Count[uint64](200, 700, 30_000), 0
	withSmallSamples(seeds, func(random *rand.Rand) {
		rows, of := make([][2]string, 2+random.IntN([]int{3, 20, 300}[random.IntN(3)])), make([]*types.Type, 2)
		for column := range 2 {
			kind := valueKinds[random.IntN(len(valueKinds))]
			draw := func() string { return kind.values[random.IntN(len(kind.values))] }
			usual, second, share := draw(), draw(), []float64{0, 0.01, 0.1, 0.2, 0.5}[random.IntN(5)]
			for i := range rows {
				if rows[i][column] = usual; random.Float64() < share {
					rows[i][column] = second
				}
			}
			of[column], rows[len(rows)-1][column] = kind.of, draw()
		}
		pipe := random.IntN(3) == 0
		if !pipe && random.IntN(3) == 0 {
			of = nil
		}
		lines := csvOf([]string{",", ";", "\t"}[random.IntN(3)], rows)
		lines, added := lines[:len(rows)], lines[len(rows)]
		before := loadText(t, &Options{}, strings.Join(lines, ""), pipe, of...)
		file := strings.Join(slices.Insert(lines, 1+random.IntN(len(lines)), added), "")
		after := loadText(t, &Options{}, file, pipe, of...)
		if before.err != nil || after.err != nil && (pipe || len(after.rows) == 0) {
			return
		}
		compared++
		if problem := difference(before, after); problem != "" {
			t.Errorf("adding %q, pipe %t, types %v: %s, in\n%.2000q", added, pipe, after.types, problem, file)
		}
	})
	if compared < int(seeds)/3 {
		t.Errorf("only %d of %d files were loaded", compared, seeds)
	}
}

func difference(before, after loaded) string {
	if after.err != nil {
		return fmt.Sprintf("failed after %d rows: %v", len(after.rows), after.err)
	}
	for k, was := range before.rows {
		for i, now := range after.rows[k] {
			if before.types[i+1].IsText() == after.types[i+1].IsText() && !isSameValue(was[i], now) {
				return fmt.Sprintf("row %s had %s, and has %s", k, was[i], now)
			}
		}
	}
	return ""
}

// isSameValue compares across the types that a column may be widened to.
func isSameValue(a, b string) bool {
	x, errA := strconv.ParseFloat(a, 64)
	y, errB := strconv.ParseFloat(b, 64)
	return a == b || errA == nil && errB == nil && x == y
}

// A file of 200 usual rows has one odd row, at its start or beyond the sample. The usual rows never outvote it.
func TestOutliers(t *testing.T) {
	text, double, stamp, date := types.VarcharType, types.DoubleType, types.TimestampType, types.DateType
	for _, c := range []struct {
		of         *types.Type
		usual, odd string
		want       [2]string // for the odd row at the start, and at the end: a flag, its value, or "" if it is rejected
	}{
		{stamp, "1700000000", "0", [2]string{"1970-01-01", "1970-01-01"}},
		{stamp, "1700000000000", "1700000000", [2]string{"--dates", "--dates"}},
		{date, "45322", "0", [2]string{"--dates", "--dates"}},
		{date, "1.2.2024", "1.13.2024", [2]string{"--dates", "--dates"}},
		{date, "13/2/2024", "1/13/2024", [2]string{"--dates", "--dates"}},
		{date, "13 Feb 24", "13 Feb 45", [2]string{"--dates", "--dates"}},
		{date, "2024-01-01", "2024-01-31 00:00+02:00", [2]string{"2024-01-31", "2024-01-31"}},
		{date, "2024-01-01", "1 marraskuuta 2020", [2]string{"", ""}},
		{double, "1.459", "0,5", [2]string{"--decimal", "--decimal"}},
		{double, "2.5", "0,5", [2]string{"--decimal", ""}},
		{double, "5", "5 kg", [2]string{"", ""}},
		{text, "CA", "NA", [2]string{"NA", "NA"}},
		{text, "Tür", "Zo\xeb", [2]string{"--encoding", "--encoding"}},
	} {
		withSmallSamples(1, func(*rand.Rand) {
			formats.SampleBytes = 1000
			for i, want := range c.want {
				rows, at := slices.Repeat([][2]string{{c.usual, "3.5"}}, 200), 199*i
				rows[at][0] = c.odd
				l := loadText(t, &Options{}, strings.Join(csvOf(",", rows), ""), false, c.of, double)
				var ok bool
				switch {
				case strings.HasPrefix(want, "--"):
					ok = len(l.rows) == 0 && strings.Contains(fmt.Sprint(l.err), want)
				case want == "":
					ok = l.err == nil && slices.Equal(l.rejected, []int64{int64(at + 2)})
				default:
					ok = l.err == nil && len(l.rows) == len(rows) && strings.Contains(l.rows[strconv.Itoa(at)][0], want)
				}
				if !ok {
					t.Errorf("%q at %d among %q: got %q, rejected %v, %v", c.odd, at, c.usual, l.rows[strconv.Itoa(at)], l.rejected, l.err)
				}
			}
		})
	}
}

// Evidence that disagrees is a question, and the user's answer wins.
func TestMixedEvidenceAsks(t *testing.T) {
	for _, c := range []struct {
		rows         [][2]string
		of           *types.Type
		option, says string
		answer, want string
	}{
		{[][2]string{{"1.459", "3"}, {"1.659", "1,2"}}, types.DoubleType, "decimal", "1459", ".", "1.459"},
		{[][2]string{{"1700000000", ""}, {"1700000000000", ""}}, types.TimestampType, "dates", "line 2", "seconds", "2023"},
		{[][2]string{{"1.2.2024", ""}, {"1.13.2024", ""}}, types.DateType, "dates", "mdy", "A=mdy", "2024-01-02"},
		{[][2]string{{"25/12/24", ""}, {"12/25/24", ""}}, types.DateType, "dates", "line 3", "dmy-2000", "2024-12-25"},
		{[][2]string{{"T\xfcr", ""}, {"m\xb3ody", ""}}, types.VarcharType, "encoding", "line 2", "windows-1250", "Tür"},
	} {
		file, o := strings.Join(csvOf(",", c.rows), ""), &Options{}
		l := loadText(t, o, file, false, c.of, types.DoubleType)
		if said := fmt.Sprint(l.err); len(l.rows) > 0 || !strings.Contains(said, "--"+c.option) || !strings.Contains(said, c.says) {
			t.Errorf("%q: %d rows, %v", c.rows, len(l.rows), l.err)
		}
		if err := o.Set(c.option, c.answer); err != nil {
			t.Fatal(err)
		}
		l = loadText(t, o, file, false, c.of, types.DoubleType)
		if l.err != nil || !strings.Contains(fmt.Sprint(l.rows["0"]), c.want) {
			t.Errorf("%q with --%s %s: %v, %v", c.rows, c.option, c.answer, l.rows, l.err)
		}
	}
}

// Values that agree, with none against them, decide even if they are few. If they contradict the usual reading, they ask.
// A pipe is judged before those values arrive, so it may ask, or fail at its end.
func TestFewAgreeingValues(t *testing.T) {
	double, stamp := types.DoubleType, types.TimestampType
	for _, c := range []struct {
		delimiter string
		many, few [2]string
		of        *types.Type
		want      string // of the many; "" is a question
	}{
		{";", [2]string{"1,459", "5"}, [2]string{"2,000", "12,5"}, double, "1.459"},
		{";", [2]string{"1.459", "5"}, [2]string{"2.000", "12,5"}, double, "1459"},
		{",", [2]string{"1,459", ""}, [2]string{"12.5", ""}, double, "1459"},
		{"\t", [2]string{"1.459", "5"}, [2]string{"2.000", "12,5"}, double, ""},
		{",", [2]string{"1.459", ""}, [2]string{"1.234.567", ""}, double, ""},
		{",", [2]string{"01.02.2024", ""}, [2]string{"12.25.2024", ""}, stamp, ""},
		{",", [2]string{"-62135596800", ""}, [2]string{"1700000000", ""}, stamp, ""},
		{",", [2]string{"-31561920000", ""}, [2]string{"3600000000", ""}, stamp, ""},
	} {
		withSmallSamples(1, func(*rand.Rand) {
			rows := append(slices.Repeat([][2]string{c.many}, 300), c.few, c.few)
			for _, pipe := range []bool{false, true} {
				l := loadText(t, &Options{}, strings.Join(csvOf(c.delimiter, rows), ""), pipe, c.of, double)
				if errors.Is(l.err, formats.ErrDoubt) && (pipe || c.want == "" && len(l.rows) == 0) {
					continue
				}
				if c.want == "" || l.err != nil || !strings.HasPrefix(l.rows["0"][0], c.want) {
					t.Errorf("%q and %q, pipe %t: got %q, %v", c.many, c.few, pipe, l.rows["0"], l.err)
				}
			}
		})
	}
}

func TestRareListAmongIntegersIsText(t *testing.T) {
	rows := append(slices.Repeat([][2]string{{"3", "1.459"}}, 200), [2]string{"1,2", "1.459"})
	l := loadText(t, &Options{}, strings.Join(csvOf(",", rows), ""), false)
	if got := fmt.Sprint(l.rows["200"]); l.err != nil || got != "[1,2 1.459]" {
		t.Errorf("got %s, %v", got, l.err)
	}
}

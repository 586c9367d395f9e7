package load

import (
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
	{types.VarcharType, []string{"word", "T\xfcr", "Tür", "W/m\xb2K", "S\xfc\xdf\xf6l", "\xcf\xf0\xe8\xe2\xe5\xf2", "Привет",
		"m\xb3ody", "DE", "NA", `C:\temp`, `CORP\tom`, `a\nb`, ""}},
}

// Adding one row to a file changes no value in the other rows, or the load fails before its first write. A pipe may
// fail later. Other rows are only rejected, never changed, if the row ends the bulk of the evidence. A new table's
// column may become text. formats/DESIGN.md lists the exceptions for the layout of a file, which isn't drawn here.
func TestOneRowChangesNoOther(t *testing.T) {
	seeds, compared := testscale.Count[uint64](200, 2000, 30_000), 0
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

// A file of 200 usual rows has one odd row, at its start or beyond the sample.
func TestOutliers(t *testing.T) {
	text, double, stamp, date := types.VarcharType, types.DoubleType, types.TimestampType, types.DateType
	const rejected, day = "", "'2023-11-14 22:13:20.000000+0000'"
	for _, c := range []struct {
		of                *types.Type
		usual, odd        string
		want, wantOdd     string
		note, otherColumn string
	}{
		{of: stamp, usual: "1700000000", odd: "253402300799", want: day, wantOdd: "9999-12-31 23:59:59"},
		{of: stamp, usual: "1700000000", odd: "1700000000000", want: day, wantOdd: rejected},
		{of: stamp, usual: "1700000000000", odd: "1700000000", want: day, wantOdd: "1970-01-20", note: "far from"},
		{of: date, usual: "45322", odd: "1700000000", want: "2024-01-31", wantOdd: rejected},
		{of: date, usual: "1.2.2024", odd: "1.13.2024", want: "2024-02-01", wantOdd: rejected},
		{of: date, usual: "13/2/2024", odd: "1/13/2024", want: "2024-02-13", wantOdd: rejected},
		{of: double, usual: "1.459", odd: "0,5", want: "1.459", wantOdd: rejected},
		{of: double, usual: "2.5", odd: "0,5", want: "2.5", wantOdd: rejected},
		{of: double, usual: "1.459", odd: "1.459", otherColumn: "1,2", want: "1.459", wantOdd: "1.459", note: "as 1.459"},
		{of: double, usual: "5 kg", odd: "5 lb", want: "5", wantOdd: rejected},
		{of: text, usual: "T\xfcr", odd: "0,24 W/m\xb2K", want: "Tür", wantOdd: "0,24 W/m²K"},
		{of: text, usual: "T\xfcr", odd: "S\xfc\xdf\xf6l", want: "Tür", wantOdd: "Süßöl", note: "--encoding windows-1252"},
		{of: text, usual: "T\xfcr", odd: "Şule Čech", want: "Tür", wantOdd: "Şule Čech"},
		{of: text, usual: "T\xfcr", odd: "Zoë", want: "Tür", wantOdd: "Zoë"},
		{of: text, usual: "T\xfcr", odd: "\x84Gru\xdf\x93", want: "Tür", wantOdd: "„Gruß“"},
		{of: text, usual: "T\xfcr", odd: "Gru\xdf\x93", want: "Tür", wantOdd: "Gruß“"},
		{of: text, usual: "T\xfcr", odd: "\xcf\xf0\xe8\xe2\xe5\xf2", want: "Tür", wantOdd: rejected, note: "Привет"},
		{of: text, usual: "Tür", odd: "Zo\xeb", want: "Tür", wantOdd: rejected},
	} {
		withSmallSamples(4, func(random *rand.Rand) {
			rows := slices.Repeat([][2]string{{c.usual, "3"}}, 200)
			at, pipe := 199*random.IntN(2), false
			if rows[at] = [2]string{c.odd, c.otherColumn}; at > 0 && c.odd != "0,5" {
				pipe = random.IntN(2) == 0
			}
			formats.SampleBytes = 2000
			l := loadText(t, &Options{}, strings.Join(csvOf(",", rows), ""), pipe, c.of, double)
			usual, odd := l.rows["100"], l.rows[strconv.Itoa(at)]
			switch {
			case l.err != nil || len(l.rows)+len(l.rejected) != len(rows) || !strings.Contains(l.notes, c.note):
			case usual == nil || strings.Trim(usual[0], "'") != strings.Trim(c.want, "'"):
			case c.wantOdd == rejected && slices.Equal(l.rejected, []int64{int64(at + 2)}):
				return
			case c.wantOdd != rejected && l.rejected == nil && strings.Contains(odd[0], c.wantOdd):
				return
			}
			t.Errorf("%q at %d among %q, pipe %t: got %q and %q, rejected %v, %v; notes: %s",
				c.odd, at, c.usual, pipe, odd, usual, l.rejected, l.err, l.notes)
		})
	}
}

// Evidence that is neither an outlier nor the bulk is a question, and the user's answer wins.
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
		{[][2]string{{"25/12/24", ""}, {"12/25/24", ""}}, types.DateType, "dates", "line 3", "dmy", "2024-12-25"},
		{[][2]string{{"T\xfcr", ""}, {"m\xb3ody", ""}}, types.VarcharType, "encoding", "młody", "windows-1250", "Tür"},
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
		{",", [2]string{"-62135596800", ""}, [2]string{"1700000000", ""}, stamp, "0001-01-01"},
		{",", [2]string{"-31561920000", ""}, [2]string{"3600000000", ""}, stamp, ""},
	} {
		withSmallSamples(1, func(*rand.Rand) {
			rows := append(slices.Repeat([][2]string{c.many}, 300), c.few, c.few)
			for _, pipe := range []bool{false, true} {
				l := loadText(t, &Options{}, strings.Join(csvOf(c.delimiter, rows), ""), pipe, c.of, double)
				if l.err != nil && (pipe || c.want == "" && len(l.rows) == 0) {
					continue
				}
				if c.want == "" || l.err != nil || !strings.HasPrefix(l.rows["0"][0], c.want) {
					t.Errorf("%q and %q, pipe %t: got %q, %v", c.many, c.few, pipe, l.rows["0"], l.err)
				}
			}
		})
	}
}

func TestMidnightsNear1970AreNoOtherUnit(t *testing.T) {
	for want, values := range map[string][]string{
		"1970-02-01": {"2678400000", "-315619200000", "157766400000"}, "1970-01-02": {"86400", "1700000000", "1600000000"},
	} {
		rows := [][2]string{{values[0]}, {values[1]}, {values[2]}}
		l := loadText(t, &Options{}, strings.Join(csvOf(",", rows), ""), false, types.TimestampType, types.IntType)
		if l.err != nil || !strings.HasPrefix(l.rows["0"][0], want) {
			t.Errorf("%s: got %q, %v", values, l.rows["0"], l.err)
		}
	}
}

// Either value would be a question in the sample.
func TestALateOutlierIsReadWithANote(t *testing.T) {
	withSmallSamples(1, func(*rand.Rand) {
		for odd, note := range map[string]string{
			"NA": `"NA" is read as null in 1 field, first in line 402`, `CORP\tom`: `CORP\tom (line 402) is read literally`,
		} {
			rows := append(slices.Repeat([][2]string{{"CA", "1"}}, 400), [2]string{odd, "1"})
			for _, pipe := range []bool{false, true} {
				l := loadText(t, &Options{}, strings.Join(csvOf("\t", rows), ""), pipe, types.VarcharType, types.IntType)
				if l.err != nil || len(l.rows) != len(rows) || !strings.Contains(l.notes, note) {
					t.Errorf("%s, pipe %t: %d rows, %v; notes: %s", odd, pipe, len(l.rows), l.err, l.notes)
				}
			}
		}
	})
}

func TestRareListAmongIntegersIsText(t *testing.T) {
	rows := append(slices.Repeat([][2]string{{"3", "1.459"}}, 200), [2]string{"1,2", "1.459"})
	l := loadText(t, &Options{}, strings.Join(csvOf(",", rows), ""), false)
	if got := fmt.Sprint(l.rows["200"]); l.err != nil || got != "[1,2 1.459]" {
		t.Errorf("got %s, %v", got, l.err)
	}
}

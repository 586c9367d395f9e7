package load

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// readValues reads a file or a pipe for a table (k int, v of), without a node. It returns the values of v in the order
// of the file. A reject is an error.
func readValues(t *testing.T, text string, of *types.Type, pipe bool) (values []string, err error) {
	spool := formats.Spool(func() (formats.SpoolFile, error) { return &memorySpool{}, nil })
	open := spool.Keep
	if pipe {
		open = spool.OpenReader
	}
	in, err := open("rows", shortReads{strings.NewReader(text)})
	if err != nil {
		return nil, err
	}
	defer in.Close()
	o, columns := &Options{}, []column{{name: "k", kind: "partition_key"}, {name: "v", kind: "regular", position: -1}}
	file, err := formats.Open(in, o.file(t.Context(), columns))
	if err != nil {
		return nil, err
	}
	source := newSource(o, file)
	if _, _, err := source.begin(columns); err != nil {
		return nil, err
	}
	if err := source.use([]*types.Type{types.IntType, of}); err != nil {
		return nil, err
	}
	var rejected error
	for {
		switch w, bad, err := source.next(); {
		case err == io.EOF:
			return values, rejected
		case err != nil:
			return values, err
		case bad != nil:
			rejected = fmt.Errorf("line %d: %s", bad.Line, bad.Reason)
		case of.IsText() && !w.unset[1]:
			values = append(values, string(w.values[1]))
		default:
			values = append(values, string(of.AppendText(nil, w.values[1])))
		}
	}
}

// shortReads keeps the sample of a pipe from growing far beyond its size.
type shortReads struct{ io.Reader }

func (r shortReads) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(len(p), 100)]) }

// withSmallSamples calls a function with each seed's random numbers and sample size.
func withSmallSamples(seeds uint64, run func(*rand.Rand)) {
	defer func(size int) { formats.SampleBytes = size }(formats.SampleBytes)
	base := uint64(formats.SampleBytes)
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, base))
		formats.SampleBytes = 256 + random.IntN(1024)
		run(random)
	}
}

// A file has many usual rows and a few rare ones, in any order. It gives the wanted values, or, if none are wanted or
// the input is a pipe, an error that names the flag.
func TestShuffledRowsKeepTheirValues(t *testing.T) {
	testscale.Require(t, testscale.CI)
	text, date, double := types.VarcharType, types.DateType, types.DoubleType
	for _, c := range []struct {
		header string
		rows   []string // the first is the usual one
		of     *types.Type
		want   []string // sorted and distinct
		flag   string
	}{
		{"k,v", []string{"1,a", `1,"b\"c"`, `1,"b\"c"`, `1,d\ne`}, text, nil, "--escape"},
		{"k,v", []string{"1,a", `1,"b\"c"`}, text, []string{"a", `b"c`}, "--escape"},
		{"k,v", []string{`1,a\\n`, `1,C:\Users`}, text, []string{`C:\Users`, `a\\n`}, "--escape"},
		{"k,v", []string{"1,2024-01-01 10:00:00.000+0000", `1,a\\b`}, text,
			[]string{"2024-01-01 10:00:00.000+0000", `a\\b`}, "no error"},
		{"k\tv", []string{"1\ta", "1\tb\\nc", "1\t\\N"}, text, nil, "--escape"},
		{"k,v", []string{`1,"b\"c"`, `1,C:\Users`}, text, nil, "--escape"},
		{"k\tv", []string{"1\ta", "1\tC:\\temp"}, text, []string{`C:\temp`, "a"}, "no error"},
		{"k,v", []string{"1,a", `1,\\nas`}, text, []string{`\\nas`, "a"}, "no error"},
		{"k,v", []string{"1,2024-01-01 10:00:00.000+0000", `1,a\\tb`, "1,\"c\nd\""}, text,
			[]string{"2024-01-01 10:00:00.000+0000", `a\\tb`, "c\nd"}, "--escape"},
		{"k,v", []string{"1, a", "1,b"}, text, []string{" a", "b"}, "no error"},
		{"k, v", []string{"1,a", "1, b"}, text, []string{"a", "b"}, "no error"},
		{`"k","v"`, []string{`"1",""`, `"1",`}, text, []string{"", "null"}, "--null"},
		{"k,v", []string{`1,C:\temp`, `1,"b\"c"`}, text, nil, "--escape"},
		{"k,v", []string{"1,a", "1,caf\xe9", "1,\xcf\xf0\xe8\xe2\xe5\xf2"}, text, nil, "--encoding"},
		{"k;v", []string{"1;5", "1;1.250"}, double, nil, "--decimal"},
		{"k;v", append([]string{"1;1.250"}, slices.Repeat([]string{"1;0,5"}, 99)...), double, []string{"0.5", "1250"}, "--decimal"},
		{"k,v", []string{"1,", "1,1/2/2024", "1,1/13/2024"}, date, []string{"2024-01-02", "2024-01-13", "null"}, "--dates"},
		{"", []string{`{"k":1,"v":"1.2.2024"}`, `{"k":1,"v":"1.13.2024"}`}, date, nil, "--dates"},
	} {
		withSmallSamples(16, func(random *rand.Rand) {
			rows := append(slices.Repeat(c.rows[:1], 600), c.rows...)
			random.Shuffle(len(rows), func(i, j int) { rows[i], rows[j] = rows[j], rows[i] })
			pipe := random.IntN(2) == 0
			got, err := readValues(t, c.header+"\n"+strings.Join(rows, "\n")+"\n", c.of, pipe)
			if err != nil && (pipe || c.want == nil) && strings.Contains(err.Error(), c.flag) {
				return
			}
			distinct := slices.Compact(slices.Sorted(slices.Values(got)))
			if err != nil || len(got) != len(rows) || !slices.Equal(distinct, c.want) {
				t.Errorf("%q, pipe %t: %d rows with %q, %v", c.rows, pipe, len(got), distinct, err)
			}
		})
	}
}

func TestProseOfOtherWriters(t *testing.T) {
	testscale.Require(t, testscale.CI)
	parts := []string{" ", "  so", "\n", "\n\n", `"`, `\"`, `C:\Users\`, `\n`, `\.`, ", ", "a;b|c\t", "'tis", "Zoë",
		"Total", "Source: x", "* see", "k,v\n1,2\n", "--", strings.Repeat("long ", 300)}
	withSmallSamples(300, func(random *rand.Rand) {
		random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		some, rows := parts[:1+random.IntN(len(parts))], [][]string{{"k", "v"}}
		var want []string
		for i := range 1 + random.IntN(100) {
			text := ""
			for range 1 + random.IntN(5) {
				text += some[random.IntN(len(some))]
			}
			rows, want = append(rows, []string{fmt.Sprint(i), text}), append(want, text)
		}
		var byGo, byPython, byPostgres strings.Builder
		if err := csv.NewWriter(&byGo).WriteAll(rows); err != nil {
			t.Fatal(err)
		}
		for _, row := range rows { // Unlike Go, these writers don't quote a text for its leading space.
			if strings.ContainsAny(row[1], ",\"\n") {
				row[1] = `"` + strings.ReplaceAll(row[1], `"`, `""`) + `"`
			}
			byPython.WriteString(strings.Join(row, ",") + "\r\n")
			byPostgres.WriteString(strings.Join(row, ",") + "\n")
		}
		for _, file := range []string{byGo.String(), byPython.String(), byPostgres.String()} {
			got, err := readValues(t, file, types.VarcharType, random.IntN(2) == 0)
			if err != nil || !slices.Equal(got, want) {
				t.Fatalf("a sample of %d bytes: %.300q is read as %.40q, %v", formats.SampleBytes, file, got, err)
			}
		}
	})
}

func TestBeyondTheSample(t *testing.T) {
	withSmallSamples(1, func(*rand.Rand) {
		for file, want := range map[string]string{
			"k," + strings.Repeat(" ", 5000) + "v\n1,a\n":                 "[a] <nil>",
			"k,v\n" + strings.Repeat("1,'a'\n", 500) + "2,b\n":            "--quote",
			strings.Repeat("a,", formats.MaxFields) + "\n":                "more than 65,536 fields",
			"{" + strings.Repeat(`"k":1,`, formats.MaxFields) + `"v":""}`: "more than 65,536 fields",
			`[{"k":1}]` + "\n" + `[{"k":2}]`:                              "line 2: the line follows the end of the array",
			`[{"k":1},{"k":2},`:                                           "rows may be missing",
		} {
			got, err := readValues(t, file, types.VarcharType, true)
			if !strings.Contains(fmt.Sprint(got, err), want) {
				t.Errorf("%.40q: %d rows and %.200v, want %s", file, len(got), err, want)
			}
		}
	})
}

func TestLateDoubtComesBeforeTheFirstRow(t *testing.T) {
	withSmallSamples(1, func(*rand.Rand) {
		got, err := readValues(t, "k\tv\n"+strings.Repeat("1\ta\n", 100_000)+"2\tb\\nc\n3\t\\N\n", types.VarcharType, false)
		if len(got) > 0 || !errors.Is(err, formats.ErrDoubt) {
			t.Errorf("%d rows, %v", len(got), err)
		}
	})
}

func TestEveryRecordIsAccountedFor(t *testing.T) {
	for _, c := range []struct {
		file          string
		rows, rejects int64
		skipped       string
	}{
		{"Report\nk,v\n,kg\na,1\n,\nk,v\nb,2\n\nSource: us\n", 2, 0, "5 records skipped: line 1 (above the header), " +
			"line 3 (units), line 5 (empty), line 6 (repeated header), line 9 (footnote)"},
		{"k,v\na,1\n\nx,y,z\n1,2,3\n", 1, 1, "1 record skipped: line 5 (another table)"},
		{"k,v\na,1\n\nx,y,z\n1,2,3\nb,2\n", 1, 2, "line 5 (another table)"},
		{"k,v\na,1\n\nSource: us,\n", 1, 1, ""},
		{"k,v\na,1\nb,2\nTotal,3\n", 2, 1, ""},
		{"k,v\na,1\nb,2\n\"Total\",3\n\"Note: a\",\n", 4, 0, ""},
		{"v,k\n1,a\nTotal,\n", 1, 0, "line 3 (row of totals)"},
		{"k,v\nAda,(unknown)\nb,2\n", 1, 1, ""},
		{"a,b\nk,v\nc,2\n", 1, 1, ""},
		{"k,v\n-,-\nb,2\n\n*NSYNC,\n", 3, 0, ""},
	} {
		s := newServer(t, "k partition_key text", "v regular int")
		sum := mustLoad(t, options(t, s, c.file), c.rows, c.rejects)
		if !strings.HasSuffix(sum.String(), c.skipped) || c.skipped == "" && sum.Skipped > 0 {
			t.Errorf("%q: %s", c.file, sum)
		}
	}
}

package formats

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

func testFile(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// parquetSamples are written by testdata/write_parquet.py, but for three: one_order is an ordinary file of pyarrow's,
// and older_lz4 and v2_nulls have one flag of such a file changed.
func parquetSamples(t testing.TB) []string {
	paths, err := filepath.Glob("testdata/parquet/*.parquet")
	if err != nil || len(paths) == 0 {
		t.Fatal("no samples:", err)
	}
	return paths
}

func TestParquetSamples(t *testing.T) {
	for _, path := range parquetSamples(t) {
		kinds, rows, err := readParquetAs(limited(t, 32<<20), testFile(t, path), exactText)
		if err != nil {
			t.Fatal(path, err)
		}
		sameLines(t, path, append([]string{kinds}, rows...), string(testFile(t, strings.TrimSuffix(path, "parquet")+"rows")))
	}
}

// allocated returns the bytes that a function allocates, including what it frees again.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// drainParquet reads the first rows of any bytes, and converts them for a new table and for text.
func drainParquet(ctx context.Context, file []byte) error {
	r, err := parquet.Open(ctx, bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return err
	}
	defer r.Close()
	for range 100 {
		values, err := r.Next()
		if err != nil {
			return err
		}
		for i, c := range r.Columns {
			for _, to := range []*types.Type{tableType(c.Name, c.Type), types.VarcharType, types.IntType} {
				_, _, _ = (&Reading{Type: to}).Convert(c.Type, values[i]) // may refuse, but not panic
			}
		}
	}
	return nil
}

func TestParquetWithAFlippedBit(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, name := range []string{"none", "zstd", "delta", "nested", "older_lz4"} {
		file, ctx := testFile(t, "testdata/parquet/"+name+".parquet"), limited(t, 1<<20)
		for bit := range 8 * len(file) {
			file[bit/8] ^= 1 << (bit % 8)
			if err := drainParquet(ctx, file); errors.Is(err, budget.ErrPanic) {
				t.Fatalf("%s, bit %d: %v", name, bit, err)
			}
			file[bit/8] ^= 1 << (bit % 8)
		}
	}
	file := testFile(t, "testdata/parquet/checksums.parquet")
	file[bytes.Index(file, []byte("01/13"))] ^= 1
	if err := drainParquet(t.Context(), file); !errors.Is(err, parquet.ErrDamaged) {
		t.Errorf("a value that contradicts its page's checksum: %v", err)
	}
}

func withFooter(footer ...string) []byte {
	joined := strings.Join(footer, "")
	return append(binary.LittleEndian.AppendUint32([]byte("PAR1"+joined), uint32(len(joined))), "PAR1"...)
}

func TestParquetThatExpands(t *testing.T) {
	const schema, many = "\x29\xfc", "\xff\xff\xff\xff\x07" // field 2, a list of structs; 2^31 - 1
	expands := testFile(t, "testdata/expands.parquet")      // 64 rows that share one text of 64 MiB
	for name, c := range map[string]struct {
		file []byte
		want string
	}{
		"a large page":      {expands, "a page expands to"},
		"a long list":       {withFooter(schema, many), "damaged"},
		"many fields":       {withFooter(schema, many, strings.Repeat("\x00", 1<<20)), "memory limit"},
		"deep metadata":     {withFooter("\x9c", strings.Repeat("\x1c", 1<<20)), "malformed"},
		"a deep schema":     {withFooter(schema, "\x64", strings.Repeat("\x55\x02\x00", 100), "\x00"), "nested deeper"},
		"an encrypted file": {[]byte("PARE\x00\x00\x00\x00\x00\x00\x00\x00PARE"), "encrypted"},
	} {
		var err error
		used := allocated(func() { err = drainParquet(limited(t, 8<<20), c.file) })
		if err == nil || !strings.Contains(err.Error(), c.want) || used > 8<<20 {
			t.Errorf("%s: %v, after allocating %d bytes", name, err, used)
		}
	}
	if err := drainParquet(limited(t, 128<<20), expands); err == nil || !strings.Contains(err.Error(), "a row expands") {
		t.Errorf("a large row: %v", err)
	}
}

func written(t testing.TB, format Format, columns []Column, rows int, row func(int) [][]byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := NewWriter(&b, format, columns)
	for i := 0; i < rows && err == nil; i++ {
		err = w.Write(row(i))
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestLargeParquetStreams(t *testing.T) {
	const count = 20_000 // of 1 KB each
	text := bytes.Repeat([]byte("0123456789"), 100)
	file := written(t, Parquet, []Column{{"v", types.VarcharType}}, count, func(int) [][]byte { return [][]byte{text} })
	ctx, cancel := context.WithCancel(limited(t, 2<<20))
	_, rows, err := readParquetAs(ctx, file, func(*types.Type, []byte) string { return "" })
	if err != nil || len(rows) != count {
		t.Errorf("%d rows, %v", len(rows), err)
	}
	cancel()
	if err := drainParquet(ctx, file); !errors.Is(err, context.Canceled) {
		t.Errorf("after the request ended: %v", err)
	}
}

func parsed(t testing.TB, kind, text string) (*types.Type, []byte) {
	t.Helper()
	if kind == "instant" {
		m, err := time.Parse(time.RFC3339, text)
		if err != nil {
			t.Fatal(err)
		}
		return parquet.Instant, types.AppendInt32(types.AppendInt64(nil, m.Unix()), int32(m.Nanosecond()))
	}
	typ, err := types.Parse(kind, func(_, name string) (*types.Type, error) { // ab has the fields a and b
		fields := strings.Split(name, "")
		elems := slices.Repeat([]*types.Type{types.IntType}, len(fields))
		return &types.Type{Kind: types.UDT, Name: name, Fields: fields, Elems: elems}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if text == "" {
		return typ, nil
	}
	v, err := typ.ParseText(text)
	if err != nil {
		t.Fatal(err)
	}
	return typ, v
}

func TestConvert(t *testing.T) {
	for _, c := range []struct {
		from, value, to, want string // want is "" for a value that is refused
		lost                  bool
	}{
		{"text", "NA", "text", "NA", false},
		{"text", "12.50", "decimal", "12.50", false},
		{"blob", "0x31323334", "int", "1234", false},
		{"blob", "0xff", "text", "", false},
		{"bigint", "300", "tinyint", "", false},
		{"bigint", "9007199254740993", "double", "9007199254740992", true},
		{"double", "4611686018427387904", "bigint", "4611686018427387904", false},
		{"double", "1.5", "int", "", false},
		{"double", "0.1", "float", "0.1", false},
		{"double", "0.123456789012", "float", "0.12345679", true},
		{"decimal", "12.00", "int", "12", false},
		{"instant", "1969-12-31T23:59:59.9995Z", "timestamp", "1969-12-31 23:59:59.999Z", true},
		{"instant", "2024-01-02T00:00:00Z", "date", "2024-01-02", false},
		{"instant", "2024-01-02T00:00:00.000001Z", "date", "", false},
		{"instant", "2024-01-02T00:00:00.000001Z", "text", "2024-01-02T00:00:00.000001Z", false},
		{"list<double>", "[0.5, 0.123456789012]", "vector<float, 2>", "[0.5, 0.12345679]", true},
		{"list<int>", "[1, 2]", "vector<bigint, 2>", "[1, 2]", false},
		{"list<int>", "[1, 2]", "vector<float, 3>", "", false},
		{"list<int>", "[2, 1, 2]", "set<bigint>", "{1, 2}", true},
		{"list<int>", "[1, 2]", "tuple<int, text>", "(1, '2')", false},
		{"ab", "{a: 1, b: 2}", "cba", "{c: null, b: 2, a: 1}", false},
		{"ab", "{a: 1, b: 2}", "a", "", false},
		{"ab", "{a: 1, b: 2}", "map<text, int>", "{'a': 1, 'b': 2}", false},
		{"map<frozen<list<int>>, int>", "{[1]: 2}", "text", "[[[1],2]]", false},
	} {
		from, v := parsed(t, c.from, c.value)
		to, want := parsed(t, c.to, c.want)
		got, lost, err := (&Reading{Type: to}).Convert(from, v)
		if (err != nil) != (want == nil) || err == nil && (!bytes.Equal(got, want) || lost != c.lost) {
			t.Errorf("%+v: %s, lost %v, %v", c, to.AppendText(nil, got), lost, err)
		}
	}
}

// What unload writes has Parquet's own nested types, and gives a new table the types of the old one.
func TestParquetKeepsTypes(t *testing.T) {
	for _, c := range [][3]string{
		{"map<text, frozen<list<int>>>", "{'a': [1, 2], 'b': []}", "map<text,list<int>>"},
		{"list<frozen<tuple<int, text>>>", "[(1, 'a'), (null, 'b')]", "list<{_1 int,_2 text}>"},
		{"map<frozen<tuple<int, int>>, inet>", "{(1, 2): '::1', (3, 4): '10.0.0.1'}", "map<{_1 int,_2 int},text>"},
		{"set<decimal>", "{1.50, 2}", "list<text>"},
		{"vector<float, 2>", "[1, 2]", "list<float>"},
	} {
		typ, v := parsed(t, c[0], c[1])
		file := written(t, Parquet, []Column{{"v", typ}}, 1, func(int) [][]byte { return [][]byte{v} })
		kinds, _, err := readParquetAs(t.Context(), file, func(from *types.Type, read []byte) string {
			if got, lost, err := (&Reading{Type: typ}).Convert(from, read); !bytes.Equal(got, v) || lost || err != nil {
				t.Errorf("%s: %s, lost %v, %v", c[0], typ.AppendText(nil, got), lost, err)
			}
			return ""
		})
		if err != nil || kinds != c[2] {
			t.Errorf("%s is written as %s, %v", c[0], kinds, err)
		}
		if got := surveyed(t, file); got != typ.String() {
			t.Errorf("a new table has %s for %s", got, typ)
		}
	}
}

// surveyed returns the types of a new table for a file.
func surveyed(t *testing.T, file []byte) string {
	t.Helper()
	in, err := OpenReader("file", bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	f, err := Open(in, Options{Context: limited(t, 64<<20)})
	if err != nil {
		t.Fatal(err)
	}
	s, err := f.Survey(Given{})
	if err != nil {
		t.Fatal(err)
	}
	var kinds []string
	for _, g := range s.Columns {
		kinds = append(kinds, g.Type(0).String())
	}
	return strings.Join(kinds, "|")
}

func TestTableFromParquet(t *testing.T) {
	for name, want := range map[string]string{"none": "bigint|text|double|boolean", "nested": "text|text"} {
		if got := surveyed(t, testFile(t, "testdata/parquet/"+name+".parquet")); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

// The limits of one input of a fuzz target: what it may hold, what it may allocate in all, and its time.
const (
	fuzzMemory    = 32 << 20
	fuzzAllocated = 1 << 30
	fuzzTime      = 10 * time.Second
)

func fuzzBounded(t *testing.T, read func(context.Context) error) {
	ctx, cancel := context.WithTimeout(charged(t, fuzzMemory), fuzzTime)
	defer cancel()
	var err error
	used := allocated(func() { err = read(ctx) })
	if errors.Is(err, budget.ErrPanic) || ctx.Err() != nil || used > fuzzAllocated {
		t.Fatalf("%v, %v, after allocating %d bytes", err, ctx.Err(), used)
	}
}

func FuzzParquet(f *testing.F) {
	for _, path := range parquetSamples(f) {
		f.Add(testFile(f, path))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		fuzzBounded(t, func(ctx context.Context) error {
			if err := drainParquet(ctx, file); err != io.EOF {
				return err
			}
			return nil
		})
	})
}

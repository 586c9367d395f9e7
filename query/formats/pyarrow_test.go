package formats

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

var (
	parquetFiles = flag.String("parquet-files", "", "a folder of Parquet files to compare with pyarrow")
	python       = flag.String("python", "python3", "a Python that has pyarrow")
)

// typeWithFields writes a type with the fields of its structs.
func typeWithFields(t *types.Type) string {
	if len(t.Elems) == 0 {
		return t.String()
	}
	parts := make([]string, len(t.Elems))
	for i, e := range t.Elems {
		if parts[i] = typeWithFields(e); t.Kind == types.UDT {
			parts[i] = t.Fields[i] + " " + parts[i]
		}
	}
	formats := map[types.Kind]string{types.List: "list<%s>", types.Map: "map<%s>", types.UDT: "{%s}"}
	return fmt.Sprintf(formats[t.Kind], strings.Join(parts, ","))
}

// readParquet returns the types of a new table for a file, and the file's rows as JSON values.
func readParquet(ctx context.Context, file []byte) (kinds string, rows []string, err error) {
	return readParquetAs(ctx, file, func(t *types.Type, v []byte) string { return string(AppendTypedJSON(nil, t, v)) })
}

func readParquetAs(ctx context.Context, file []byte, text func(*types.Type, []byte) string) (string, []string, error) {
	r, err := parquet.Open(ctx, bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return "", nil, err
	}
	defer r.Close()
	var kinds, rows []string
	for _, c := range r.Columns {
		kinds = append(kinds, typeWithFields(tableType(c.Name, c.Type)))
	}
	for {
		values, err := r.Next()
		if err == io.EOF {
			return strings.Join(kinds, "|"), rows, nil
		} else if err != nil {
			return "", nil, err
		}
		texts := make([]string, len(values))
		for i, v := range values {
			texts[i] = text(r.Columns[i].Type, v)
		}
		rows = append(rows, strings.Join(texts, "|"))
	}
}

// exactText writes a value as testdata/pyarrow_rows.py does.
func exactText(t *types.Type, v []byte) string {
	switch {
	case v == nil:
		return "null"
	case len(t.Elems) > 0:
		text := "["
		for it := t.Elements(v); it.Next(); {
			text += exactText(it.Type(), it.Value()) + ","
		}
		return text + "]"
	case t == parquet.Instant, t.Kind == types.Timestamp:
		m := momentOf(t, v)
		nanos := new(big.Int).Mul(big.NewInt(m.Unix()), big.NewInt(1e9))
		return nanos.Add(nanos, big.NewInt(int64(m.Nanosecond()))).String()
	}
	switch t.Kind {
	case types.Time:
		return fmt.Sprint(types.Int64(v))
	case types.Date:
		return fmt.Sprint(int64(types.Uint32(v)) - types.DateCenter)
	case types.Float, types.Double:
		if f, _, _ := floatOf(t, v); !math.IsNaN(f) {
			return fmt.Sprintf("%016x", math.Float64bits(f))
		}
		return "NaN"
	case types.Decimal:
		d := types.DecodeDecimal(v)
		return fmt.Sprintf("%se%d", d.Unscaled, -d.Scale)
	case types.Varchar, types.Blob:
		return fmt.Sprintf("x%x", v)
	}
	return string(t.AppendText(nil, v))
}

// sparkOverflow corrects the year 290,000 in int96_from_spark.parquet to the value that the file's notes give.
var sparkOverflow = strings.NewReplacer("-7188624036226874385000", "9089380393200000000000")

// Every file that pyarrow reads gives equal types and values.
func TestParquetEqualsPyarrow(t *testing.T) {
	if *parquetFiles == "" {
		t.Skip("needs -parquet-files")
	}
	equal, refused := 0, 0
	err := filepath.WalkDir(*parquetFiles, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".parquet" {
			return err
		}
		file, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		kinds, rows, ours := readParquetAs(limited(t, 256<<20), file, exactText)
		if errors.Is(ours, budget.ErrPanic) {
			t.Errorf("%s: %v", path, ours)
		}
		cmd := exec.CommandContext(t.Context(), *python, "testdata/pyarrow_rows.py", path)
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		switch {
		case cmd.ProcessState.ExitCode() == 3:
			refused++
			t.Logf("%s: pyarrow refuses it (%.80q); nodedb: %v", filepath.Base(path), out, ours)
		case err != nil || ours != nil:
			t.Errorf("%s: %v", path, errors.Join(err, ours))
		case sameLines(t, path, append([]string{kinds}, rows...), sparkOverflow.Replace(string(out))):
			equal++
		}
		return nil
	})
	if err != nil || equal == 0 {
		t.Errorf("no file was compared: %v", err)
	}
	t.Logf("%d files are equal, and pyarrow refuses %d", equal, refused)
}

func sameLines(t *testing.T, path string, ours []string, theirs string) bool {
	want := strings.Split(strings.TrimSuffix(theirs, "\n"), "\n")
	for i := range min(len(ours), len(want)) {
		if ours[i] != want[i] {
			t.Errorf("%s, row %d:\n%.400s\npyarrow:\n%.400s", path, i, ours[i], want[i])
			return false
		}
	}
	if len(ours) != len(want) {
		t.Errorf("%s: %d rows, pyarrow has %d", path, len(ours)-1, len(want)-1)
	}
	return len(ours) == len(want)
}

// limited returns a context whose account has a limit, and checks at the end of the test that all was released.
func limited(t *testing.T, bytes int64) context.Context {
	account := (&budget.Pool{Request: bytes, Total: bytes}).Open()
	t.Cleanup(func() {
		if held := account.Held(); held != 0 {
			t.Errorf("%d bytes are still charged", held)
		}
	})
	return budget.With(t.Context(), account)
}

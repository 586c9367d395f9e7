package load

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats/xlsx"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

func sample(t *testing.T, name string) []byte {
	t.Helper()
	file, err := os.ReadFile("../../formats/testdata/" + name + ".parquet")
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// noTables is a connection that answers every query with no rows.
type noTables struct{ Conn }

func (noTables) Close() error { return nil }

func (noTables) Query(context.Context, string, *wire.Params) (*wire.Result, error) {
	r := wire.Response{Header: wire.Header{Op: wire.OpResult, Version: wire.V4}}
	r.Body = wire.EncodeMetadata(nil, wire.V4).AppendRows(nil, wire.RowsOptions{}, 0, nil)
	return r.Result(nil)
}

func previewSample(t *testing.T, name string, key ...string) (Summary, error) {
	o := Options{Table: "ks.t", Input: bytes.NewReader(sample(t, name)), Create: true, Key: key, DryRun: true}
	o.Dial = func(context.Context, string, wire.ClientOptions) (Conn, error) { return noTables{}, nil }
	return Run(t.Context(), o)
}

func TestCreateFromParquet(t *testing.T) {
	sum, err := previewSample(t, "parquet/one_order", "order_id")
	if err != nil {
		t.Fatal(err)
	}
	p := sum.Preview
	if len(p.Rows) != 1 || p.Rows[0][0] != "71" || !strings.Contains(p.Table, "list<frozen<") ||
		!strings.HasPrefix(p.Table, "CREATE TYPE IF NOT EXISTS ks.") {
		t.Errorf("one row with a list of structs: %s", p)
	}
	sum, err = previewSample(t, "parquet/types")
	if err != nil || sum.Rounded != 2 || !strings.Contains(strings.Join(sum.Notes, "\n"), "at: 2 values lost precision") {
		t.Errorf("timestamps in nanoseconds: %+v, %v", sum, err)
	}
}

func TestParquetIntoOtherTypes(t *testing.T) {
	s := newServer(t, "id partition_key int", "code regular date", "price regular decimal")
	o := options(t, s, string(sample(t, "parquet/snappy")))
	o.SkipUnknown, o.Dates = true, map[string]string{"": "mdy-2000"}
	var rejected []string
	o.Rejected = func(r Reject) { rejected = append(rejected, r.Raw) }
	mustLoad(t, o, 3, 2)
	wantRows(t, s, "id=1 code=2009-01-13 price=10", "id=4 price=0", "id=5")
	if want := `{"id":-9223372036854775808,"code":"01/14/09","price":20}`; len(rejected) == 0 || rejected[0] != want {
		t.Errorf("rejects %q", rejected)
	}
}

func TestParquetIsChargedToTheRequest(t *testing.T) {
	pool := &budget.Pool{Request: 32 << 20, Total: 32 << 20}
	s := newServer(t, "id partition_key int", "v regular text")
	_, err := Run(budget.With(t.Context(), pool.Open()), options(t, s, string(sample(t, "expands"))))
	if !errors.Is(err, budget.ErrLimit) {
		t.Errorf("%.300v", err)
	}
}

// Texts with decimal commas say nothing about a workbook's own numbers, and NA is a text like any other.
func TestWorkbookCellsAreNotGuessed(t *testing.T) {
	var file bytes.Buffer
	w, err := xlsx.NewWriter(&file)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range [][]string{{"id", "a", "b", "s"}, {"#1234567890123456", "1,5", "#1.234", "NA"},
		{"#1234567890123457", "#2.125", "#3.456", ""}} {
		for _, cell := range row {
			if number, ok := strings.CutPrefix(cell, "#"); ok {
				w.Number(number)
			} else {
				err = errors.Join(err, w.Text(cell))
			}
		}
		err = errors.Join(err, w.EndRow())
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	s := newServer(t, "id partition_key bigint", "a regular decimal", "b regular decimal", "s regular text")
	mustLoad(t, options(t, s, file.String()), 2, 0)
	wantRows(t, s, "id=1234567890123456 a=1.5 b=1.234 s=NA", "id=1234567890123457 a=2.125 b=3.456 s=")
}

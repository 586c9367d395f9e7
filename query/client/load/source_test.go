package load

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// BenchmarkFlights reads and converts the flights, without sending them.
func BenchmarkFlights(b *testing.B) {
	packed, err := os.ReadFile("../../../testdata/nycflights13/flights.csv.zst")
	if err != nil {
		b.Fatal(err)
	}
	z, err := zstd.NewReader(nil)
	if err != nil {
		b.Fatal(err)
	}
	text, err := z.DecodeAll(packed, nil)
	if err != nil {
		b.Fatal(err)
	}
	path := b.TempDir() + "/flights.csv"
	if err := os.WriteFile(path, text, 0o600); err != nil {
		b.Fatal(err)
	}
	rows, begun := 0, time.Now()
	for b.Loop() {
		rows += readFlights(b, path)
	}
	b.ReportMetric(float64(rows)/time.Since(begun).Seconds(), "rows/s")
}

func readFlights(b *testing.B, path string) (rows int) {
	columns := []column{{name: "origin", kind: "partition_key"}, {name: "month", kind: "partition_key", position: 1}, {name: "time_hour", kind: "clustering"}, {name: "flight", kind: "clustering", position: 1}}
	kinds := []*types.Type{types.VarcharType, types.IntType, types.TimestampType, types.IntType}
	for _, name := range []string{"carrier", "dest", "tailnum", "arr_delay", "dep_delay", "air_time", "distance"} {
		columns = append(columns, column{name: name, kind: "regular"})
		kinds = append(kinds, types.VarcharType)
	}
	for i := 7; i < len(kinds); i++ {
		kinds[i] = types.DoubleType
	}
	null := "NA"
	o := Options{File: path, SkipUnknown: true, Null: &null}
	in, err := o.open()
	if err != nil {
		b.Fatal(err)
	}
	defer in.Close()
	file, err := formats.Open(in, o.file(b.Context(), columns))
	if err != nil {
		b.Fatal(err)
	}
	s := newSource(&o, file)
	bound, _, err := s.begin(columns)
	if err != nil {
		b.Fatal(err)
	}
	byName := map[string]*types.Type{}
	for i, c := range columns {
		byName[c.name] = kinds[i]
	}
	var t []*types.Type
	for _, c := range bound {
		t = append(t, byName[c.name])
	}
	if err := s.use(t); err != nil {
		b.Fatal(err)
	}
	for {
		_, bad, err := s.next()
		if err == io.EOF {
			return rows
		}
		if err != nil || bad != nil {
			b.Fatal(err, bad)
		}
		rows++
	}
}

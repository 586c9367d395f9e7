package imports

import (
	"bufio"
	"cmp"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	marshalPackage = "org.apache.cassandra.db.marshal."
	intClass       = marshalPackage + "Int32Type"
	sstableEpoch   = 1_442_880_000_000_000 // µs; timestamps in an SSTable count from here
	writtenAt      = 1_700_000_000_000_000
)

// handmade writes an SSTable of the format me with the one partition k = 1, for a table with the key (k int, c int).
type handmade struct {
	dir, generation string
	partitioner     string   // default: Murmur3Partitioner
	columns         []string // names and classes in turn; default: v int

	out *bufio.Writer
}

func withLength(dst []byte, value string) []byte {
	return append(types.AppendUvint(dst, uint64(len(value))), value...)
}

func putFile(t *testing.T, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// write writes the files. fill adds rows and ranges, in the order of c.
func (h handmade) write(t *testing.T, fill func(*handmade)) {
	t.Helper()
	prefix := filepath.Join(h.dir, "me-"+cmp.Or(h.generation, "1")+"-big-")
	class := "org.apache.cassandra.dht." + cmp.Or(h.partitioner, "Murmur3Partitioner")
	var stats []byte
	for _, n := range []int{2, 0, 20, 3, 22 + len(class)} {
		stats = append(stats, intValue(n)...)
	}
	stats = append(append(stats, 0, byte(len(class))), class...)
	stats = withLength(append(withLength(append(stats, 0, 0, 0), intClass), 1), intClass)
	if h.columns == nil {
		h.columns = []string{"v", intClass}
	}
	stats = append(stats, 0, byte(len(h.columns)/2))
	for _, text := range h.columns {
		stats = withLength(stats, text)
	}
	putFile(t, prefix+"Statistics.db", string(stats))
	data, err := os.Create(prefix + "Data.db")
	if err != nil {
		t.Fatal(err)
	}
	h.out = bufio.NewWriter(data)
	h.put([]byte{0, 4}, intValue(1), intValue(math.MaxInt32), types.AppendInt64(nil, math.MinInt64))
	fill(&h)
	h.put([]byte{1})
	if err := errors.Join(h.out.Flush(), data.Close()); err != nil {
		t.Fatal(err)
	}
}

func intValue(n int) []byte { return types.AppendInt32(nil, int32(n)) }

func (h *handmade) put(pieces ...[]byte) {
	for _, piece := range pieces {
		_, _ = h.out.Write(piece) // Flush reports it
	}
}

func (h *handmade) body(timestamp int64, rest []byte) {
	body := slices.Concat([]byte{0}, types.AppendUvint(nil, uint64(timestamp-sstableEpoch)), rest)
	h.put(types.AppendUvint(nil, uint64(len(body))), body)
}

// row adds a row with one cell. missing has a bit for each other column.
func (h *handmade) row(c int, timestamp int64, missing byte, value []byte) {
	h.put([]byte{0x04, 0}, intValue(c))
	h.body(timestamp, append([]byte{missing, 0x08}, value...))
}

// deleteRange deletes the rows from one c to another, both included.
func (h *handmade) deleteRange(from, to int, timestamp int64) {
	h.put([]byte{2, 1, 0, 1, 0}, intValue(from))
	h.body(timestamp, []byte{0})
	h.put([]byte{2, 6, 0, 1, 0}, intValue(to))
	h.body(timestamp, []byte{0})
}

// rowsAt returns a fill of rows whose v is their c.
func rowsAt(all ...int) func(*handmade) {
	return func(h *handmade) {
		for _, c := range all {
			h.row(c, writtenAt, 0, intValue(c))
		}
	}
}

func putSchema(t *testing.T, dir, table, columns string) {
	t.Helper()
	putFile(t, filepath.Join(dir, "schema.cql"), "CREATE TABLE "+table+" (k int, c int, "+columns+", PRIMARY KEY (k, c));\n")
}

package formats

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"strings"
	"testing"
)

// nullRows returns a valid Parquet file of about 100 bytes: an int column with one run of nulls.
func nullRows(rows int64) []byte {
	number := func(n int64) string { return string(binary.AppendVarint(nil, n)) }
	run := append(binary.AppendUvarint(nil, uint64(rows)<<1), 0)
	levels := string(binary.LittleEndian.AppendUint32(nil, uint32(len(run)))) + string(run)
	count, size := number(rows), number(int64(len(levels)))
	page := "\x15\x00\x15" + size + "\x15" + size + "\x2c\x15" + count + "\x15\x00\x15\x06\x15\x06\x00\x00" + levels
	size = number(int64(len(page)))
	schema := "\x19\x2c\x48\x01r\x15\x02\x00\x15\x02\x25\x02\x18\x01v\x00"
	chunk := "\x26\x08\x1c\x15\x02\x19\x15\x00\x19\x18\x01v\x15\x00\x16" + count + "\x16" + size + "\x16" + size + "\x26\x08\x00\x00"
	group := "\x19\x1c" + chunk + "\x16" + size + "\x16" + count + "\x00"
	return append([]byte("PAR1"+page), withFooter("\x15\x02", schema, "\x16", count, "\x19\x1c", group, "\x00")[4:]...)
}

func openNullRows(ctx context.Context, t *testing.T, rows int64) (*File, error) {
	in, err := OpenReader("file", bytes.NewReader(nullRows(rows)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.Close)
	return Open(in, Options{Context: ctx})
}

func TestParquetThatDeclaresBillionsOfRows(t *testing.T) {
	const billions = 1<<31 - 1
	if got := surveyed(t, nullRows(1000)); got != "int" {
		t.Errorf("a thousand nulls: %s", got)
	}
	if _, err := openNullRows(limited(t, 8<<20), t, FreeRows); err != nil {
		t.Errorf("an upload at the limit: %v", err)
	}
	_, err := openNullRows(limited(t, 8<<20), t, billions)
	if !errors.Is(err, ErrInput) || !strings.Contains(err.Error(), "2147483647 rows") {
		t.Errorf("an upload beyond the limit: %v", err)
	}

	// Outside a node there is no limit. Rows take no memory, and reading ends with its context.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f, err := openNullRows(ctx, t, billions)
	if err != nil {
		t.Fatal(err)
	}
	r, err := f.ParquetRows()
	if err != nil {
		t.Fatal(err)
	}
	used := allocated(func() {
		for i := 0; i < 1_000_000 && err == nil; i++ {
			_, err = r.Next()
		}
	})
	if err != nil || used > 1<<20 {
		t.Errorf("a million rows: %v, after allocating %d bytes", err, used)
	}
	cancel()
	if _, err := r.Next(); !errors.Is(err, context.Canceled) {
		t.Errorf("after the context has ended: %v", err)
	}
}

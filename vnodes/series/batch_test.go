package series

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func insertedRow(columns []row.ColumnID, writeTime int64, values []uint64) []byte {
	var b row.Builder
	b.Add(row.Cell{Timestamp: writeTime})
	for i, id := range columns {
		b.Add(row.Cell{Column: id, Timestamp: writeTime, Value: binary.BigEndian.AppendUint64(nil, values[i])})
	}
	return b.Append(nil)
}

func sampleBatch() (Batch, []row.Mutation) {
	deleted := row.Header{Deletion: 3}
	fragment := insertedRow([]row.ColumnID{2}, 5, []uint64{7})
	entries := []row.Entry{{Clustering: []byte("y"), Fragment: fragment}, {Clustering: []byte("x"), Fragment: fragment}}
	ms := []row.Mutation{
		{Storage: 9, Token: -1, Key: []byte("a"), Rows: entries},
		{Storage: 9, Token: 2, Key: []byte("b"), Header: deleted.Append(nil)},
	}
	var w BatchWriter
	w.Reset(9)
	for i := range ms {
		w.Mutation(&ms[i])
	}
	return w.Batch, ms
}

func TestBatchHoldsItsMutations(t *testing.T) {
	const golden = "01090000005cffffffffffffffff016100340000000179170100020500000000000000000200080000000000000007017817" +
		"0100020500000000000000000200080000000000000007020000000000000001620a0101030000000000000000000000"
	b, want := sampleBatch()
	if got := hex.EncodeToString(b.Append(nil)); got != golden {
		t.Errorf("the bytes of a batch changed:\n%s", got)
	}
	got, rest, err := DecodeBatch(append(b.Append(nil), 1))
	if err != nil || len(rest) != 1 || !reflect.DeepEqual(got.Mutations(nil), want) {
		t.Fatalf("got %v, %d more bytes, %v", got.Mutations(nil), len(rest), err)
	}
	if points, err := got.Check(); points != 2 || err != nil || got.MinTimestamp() != 3 {
		t.Errorf("%d points from write time %d on, %v", points, got.MinTimestamp(), err)
	}
}

func TestDamagedBatchIsRefusedOrSound(t *testing.T) {
	b, _ := sampleBatch()
	whole := b.Append(nil)
	for i := range whole {
		if _, _, err := DecodeBatch(whole[:i]); !errors.Is(err, row.ErrCorrupt) {
			t.Fatalf("cut at %d: %v", i, err)
		}
		for bit := range 8 {
			damaged := bytes.Clone(whole)
			damaged[i] ^= 1 << bit
			got, _, _ := DecodeBatch(damaged)
			for _, m := range got.Mutations(nil) {
				if _, _, err := row.DecodeMutation(m.Append(nil)); err != nil {
					t.Fatalf("bit %d of byte %d: %v", bit, i, err)
				}
			}
		}
	}
}

func TestPointIsAnInsertedRow(t *testing.T) {
	for _, n := range []int{0, 1, 10, 40, 300} {
		columns, values := make([]row.ColumnID, n), make([]uint64, n)
		for i := range n {
			columns[i], values[i] = row.ColumnID(2*i+1), uint64(i)<<40+1
		}
		shape := NewPointShape(columns)
		var fast, slow BatchWriter
		slow.Series(1, []byte("k"), nil)
		for writeTime := range int64(2) {
			fast.Series(1, []byte("k"), nil)
			fast.Point([]byte("c"), &shape, writeTime, values)
			slow.Row([]byte("c"), insertedRow(columns, writeTime, values))
		}
		if !bytes.Equal(fast.Sections, slow.Sections) {
			t.Errorf("%d columns:\n%x\n%x", n, fast.Sections, slow.Sections)
		}
	}
}

func TestEntryHoldsItsBatch(t *testing.T) {
	small, _ := sampleBatch()
	large := Batch{Storage: small.Storage, Sections: bytes.Repeat(small.Sections, 100)}
	for _, b := range []Batch{small, large} {
		entry := b.AppendEntry(nil)
		if got, err := DecodeEntry(b.Storage, entry); err != nil || !reflect.DeepEqual(got, b) || len(entry) > 200 {
			t.Errorf("an entry of %d bytes for %d: %v", len(entry), len(b.Sections), err)
		}
		if _, err := DecodeEntry(b.Storage, entry[:len(entry)-1]); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("an entry that is cut short: %v", err)
		}
	}
}

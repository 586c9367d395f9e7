package row

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/limits"

	"pgregory.net/rapid"
)

func mergeAll(t *rapid.T, merge func([]byte, ...[]byte) ([]byte, error), fragments [][]byte) []byte {
	merged, err := merge(nil, fragments...)
	if err != nil {
		t.Fatal(err)
	}
	return merged
}

// The parts of a mutation, in any order, merge to what it writes, byte for byte; each can be decoded, and is small unless it is a single thing.
func TestPartsMergeToTheWhole(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := Mutation{Storage: 3, Token: 4, Key: []byte("key")}
		fragments, _ := drawFragments(t)
		header := Header{Deletion: rapid.SampledFrom([]int64{NoDeletion, 2}).Draw(t, "deletion"), Static: mergeAll(t, Merge, fragments)}
		for i := range rapid.IntRange(0, 9).Draw(t, "ranges") {
			header.Ranges = append(header.Ranges, RangeDeletion{Start: fmt.Append(nil, i), End: fmt.Append(nil, i+1), Timestamp: int64(3 + i%4)})
		}
		m.Header = header.Append(nil)
		for i := range rapid.IntRange(0, 4).Draw(t, "rows") {
			fragments, _ := drawFragments(t)
			if merged := mergeAll(t, Merge, fragments); len(merged) > 0 {
				m.Rows = append(m.Rows, Entry{Clustering: []byte{byte(i)}, Fragment: merged})
			}
		}
		limit := rapid.IntRange(1, 400).Draw(t, "limit")
		parts := m.split(nil, limit)
		rand.New(rand.NewSource(int64(limit))).Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		var headers [][]byte
		rows := map[string][][]byte{}
		for i := range parts {
			p, rest, err := DecodeMutation(parts[i].Append(nil))
			if err != nil || len(rest) > 0 || p.Storage != m.Storage || p.Token != m.Token || !bytes.Equal(p.Key, m.Key) {
				t.Fatalf("part %d, %+v: %v", i, parts[i], err)
			}
			headers = append(headers, p.Header)
			for _, e := range p.Rows {
				rows[string(e.Clustering)] = append(rows[string(e.Clustering)], e.Fragment)
				if View(e.Fragment).Len() > 1 && len(e.Fragment) > limit+cellOverhead {
					t.Errorf("a part with %d cells has %d bytes, want %d", View(e.Fragment).Len(), len(e.Fragment), limit)
				}
			}
		}
		if got := mergeAll(t, MergeHeaders, headers); !bytes.Equal(got, m.Header) {
			t.Errorf("the parts' headers are %x, want %x", got, m.Header)
		}
		for _, e := range m.Rows {
			if got := mergeAll(t, Merge, rows[string(e.Clustering)]); !bytes.Equal(got, e.Fragment) {
				t.Errorf("the parts of row %x are %x, want %x", e.Clustering, got, e.Fragment)
			}
			delete(rows, string(e.Clustering))
		}
		if len(rows) > 0 {
			t.Errorf("rows that were not there: %v", rows)
		}
	})
}

// Whatever a row has grown to, its parts can be sent and stored: also the largest cell that a mutation can bring, beside others.
func TestPartsOfALargeRowFit(t *testing.T) {
	var b Builder
	key := bytes.Repeat([]byte{0}, limits.Key)
	b.Delete(1)
	b.Add(Cell{Column: 1, Timestamp: 2, Value: []byte("small")})
	large := Mutation{Key: key, Rows: []Entry{{Clustering: make([]byte, limits.Clustering), Fragment: nil}}}
	value := make([]byte, limits.Mutation-limits.Key-limits.Clustering-64)
	for i := range 3 {
		b.Add(Cell{Column: 2, Timestamp: int64(3 + i), Expiry: 9, TTL: 4, Path: []byte{byte(i)}, Value: value})
	}
	large.Rows[0].Fragment = b.Append(nil)
	if large.CheckSize() == nil {
		t.Fatal("the row is not larger than a mutation")
	}
	parts := large.Split(nil)
	for i := range parts {
		if err := parts[i].CheckSize(); err != nil {
			t.Errorf("part %d: %v", i, err)
		}
		if size := parts[i].StoredSize(); size > limits.Apply {
			t.Errorf("part %d takes %d bytes as it is stored, storage takes %d", i, size, limits.Apply)
		}
	}
	for len(parts) > 0 {
		n, size := Together(parts), 0
		for i := range parts[:n] {
			size += parts[i].Size()
		}
		if size > limits.Frame-limits.Overhead {
			t.Errorf("%d parts of %d bytes go in one message", n, size)
		}
		parts = parts[n:]
	}
}

// A long partition key stands before each of its rows in storage: what is small as a message may be large there.
func TestRowsUnderALongKeyAreCut(t *testing.T) {
	var b Builder
	b.Add(Cell{Timestamp: 1})
	m := Mutation{Key: bytes.Repeat([]byte{0}, limits.Key)}
	for i := range 1000 {
		m.Rows = append(m.Rows, Entry{Clustering: []byte{byte(i >> 8), byte(i)}, Fragment: b.Append(nil)})
	}
	if err := m.CheckSize(); !errors.Is(err, ErrTooLarge) {
		t.Errorf("as one write: %v, want ErrTooLarge: storage would take it for %d bytes", err, m.StoredSize())
	}
	rows := 0
	for _, p := range m.Split(nil) {
		if rows += len(p.Rows); p.StoredSize() > limits.Part+2*p.perEntry() {
			t.Errorf("a part takes %d bytes as it is stored, want %d", p.StoredSize(), limits.Part)
		}
	}
	if rows != len(m.Rows) {
		t.Errorf("%d rows in all parts, want %d", rows, len(m.Rows))
	}
}

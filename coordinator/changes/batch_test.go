package changes

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

func idAt(time int64) row.ChangeID { return row.ChangeID{Time: time, Node: 1, Seq: 1} }

// changeAt returns a change that is on time. Its mutation is a little longer than size.
func changeAt(time int64, table row.StorageID, size int) Change {
	m := row.Mutation{Storage: table, Key: make([]byte, size), ID: idAt(time)}
	return Change{Position: onTime(m.ID), Mutation: m.Append(nil)}
}

func randomBatch(r *rand.Rand) *batch {
	b := &batch{Previous: randomPosition(r), Storage: row.StorageID(r.Uint32()), Epoch: r.Uint64()}
	b.Hash[r.IntN(len(b.Hash))] = 1
	for i := range 1 + r.Int64N(4) {
		c := changeAt(1000+10*i, 1, r.IntN(200))
		c.Time += r.Int64N(2)
		c.MaybeRepeated = r.IntN(2) == 0
		b.Changes = append(b.Changes, c)
	}
	return b
}

func TestHeadsAndBatchesAreReadBack(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	for range 500 {
		b := randomBatch(r)
		if got, err := decodeBatch(b.encode()); err != nil || !reflect.DeepEqual(got, b) {
			t.Fatalf("got %+v, %v, want %+v", got, err, b)
		}
		h := head{randomPosition(r), randomPosition(r), randomPosition(r), b.Storage, b.Hash}
		if got, err := decodeHead(h.append(nil)); err != nil || got != h {
			t.Fatalf("got %+v, %v, want %+v", got, err, h)
		}
		link := Link{h.Last, h.Hash}
		if got, err := ParseLink(link.String()); err != nil || got != link {
			t.Fatalf("got %v, %v, want %v", got, err, link)
		}
	}
}

func TestDamagedHeadsAndBatchesAreCorrupt(t *testing.T) {
	first, next := changeAt(10, 1, 5), changeAt(20, 1, 5)
	first.Time++
	whole := (&batch{Changes: []Change{first}}).encode()
	with := func(at int, value byte) []byte { return slices.Replace(slices.Clone(whole), at, at+1, value) }
	bad := [][]byte{
		with(0, formatVersion+1),
		with(batchFixed, flagLate|1<<7),
		(&batch{Changes: []Change{next, first}}).encode(),
		(&batch{Changes: []Change{next, next}}).encode(),
		(&batch{Previous: first.Position, Changes: []Change{first}}).encode(),
	}
	for n := range whole {
		bad = append(bad, whole[:n])
	}
	for _, b := range bad {
		if _, err := decodeBatch(b); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("batch %x: %v", b, err)
		}
	}
	h := new(head).append(nil)
	for _, b := range [][]byte{nil, h[:len(h)-1], slices.Concat([]byte{formatVersion + 1}, h[1:])} {
		if _, err := decodeHead(b); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("head %x: %v", b, err)
		}
	}
}

func TestExtend(t *testing.T) {
	half := maxBatchBytes / 2
	h := head{Watermark: EndOf(5), Last: onTime(idAt(4)), Trimmed: onTime(idAt(2)), Storage: 3, Hash: [32]byte{9}}
	for _, c := range []struct {
		name      string
		changes   []Change
		through   Position
		taken     int
		watermark Position
		storage   row.StorageID
	}{
		{"no changes", nil, EndOf(30), 0, EndOf(30), 3},
		{"the watermark never falls", nil, EndOf(1), 0, EndOf(5), 3},
		{"later changes wait", []Change{changeAt(10, 3, 1), changeAt(31, 4, 1)}, EndOf(30), 1, EndOf(30), 3},
		{"a change at the bound", []Change{changeAt(10, 3, 1)}, onTime(idAt(10)), 1, onTime(idAt(10)), 3},
		{"the newest storage", []Change{changeAt(10, 4, 1), changeAt(11, 3, 1)}, EndOf(30), 2, EndOf(30), 4},
		{"a full batch", []Change{changeAt(10, 3, half), changeAt(11, 3, half)}, EndOf(30), 1, onTime(idAt(10)), 3},
		{"one large change", []Change{changeAt(10, 3, 3*half)}, EndOf(30), 1, EndOf(30), 3},
	} {
		want := h
		want.Watermark, want.Storage = c.watermark, c.storage
		next, b, encoded := h.extend(c.changes, c.through, 8)
		if (b == nil) != (c.taken == 0) {
			t.Fatalf("%s: the batch is %v, want %d changes", c.name, b, c.taken)
		}
		if b != nil {
			block, err := DecodeBlock(encoded)
			if err != nil || !reflect.DeepEqual(block.Changes, c.changes[:c.taken]) {
				t.Fatalf("%s: %d changes, %v, want %d", c.name, len(block.Changes), err, c.taken)
			}
			if block.Follows != (Link{h.Last, h.Hash}) || block.Storage != h.Storage || b.Epoch != 8 {
				t.Errorf("%s: the batch follows %v, with storage %d and epoch %d", c.name, block.Follows, block.Storage, b.Epoch)
			}
			want.Last, want.Hash = block.End.Last, block.End.Hash
		}
		if next != want {
			t.Errorf("%s: the head is %+v, want %+v", c.name, next, want)
		}
	}
}

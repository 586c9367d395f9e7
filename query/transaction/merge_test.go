package transaction

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	second = 1_000_000 // at which the tests' transactions begin
	stamp  = second * 1_000_000
)

// clockOnly is a cluster that can only tell the time.
type clockOnly struct{ exec.Cluster }

func (clockOnly) Catalog() *schema.Catalog { return schema.Empty() }

func (clockOnly) Seconds() int64 { return second }

func newBuffer() *Buffer {
	return New(exec.New(clockOnly{}, exec.Options{Guardrails: &guardrails.Settings{BatchSizeFail: 4096}}), nil, Host{})
}

func cell(timestamp int64, value string) row.Cell {
	return row.Cell{Column: 1, Kind: row.Live, Timestamp: timestamp, Value: []byte(value)}
}

func fragmentOf(deleted int64, cells ...row.Cell) []byte {
	var b row.Builder
	if deleted != 0 {
		b.Delete(deleted)
	}
	for _, c := range cells {
		b.Add(c)
	}
	return b.Append(nil)
}

// pageOf returns a page of the partition "k", whose rows have the clustering keys 0, 1 and so on.
func pageOf(rows ...[]byte) []byte {
	var w row.PageWriter
	w.Reset(nil)
	w.Partition(1, []byte("k"), nil)
	for i, r := range rows {
		w.Row([]byte{byte(i)}, r)
	}
	return w.Finish(nil)
}

var plainTable = &schema.Table{Storage: 7}

func writeOf(m row.Mutation) coordinator.Write {
	m.Storage, m.Token, m.Key = plainTable.Storage, 1, []byte("k")
	return coordinator.Write{Table: plainTable, Mutation: m}
}

func rowWrite(clustering byte, fragment []byte) coordinator.Write {
	return writeOf(row.Mutation{Rows: []row.Entry{{Clustering: []byte{clustering}, Fragment: fragment}}})
}

// seen returns the live rows of a stored page, as the transaction sees them.
func seen(t rapid.TB, b *Buffer, stored []byte) map[byte]string {
	spec := &storeapi.ReadSpec{Storage: plainTable.Storage, Token: 1, Key: []byte("k")}
	own, _, err := b.own(spec, nil, b.last)
	if err != nil {
		t.Fatal(err)
	}
	page, err := overlay(spec, [][]byte{stored}, own, nil, stamp)
	if err != nil {
		t.Fatal(err)
	}
	partitions, _, err := row.PageMutations(plainTable.Storage, page)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[byte]string{}
	for _, m := range partitions {
		header, err := row.DecodeHeader(m.Header)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range m.Rows {
			v := row.View(row.Shadow(nil, e.Fragment, header.Covering(e.Clustering)))
			if c, ok := v.Find(1); ok && c.LiveAt(second) {
				rows[e.Clustering[0]] = string(c.Value)
			}
		}
	}
	return rows
}

// The stored rows are dated far ahead, and all writes have one timestamp: only their order may decide.
func TestATransactionSeesItsWritesUpToASavepoint(t *testing.T) {
	stored := pageOf(fragmentOf(0, cell(2*stamp, "x")), fragmentOf(0, cell(2*stamp, "y")))
	rapid.Check(t, func(t *rapid.T) {
		b, want := newBuffer(), map[byte]string{0: "x", 1: "y"}
		defer b.Close()
		mark, saved, savedBytes := b.Mark(), maps.Clone(want), 0
		for i := range rapid.IntRange(1, 20).Draw(t, "steps") {
			var writes []coordinator.Write
			switch key := rapid.ByteRange(0, 3).Draw(t, "row"); rapid.IntRange(0, 5).Draw(t, "step") {
			case 0:
				mark, saved, savedBytes = b.Mark(), maps.Clone(want), b.bytes
			case 1:
				b.RollBackTo(mark)
				if want = maps.Clone(saved); b.bytes != savedBytes {
					t.Fatalf("%d bytes count after the rollback, and %d did at the savepoint", b.bytes, savedBytes)
				}
			case 2:
				writes = append(writes, rowWrite(key, fragmentOf(1)))
				delete(want, key)
			case 3:
				writes = append(writes, writeOf(row.Mutation{Header: (&row.Header{Deletion: 1}).Append(nil)}))
				clear(want)
			default:
				want[key] = fmt.Sprint(99 - i) // in a tie, the earlier and greater value would win
				writes = append(writes, rowWrite(key, fragmentOf(0, cell(1, want[key]))))
			}
			if err := b.add(writes, false); err != nil {
				t.Fatal(err)
			}
			if got := seen(t, b, stored); !maps.Equal(got, want) {
				t.Fatalf("sees %v, want %v", got, want)
			}
		}
	})
}

func TestARequestThatOverflowsBuffersNothing(t *testing.T) {
	b := newBuffer()
	defer b.Close()
	small, large := fragmentOf(0, cell(1, "v")), fragmentOf(0, cell(1, string(make([]byte, 4096))))
	if err := b.add([]coordinator.Write{rowWrite(0, small), rowWrite(1, large)}, false); !isOverflow(err) || b.Pending() {
		t.Errorf("got %v; writes are pending: %t", err, b.Pending())
	}
}

// Two pages of one read must cover each row of its slices exactly once, or COMMIT would miss a conflict.
func TestPagesDivideAWindow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := []byte("k")
		bounds := rapid.SliceOfNDistinct(rapid.ByteRange(0, 9), 4, 4, rapid.ID).Draw(t, "bounds")
		slices.Sort(bounds)
		asked := window{{Start: bounds[:1], End: bounds[1:2]}, {Start: bounds[2:3], End: bounds[3:]}}
		spec := storeapi.ReadSpec{Key: key, Slices: asked, Reverse: rapid.Bool().Draw(t, "reverse")}
		stop := &row.Position{Key: key, Clustering: []byte{rapid.ByteRange(0, 9).Draw(t, "stop")}, Inclusive: rapid.Bool().Draw(t, "inclusive")}
		first := windowOf(&spec, key, stop)
		spec.After = stop
		rest := windowOf(&spec, key, nil)
		both := window(union(slices.Concat(first, rest)))
		for c := range byte(10) {
			at := []byte{c}
			wanted := bounds[0] <= c && c < bounds[1] || bounds[2] <= c && c < bounds[3]
			order := bytes.Compare(at, stop.Clustering)
			read := order == 0 && !stop.Inclusive || order != 0 && order < 0 != spec.Reverse
			if first.contains(at) != (wanted && read) || rest.contains(at) != (wanted && !read) || both.contains(at) != wanted {
				t.Fatalf("row %d: the first page has %v, the rest %v, and both %v", c, first, rest, both)
			}
		}
	})
}

func TestDigestsTellTheKindsOfChangeApart(t *testing.T) {
	b := newBuffer()
	defer b.Close()
	digestOf := func(rows ...[]byte) digest {
		c, err := b.validator.contentsOf(0, pageOf(rows...), nil, second, 5)
		if err != nil {
			t.Fatal(err)
		}
		return c.ofWindow(allRows)
	}
	value := cell(stamp, "v")
	read := fragmentOf(0, value)
	with := func(column row.ColumnID, kind row.Kind) []byte {
		return fragmentOf(0, value, row.Cell{Column: column, Kind: kind, Timestamp: stamp + 1})
	}
	for name, c := range map[string]struct {
		rows  [][]byte
		first aspect // that differs
	}{
		"another value":         {[][]byte{fragmentOf(0, cell(stamp, "w"))}, values},
		"a new row":             {[][]byte{read, read}, values},
		"the same value again":  {[][]byte{fragmentOf(0, cell(stamp+1, "v"))}, versions},
		"a recent tombstone":    {[][]byte{read, fragmentOf(stamp)}, versions},
		"FOR UPDATE":            {[][]byte{with(schema.UpdateLockColumn, row.Tombstone)}, updateLocks},
		"FOR SHARE":             {[][]byte{with(schema.ShareLockColumn, row.Tombstone)}, shareLocks},
		"a purgeable tombstone": {[][]byte{read, fragmentOf(1)}, aspects},
		"a column added since":  {[][]byte{with(5, row.Live)}, aspects},
	} {
		for a := range aspects {
			if got := digestOf(read).agrees(digestOf(c.rows...), a); got != (a < c.first) {
				t.Errorf("%s: agrees up to aspect %d is %t", name, a, got)
			}
		}
	}
}

func TestReadingARowDoesNotGrowWithItsWrites(t *testing.T) {
	const size, writes = 4096, 500
	large := row.Cell{Column: 2, Kind: row.Live, Timestamp: 1, Value: make([]byte, size)}
	h, stored := history(nil).with(0, fragmentOf(0, large), row.Merge), 0
	for n := int64(1); n <= writes; n++ {
		h = h.with(n, fragmentOf(0, cell(stampOf(n), fmt.Sprint(n))), row.Merge)
	}
	for n := int64(1); n <= writes; n++ {
		got, err := h.upTo(n, func(dst []byte, parts ...[]byte) ([]byte, error) {
			if len(parts) > 2+size/entryBytes {
				t.Fatalf("write %d requires %d fragments", n, len(parts))
			}
			return row.Merge(dst, parts...)
		})
		if err != nil || !bytes.Equal(got, fragmentOf(0, large, cell(stampOf(n), fmt.Sprint(n)))) {
			t.Fatalf("the row is wrong after write %d: %v", n, err)
		}
		stored += len(h[n].bytes)
	}
	if stored > 2*entryBytes*writes {
		t.Errorf("the writes take %d bytes", stored)
	}
}

func TestPagesOfARangeHaveEachOwnRowOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b, small := newBuffer(), rapid.ByteRange(0, 5)
		defer b.Close()
		bound := func() *storeapi.Bound {
			key := small.Draw(t, "key")
			return &storeapi.Bound{Token: vnodes.Token(key / 2), Key: []byte{key}}
		}
		spec := storeapi.ReadSpec{
			Storage: plainTable.Storage, Now: second, RowLimit: rapid.IntRange(0, 3).Draw(t, "limit"),
			Range: vnodes.Range{Start: bound().Token - 2, End: bound().Token + 1}, Reverse: rapid.Bool().Draw(t, "reverse"),
			Slices: window{{Start: []byte{0}, End: []byte{2}}, {Start: []byte{3}}},
			Within: &storeapi.Within{Descending: rapid.Bool().Draw(t, "descending")},
		}
		if rapid.Bool().Draw(t, "bounded") {
			spec.Within.Low, spec.Within.High = bound(), bound()
		}
		got, want := map[[2]byte]int{}, map[[2]byte]int{}
		for range rapid.IntRange(1, 30).Draw(t, "writes") {
			at, clustering := bound(), small.Draw(t, "row")
			w := rowWrite(clustering, fragmentOf(0, cell(1, "v")))
			w.Mutation.Token, w.Mutation.Key = at.Token, at.Key
			if err := b.add([]coordinator.Write{w}, false); err != nil {
				t.Fatal(err)
			}
			if spec.Reaches(at.Token, at.Key) && clustering != 2 {
				want[[2]byte{at.Key[0], clustering}] = 1
			}
		}
		for more := true; more; more = spec.After != nil {
			own, stop, err := b.own(&spec, nil, math.MaxInt64)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range own {
				for _, e := range m.Rows {
					got[[2]byte{m.Key[0], e.Clustering[0]}]++
				}
			}
			spec.After = stop
		}
		if !maps.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}

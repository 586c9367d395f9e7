package distributed

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// fakeReplica has a partition for each token, with a header and some rows. A byte of content stands for the cells.
type fakeReplica struct {
	partitions map[vnodes.Token]fakePartition
	pageRows   int
	read       int // rows
}

type fakePartition struct {
	deleted int64 // the timestamp of its tombstone; 0: none
	rows    int
	content byte
}

func (f *fakeReplica) page(in vnodes.Range, after *row.Position) []byte {
	var w row.PageWriter
	w.Reset(nil)
	left := f.pageRows
	for _, token := range slices.Sorted(maps.Keys(f.partitions)) {
		if !in.Contains(token) || after != nil && token < after.Token {
			continue
		}
		p, key := f.partitions[token], []byte{byte(token)}
		var header []byte
		if p.deleted != 0 {
			header = (&row.Header{Deletion: p.deleted}).Append(nil)
		}
		w.Partition(token, key, header)
		for i := range p.rows {
			clustering := []byte{byte(i >> 16), byte(i >> 8), byte(i)}
			if after != nil && token == after.Token && slices.Compare(clustering, after.Clustering) <= 0 {
				continue
			}
			w.Row(clustering, []byte{p.content})
			if f.read, left = f.read+1, left-1; left == 0 {
				return w.Finish(&row.Position{Token: token, Key: key, Clustering: clustering})
			}
		}
	}
	return w.Finish(nil)
}

func (f *fakeReplica) refresh(old sums, in vnodes.Range, run int64, changed ...vnodes.Token) sums {
	return (&summer{read: f.page}).refresh(old, in, changed, run)
}

// Two replicas with different histories and page sizes: their sums differ exactly around the partitions that do.
func TestSumsFindWhatDiffers(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, in := range []vnodes.Range{{Start: -200, End: 200}, {Start: 5, End: 6}, {Start: -1, End: 1}, {Start: 0, End: 3}} {
		a := &fakeReplica{partitions: map[vnodes.Token]fakePartition{}, pageRows: 7}
		b := &fakeReplica{partitions: map[vnodes.Token]fakePartition{}, pageRows: 100}
		ofA, ofB := unreadSums(in), unreadSums(in)
		for range 200 {
			token := in.Start + 1 + vnodes.Token(r.Int64N(int64(in.End-in.Start)))
			p := fakePartition{r.Int64N(3), r.IntN(4) * r.IntN(4), byte(r.IntN(2))}
			if p.rows == 0 {
				p.content = 0
			}
			if a.partitions[token] = p; r.IntN(20) > 0 {
				b.partitions[token] = p
			}
			ofA, ofB = a.refresh(ofA, in, 0, token), b.refresh(ofB, in, 0, token)
			if err := ofA.check(in); err != nil || !ofA.total().equal(a.refresh(unreadSums(in), in, 0).total()) {
				t.Fatalf("%v: the sums are not those of a fresh read: %v", in, err)
			}
			var want []vnodes.Token
			for token, p := range a.partitions {
				if p != b.partitions[token] {
					want = append(want, token)
				}
			}
			for _, d := range ofA.differences(ofB, in.Start) {
				left := slices.DeleteFunc(slices.Clone(want), d.Contains)
				if len(left) == len(want) {
					t.Fatalf("%v: nothing differs in %v", in, d)
				}
				want = left
			}
			if len(want) > 0 {
				t.Fatalf("%v: the differences at %v were missed", in, want)
			}
		}
	}
}

func TestALargePartitionIsSummedOnceForAQuery(t *testing.T) {
	in := vnodes.Range{Start: 0, End: 1}
	f := &fakeReplica{partitions: map[vnodes.Token]fakePartition{1: {rows: pageRows + 1}}, pageRows: 2 * maxSummedRows}
	s := f.refresh(unreadSums(in), in, 10)
	if s = f.refresh(s, in, 10, 1); f.read != pageRows+1 || !s.total().Unknown {
		t.Errorf("in the same query: %d rows were read, %+v", f.read, s.total())
	}
	if s = f.refresh(s, in, 11); s.total().Unknown {
		t.Error("the next query has no sum")
	}
	f.partitions[1], f.pageRows = fakePartition{rows: maxSummedRows + 1}, maxSummedRows
	if s = f.refresh(s, in, 12, 1); len(s.differences(s, in.Start)) != 1 || s.total().Unread {
		t.Errorf("a partition beyond the limit: %+v", s.total())
	}
}

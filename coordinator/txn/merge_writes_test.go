package txn_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
)

// mergeOneByOne is the model of MergeWrites: each partition and each row keeps the place of its first write.
func mergeOneByOne(t *testing.T, writes []coordinator.Write) (out []coordinator.Write) {
	for _, w := range writes {
		at := slices.IndexFunc(out, func(o coordinator.Write) bool {
			return o.Mutation.Storage == w.Mutation.Storage && string(o.Mutation.Key) == string(w.Mutation.Key)
		})
		if at < 0 {
			at, out = len(out), append(out, coordinator.Write{Mutation: row.Mutation{Storage: w.Mutation.Storage, Key: w.Mutation.Key}})
		}
		m := &out[at].Mutation
		for _, e := range w.Mutation.Rows {
			i := slices.IndexFunc(m.Rows, func(o row.Entry) bool { return string(o.Clustering) == string(e.Clustering) })
			if i < 0 {
				m.Rows = append(m.Rows, e)
				continue
			}
			var err error
			if m.Rows[i].Fragment, err = row.Merge(nil, m.Rows[i].Fragment, e.Fragment); err != nil {
				t.Fatal(err)
			}
		}
	}
	return out
}

func TestMergedWritesKeepTheOrderOfFirstWrites(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		writes := make([]coordinator.Write, random.IntN(30))
		for i := range writes {
			m := row.Mutation{Storage: row.StorageID(random.IntN(2)), Key: []byte{byte(random.IntN(6))}}
			for _, size := range random.Perm(4)[:random.IntN(3)] {
				var b row.Builder
				b.Add(row.Cell{Column: row.ColumnID(1 + random.IntN(3)), Timestamp: random.Int64N(5), Value: []byte{byte(i)}})
				m.Rows = append(m.Rows, row.Entry{Clustering: slices.Clone([][]byte{nil, {0}, {0, 0}, {1}}[size]), Fragment: b.Append(nil)})
			}
			writes[i].Mutation = m
		}
		before, want := fmt.Sprint(writes), fmt.Sprint(mergeOneByOne(t, writes))
		got, err := txn.MergeWrites(writes)
		if err != nil || fmt.Sprint(got) != want || fmt.Sprint(writes) != before {
			t.Fatalf("%s gave %v, %v; want %s", before, got, err, want)
		}
	}
}

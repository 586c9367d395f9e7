package replica

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/storage"
)

// scannedStore has something happen at the end of each scan.
type scannedStore struct {
	*memStore
	then func()
}

func (s scannedStore) ScanSystemFrom(prefix, after string, f func(string, []byte) bool) error {
	defer s.then()
	return s.memStore.ScanSystemFrom(prefix, after, f)
}

// Rounds from before a start, from while a filter is built and from after are found; and it stays of use as they grow.
func TestNoStoredRoundIsFilteredOut(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		r, written := c.nodes[0].replica, 1
		name := func(i int) string { return roundName(testStorage, int64(i), []byte("k")) }
		entry := func(i int) storage.Pair { return new(round).promised(name(i)) }
		write := func() {
			if err := r.keep(name(written), &round{}, entry(written)); err != nil {
				t.Error(err)
			}
			written++
		}
		if err := r.Store.PutSystem(entry(0)); err != nil {
			t.Fatal(err)
		}
		r.Store = scannedStore{c.nodes[0].store, write}
		for _, more := range []int{0, 100, 4 * minStored} {
			for range more {
				write()
			}
			r.mayBeStored("")
			c.settle()
			inVain := 0
			for i := range written + 1000 {
				switch may := r.mayBeStored(name(i)); {
				case i < written && !may:
					t.Fatalf("round %d of %d is hidden", i, written)
				case i >= written && may:
					inVain++
				}
			}
			if inVain > 20 {
				t.Errorf("with %d stored, %d of 1,000 others are looked for", written, inVain)
			}
		}
	})
}

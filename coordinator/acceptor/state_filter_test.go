package acceptor

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// scannedStore keeps the names of its entries, and calls then at the end of each scan.
type scannedStore struct {
	Store
	names []string
	then  func()
}

func (s *scannedStore) PutSystem(pairs ...storeapi.Pair) error {
	for _, p := range pairs {
		s.names = append(s.names, p.Key)
	}
	return nil
}

func (s *scannedStore) ScanSystemFrom(prefix, after string, f func(string, []byte) bool) error {
	defer s.then()
	for _, name := range s.names {
		if strings.HasPrefix(name, prefix) && name > after && !f(name, nil) {
			break
		}
	}
	return nil
}

// Rounds from before a start, from while a filter is built and from after are found; and it stays of use as they grow.
func TestNoStoredRoundIsFilteredOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &scannedStore{}
		a, written := newAcceptor(store), 1
		name := func(i int) string { return roundName(testStorage, int64(i), []byte("k")) }
		entry := func(i int) storeapi.Pair { return new(round).promised(name(i)) }
		write := func() {
			if err := a.states.save(name(written), &round{}, entry(written)); err != nil {
				t.Error(err)
			}
			written++
		}
		if err := a.Store.PutSystem(entry(0)); err != nil {
			t.Fatal(err)
		}
		store.then = write
		for _, more := range []int{0, 100, 4 * minStored} {
			for range more {
				write()
			}
			a.states.filter.mayHave("")
			synctest.Wait()
			inVain := 0
			for i := range written + 1000 {
				switch may := a.states.filter.mayHave(name(i)); {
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

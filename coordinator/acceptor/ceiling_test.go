package acceptor

import (
	"encoding/hex"
	"errors"
	"maps"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestFormatOfBounds(t *testing.T) {
	all := tableBounds{7: {Ceiling: 3, Floor: 2, Forgotten: 1}}
	raw := all.encode()
	if got := hex.EncodeToString(raw); got != "01"+"00000007"+"0000000000000003"+"0000000000000002"+"0000000000000001" {
		t.Errorf("encoded as %s", got)
	}
	if back, err := decodeBounds(raw); err != nil || !maps.Equal(back, all) {
		t.Errorf("decoded as %v, %v", back, err)
	}
	for _, bad := range [][]byte{raw[:len(raw)-1], append([]byte{2}, raw[1:]...)} {
		if _, err := decodeBounds(bad); !errors.Is(err, row.ErrCorrupt) {
			t.Errorf("%x: %v", bad, err)
		}
	}
}

// watchedStore calls put in the place of a write.
type watchedStore struct {
	Store
	put func() error
}

func (s *watchedStore) PutSystem(...storage.Pair) error { return s.put() }

func TestAPublishedCeilingIsSynced(t *testing.T) {
	store := &watchedStore{}
	a := newAcceptor(store)
	for _, c := range []struct {
		to, during, after uint64
		err               error
	}{{5, 0, 5, nil}, {9, 5, 5, storage.ErrClosed}, {9, 5, 9, nil}, {0, 0, 0, nil}} {
		var during uint64
		store.put = func() error {
			during = a.bounds.of(testStorage).Ceiling
			return c.err
		}
		err := a.bounds.change(func(all tableBounds) { all[testStorage] = bounds{Ceiling: c.to} })
		if after := a.bounds.of(testStorage).Ceiling; during != c.during || after != c.after || !errors.Is(err, c.err) {
			t.Errorf("%+v: %d during the write, %d after it, %v", c, during, after, err)
		}
	}
}

package core

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sieve walks the entries of ReadSpec.Local.Also beside those that lead: both are in the table's order. To see that an entry is absent costs a fraction of reading its row.
type sieve struct {
	index *Index
	it    lend.Iterator
	key   []byte // the term and its marker, which are head bytes; then the last place asked for
	head  int
	ok    bool
}

// openSieve gives the matcher one, if the index is built. REQUIRES: the rows' iterator was made before.
func (m *Matcher) openSieve(from Source, t *Table, also *storeapi.Match) error {
	indexes := t.Indexes.Load()
	if also == nil || indexes == nil {
		return nil
	}
	i := slices.IndexFunc(*indexes, func(x *Index) bool { return x.ID == also.Index && x.Static == m.Index.Static && x.Ready.Load() })
	if i < 0 || !fault.IndexIntersection.Take() {
		return nil
	}
	term := (*indexes)[i].AppendTerm(nil, also.Value)
	it, err := lend.Iter(from.NewIter(&pebble.IterOptions{LowerBound: term, UpperBound: keys.AppendPrefixEnd(nil, term)}))
	if err == nil {
		m.sieve = &sieve{index: (*indexes)[i], it: it, key: append(term, keys.MarkerRow), head: len(term) + 1, ok: it.First()}
	}
	return err
}

// lacks reports whether the row at a place has no entry. REQUIRES: places ascend.
func (s *sieve) lacks(place []byte) bool {
	if s == nil {
		return false
	}
	if s.key = append(s.key[:s.head], place...); s.ok && bytes.Compare(s.it.Key(), s.key) < 0 {
		s.ok = s.it.SeekGE(s.key)
	}
	return !s.ok || !bytes.Equal(s.it.Key(), s.key)
}

// close gives the error that ended the walk, if one did.
func (s *sieve) close() error {
	if s == nil {
		return nil
	}
	return s.it.Close()
}

package core

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// narrow applies Within to the reader's bounds.
func (r *reader) narrow(w *storeapi.Within) {
	if w.Low != nil {
		r.raiseLower(keys.AppendPrefix(r.seek[:0], r.spec.Storage, w.Low.Token, w.Low.Key))
	}
	if w.High != nil {
		r.lowerUpper(keys.AppendPrefix(r.seek[:0], r.spec.Storage, w.High.Token, w.High.Key))
	}
}

func (r *reader) raiseLower(key []byte) {
	if r.seek = key; bytes.Compare(key, r.lower) > 0 {
		r.lower = append(r.lower[:0], key...)
	}
}

func (r *reader) lowerUpper(key []byte) {
	if r.seek = key; bytes.Compare(key, r.upper) < 0 {
		r.upper = append(r.upper[:0], key...)
	}
}

// resumeDescending leaves out what a descending read has passed.
func (r *reader) resumeDescending(after *row.Position) {
	r.resumePrefix = keys.AppendPrefix(r.resumePrefix, r.spec.Storage, after.Token, after.Key)
	if after.Done {
		r.lowerUpper(append(r.seek[:0], r.resumePrefix...))
		r.resumePrefix = r.resumePrefix[:0]
		return
	}
	r.lowerUpper(keys.AppendPrefixEnd(r.seek[:0], r.resumePrefix))
	r.resumeInside(after)
}

// readDescending is readRange from the last partition to the first.
func (r *reader) readDescending(t *Table) error {
	from, to, resumed := r.from, r.to, r.resumed
	plain := !t.HasHeaders.Load() && len(r.spec.Slices) == 0 // the cursor was made before, so it has no header either
	for r.ok = r.firstPartition(func() bool { return r.cur.SeekLT(r.upper) }); r.ok && !r.stopped; {
		key, n := r.cur.Key(), 0
		if r.token, r.partitionKey, n = keys.Parse(r.partitionKey[:0], key); n == 0 || n == len(key) {
			return keys.UnknownMarker(key)
		}
		r.prefix = append(r.prefix[:0], key[:n]...)
		r.from, r.to, r.resumed = nil, nil, false
		if resumed && bytes.Equal(r.prefix, r.resumePrefix) {
			r.from, r.to, r.resumed = from, to, true
		}
		before, read, step := r.mark(), r.readWholeBehind, func() bool { return r.cur.SeekLT(r.prefix) }
		if plain && !r.resumed && len(key) == n+1 && key[n] == keys.MarkerRow && fault.OnlyRows.Take() {
			read, step = r.readOnlyRow, r.cur.Prev
		}
		if err := read(); err != nil {
			return err
		}
		r.nextPartition(before, step)
	}
	return nil
}

// readOnlyRow reads a partition whose only entry is under the cursor. That needs no seek.
func (r *reader) readOnlyRow() error {
	if err := r.beginPartition(); err != nil {
		return err
	}
	_, err := r.row([]byte{})
	r.writeCount()
	return err
}

// readWholeBehind reads the partition on whose last entry the cursor stands.
func (r *reader) readWholeBehind() error {
	if r.ok = r.cur.SeekGE(r.prefix); !r.ok { // the cursor failed, and says why when it is closed
		r.stopped = true
		return nil
	}
	if err := r.beginPartition(); err != nil {
		return err
	}
	if _, err := r.readRows(); err != nil {
		return err
	}
	r.work++ // also if it has no row in the slices
	return nil
}

// Ends returns the tokens and keys of the first and the last partition that a table has in a range. If it has none,
// their keys are empty. REQUIRES: the table is on disk, and the range does not wrap.
func (e *Store) Ends(id row.StorageID, r vnodes.Range) (first, last vnodes.Boundary, err error) {
	if err := e.Enter(); err != nil {
		return first, last, err
	}
	defer e.Leave()
	lower, upper := keys.AppendRangeBounds(nil, nil, id, r)
	it, err := lend.Iter(e.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	if err != nil {
		return first, last, err
	}
	here := func() vnodes.Boundary {
		token, key, _ := keys.Parse(nil, it.Key())
		return vnodes.Boundary{Token: token, Key: string(key)}
	}
	if it.First() {
		first = here()
	}
	if it.Valid() && it.Last() {
		last = here()
	}
	if err := it.Close(); err != nil {
		return first, last, e.ReadError("find the ends of a range", err)
	}
	return first, last, nil
}

package storage

import (
	"bytes"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// An index of a static column has an entry for a partition, without a clustering key. A partition whose statics have the value is read as if there were no index,
// dead rows included; of the others nothing is.

// takesWhole reports whether the partition that begins is found by its statics.
func (r *reader) takesWhole() bool {
	m := r.match
	if !m.index.Static {
		return false
	}
	r.work++
	m.skips = !m.passes(r.partitionKey, nil, r.header.Static, r.spec.Now)
	return !m.skips
}

// readFoundPartition reads the partition that an entry names.
func (r *reader) readFoundPartition(t *table, prefix []byte) error {
	r.prefix = append(r.prefix[:0], prefix...)
	if !bytes.Equal(r.prefix, r.resumePrefix) { // which comes first, if at all
		r.from, r.to, r.resumed = nil, nil, false
	}
	r.match.slots = append(r.match.slots, doubtSlot(t.id, r.token))
	r.work += entryWork
	r.ok = r.cur.seekGE(append(prefix, keys.MarkerHeader)) && bytes.HasPrefix(r.cur.key(), r.prefix)
	if err := r.beginPartition(); err != nil {
		return err
	}
	_, err := r.readRows()
	if !r.stopped && r.limitReached() {
		r.stopHere(nil)
	}
	return err
}

// firstStatics gives those of a page's first partition; nil: there are none.
func firstStatics(page []byte) (row.View, error) {
	var r row.PageReader
	r.Reset(page)
	_, err := r.Next()
	return r.Header.Static, err
}

package core

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// manyVersions of one key take about as long to pass as a seek does.
var manyVersions = sizes.Vary("core.manyVersions", 16, 1)

// versionWatch keeps a backward move from passing all versions of a row. Pebble meets them oldest first, and merges
// each. A forward seek begins with the newest, and ends at the last collapse (stripes/hot.go).
//
// Pebble shows each version's key to IterOptions.SkipPoint, and compares the move's limit after a skip. So the watch
// interrupts a move by raising the limit and skipping one version. The result of such a move is never used.
type versionWatch struct {
	skipPoint func(key []byte) bool // the method see, allocated once

	moving bool // a backward move is under way, and was not interrupted
	seen   int  // versions, in this move
	key    []byte
	limit  [keys.StorageBytes]byte
}

// watchVersions prepares the iterator of a read that moves backward.
func (r *reader) watchVersions() {
	if !r.spec.Reverse && !r.spec.Descending() || !direct.Enabled() {
		return
	}
	if r.versions == nil {
		r.versions = new(versionWatch)
		r.versions.skipPoint = r.versions.see
	}
	r.versions.moving = false
	r.bounds.SkipPoint, r.disk.versions = r.versions.skipPoint, r.versions
}

// begin starts a move, and returns its limit, which is below all keys. w may be nil.
func (w *versionWatch) begin() (limit []byte) {
	if w == nil {
		return nil
	}
	w.moving, w.seen, w.key = true, 0, w.key[:0]
	clear(w.limit[:])
	return w.limit[:]
}

// see samples the keys of a move, and interrupts it when two samples are equal.
func (w *versionWatch) see(key []byte) (skip bool) {
	if w.seen++; !w.moving || w.seen < manyVersions {
		return false
	}
	if !bytes.Equal(key, w.key) {
		w.seen, w.key = 0, append(w.key[:0], key...)
		return false
	}
	w.moving, w.limit = false, [keys.StorageBytes]byte{0xFF, 0xFF, 0xFF, 0xFF}
	return true
}

// end ends a move, and reports whether it was interrupted at w.key. w may be nil.
func (w *versionWatch) end() (interrupted bool) {
	if w != nil {
		interrupted, w.moving = !w.moving, false
	}
	return interrupted
}

func (c *pebbleCursor) SeekLT(key []byte) bool {
	return c.movedBack(c.it.SeekLTWithLimit(key, c.versions.begin()))
}

func (c *pebbleCursor) Prev() bool { return c.movedBack(c.it.PrevWithLimit(c.versions.begin())) }

// movedBack completes a backward move, and reports whether the cursor is on an entry.
func (c *pebbleCursor) movedBack(state pebble.IterValidityState) bool {
	for c.versions.end() {
		if c.it.Error() != nil {
			return c.ended()
		}
		key := c.versions.key
		if c.it.SeekGEWithLimit(key, append(key, 0)) == pebble.IterValid && bytes.Equal(c.it.Key(), key) {
			return true
		}
		if c.it.Error() != nil {
			return c.ended()
		}
		state = c.it.SeekLTWithLimit(bytes.Clone(key), c.versions.begin()) // the newest version has removed the row
	}
	return state == pebble.IterValid || c.ended()
}

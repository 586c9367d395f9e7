package storage

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/row"
)

// readPartition reads one partition: one seek where the table has no headers, or where the rows asked for begin near
// the header.
func (r *reader) readPartition(from source, t *table) error {
	r.token, r.partitionKey = r.spec.Token, append(r.partitionKey, r.spec.Key...)
	start := r.firstRow()
	if r.cur == &r.one {
		if r.ok = r.seekRow(start); t.headers.Load() { // the first header came meanwhile, and may be this partition's
			if err := errors.Join(r.cur.close(), r.openIterator(from, t)); err != nil {
				return err
			}
		}
	}
	switch {
	case r.cur == &r.one:
	case r.spec.Reverse:
		if t.headers.Load() {
			r.ok = r.cur.seekGE(append(append(r.seek[:0], r.prefix...), markerHeader))
		}
	case t.headers.Load() || len(start) == 0:
		r.ok = r.cur.seekPrefixGE(append(append(r.seek[:0], r.prefix...), markerHeader))
	default:
		r.ok = r.seekRow(start)
	}
	if err := r.beginPartition(); err != nil {
		return err
	}
	_, err := r.readRows()
	return err
}

// beginPartition takes the header, if the cursor stands on it, and goes on to the next entry.
func (r *reader) beginPartition() error {
	r.useHorizonOfPartition()
	r.partitionRows = 0
	if !r.clean { // most partitions have no header: don't pay for forgetting one
		r.header, r.shadowing, r.staticLive, r.headerBytes, r.clean = row.EmptyHeader, false, false, r.headerBytes[:0], true
	}
	if r.ok && r.cur.key()[len(r.prefix)] == markerHeader {
		value, err := r.cur.value()
		if err != nil {
			return err
		}
		r.size.see(r.token, len(value))
		r.work++
		r.clean = false
		r.headerBytes = append(r.headerBytes, value...)
		if r.header, err = row.DecodeHeader(r.headerBytes); err != nil {
			return fmt.Errorf("header of partition %x: %w", r.partitionKey, err)
		}
		if r.purge != nil {
			if first, _ := r.purge.HeaderDue(&r.header); first <= r.purge.Horizon {
				kept := r.purge.Header(&r.header)
				r.headerBytes = kept.Append(nil) // r.header stays whole: it covers the rows that no sweep has passed yet
			}
		}
		r.shadowing = r.header.Deletion != row.NoDeletion || len(r.header.Ranges) > 0
		r.staticLive = r.needLive && r.header.Static.LiveAt(r.spec.Now)
		if !r.spec.Reverse {
			r.ok = r.cur.next()
		}
	}
	if r.match != nil && !r.takesWhole() {
		r.match.header, r.staticLive = true, false
		return nil
	}
	r.w.Partition(r.token, r.partitionKey, r.shownHeader())
	return nil
}

// useHorizonOfPartition gives the reader's purge the horizon of the partition's token.
func (r *reader) useHorizonOfPartition() {
	if r.purge != nil && r.purge.Split != nil {
		r.purgeHere = *r.purge
		r.purgeHere.Horizon = r.purge.HorizonAt(r.token)
		r.purge = &r.purgeHere
	}
}

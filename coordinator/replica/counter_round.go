package replica

import (
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// counter is one round of one partition: what its rows hold, and what the round adds.
type counter struct {
	r      *Replica
	shards row.Counting
	static *held
	rows   map[string]*held // by clustering key
}

// held is a row, or the statics.
type held struct {
	row     row.View // as the store has it, with what the round has added so far
	covered int64    // the newest deletion of the partition that covers it
	written []byte   // what the round writes
}

// count works out what a request comes to: all of it or, with an error, nothing.
func (c *counter) count(one *counted) error {
	in, now := one.in, c.r.Clock.Now()
	h, err := row.DecodeHeader(in.Header)
	if err != nil {
		return err
	}
	if err := c.load(in, &h); err != nil {
		return err
	}
	overflows := func(e row.Entry) bool { return c.rows[string(e.Clustering)].overflows(e.Fragment) }
	if !one.alone && (len(h.Static) > 0 && c.static.overflows(h.Static) || slices.ContainsFunc(in.Rows, overflows)) {
		return errCounterOverflow
	}
	c.shards.Storage = in.Storage
	one.out = row.Mutation{Storage: in.Storage, Token: in.Token, Key: in.Key}
	if one.alone { // covers what is here, and what the same request adds to it
		if h.Deletion != row.NoDeletion {
			h.Deletion = now
		}
		for i := range h.Ranges {
			h.Ranges[i].Timestamp = now
		}
	}
	if len(h.Static) > 0 {
		if h.Static, err = c.add(c.static, h.Static, now); err != nil {
			return err
		}
	}
	one.out.Header = h.Append(nil)
	for _, e := range in.Rows {
		if h.Covering(e.Clustering) != row.NoDeletion {
			continue
		}
		fragment, err := c.add(c.rows[string(e.Clustering)], e.Fragment, now)
		if err != nil {
			return err
		}
		one.out.Rows = append(one.out.Rows, row.Entry{Clustering: e.Clustering, Fragment: fragment})
	}
	return nil
}

var errCounterOverflow = errors.New("integer overflow: the update would take a counter beyond 64 bits, so it was not applied")

// overflows reports whether an increment takes a counter out of its range, by the shards that this replica has.
func (at *held) overflows(fragment row.View) bool {
	x, old := fragment.Index(), at.row.Index()
	for i := 0; i < x.Len() && x.Deletion() == row.NoDeletion; i++ {
		cell := x.At(i)
		if was, ok := old.Find(cell.Column); ok && cell.Kind == row.Counter && was.Kind == row.Counter {
			total, by := row.CounterSum(was.Value), row.CounterSum(cell.Value)
			if (total+by > total) != (by > 0) {
				return true
			}
		}
	}
	return false
}

// load reads what a request needs and the round has not read yet. What can fail does so here, before anything is added.
func (c *counter) load(in *row.Mutation, h *row.Header) (err error) {
	if len(h.Static) > 0 && c.static == nil {
		if c.static, err = c.read(in, nil, true); err != nil {
			return err
		}
	}
	var overlap workers.Overlap
	for i, e := range in.Rows {
		if n := overlap.Next(len(in.Rows) - i); n > 0 {
			c.loadWave(&overlap, in, in.Rows[i:i+n])
		}
		if err := row.View(e.Fragment).Check(); err != nil {
			return err
		}
		if c.rows[string(e.Clustering)] != nil {
			continue
		}
		if c.rows[string(e.Clustering)], err = c.read(in, e.Clustering, false); err != nil {
			return err
		}
	}
	return nil
}

// loadWave reads some rows at the same time. It leaves those that fail to load, which reports the error.
func (c *counter) loadWave(overlap *workers.Overlap, in *row.Mutation, rows []row.Entry) {
	found, reader := make([]*held, len(rows)), &counter{r: c.r} // c stays on the stack
	overlap.Go(len(rows), func(k int) int {
		at, err := reader.read(in, rows[k].Clustering, false)
		if err != nil {
			return 0
		}
		found[k] = at
		return len(at.row)
	})
	for k, at := range found {
		if name := string(rows[k].Clustering); at != nil && c.rows[name] == nil {
			c.rows[name] = at
		}
	}
}

// read reads one row, or the statics, which come with any row, also one that isn't there. What ReadCached leaves out are writes that are not acknowledged yet: none of
// them is this lane's.
func (c *counter) read(in *row.Mutation, clustering []byte, static bool) (*held, error) {
	spec := storeapi.ReadSpec{Storage: in.Storage, Token: in.Token, Key: in.Key, Now: c.r.Clock.Seconds(),
		Slices: []storeapi.Slice{{Start: append([]byte{}, clustering...), End: append(slices.Clone(clustering), 0)}}}
	page, ok := c.r.Store.ReadCached(&spec, nil)
	if !ok {
		var err error
		if page, err = c.r.Store.Read(context.Background(), &spec, nil); err != nil {
			return nil, err
		}
	}
	at := &held{covered: row.NoDeletion}
	var reader row.PageReader
	for reader.Reset(page); ; {
		event, err := reader.Next()
		switch {
		case err != nil || event == row.PageEnd:
			return at, err
		case event == row.PagePartition && static:
			at.row, at.covered = reader.Header.Static, reader.Header.Deletion
		case event == row.PagePartition:
			at.covered = reader.Header.Covering(clustering)
		case event == row.PageRow && !static:
			at.row = reader.Row
		}
	}
}

// add counts a fragment over a row, and gives what came out.
func (c *counter) add(at *held, fragment row.View, now int64) ([]byte, error) {
	out := c.shards.Append(nil, fragment, at.row, at.covered, now)
	if newest := row.View(out).MaxTimestamp(); newest > now {
		_ = c.r.Clock.Update(newest) // the row was written by a clock ahead of this one; one that is too far ahead is not followed
	}
	merged, err := row.Merge(nil, at.row, out)
	if err != nil {
		return nil, err
	}
	at.row = merged
	at.written, err = row.Merge(nil, at.written, out)
	return out, err
}

// written is all that a round writes, as one mutation.
func (c *counter) written(round []*counted) row.Mutation {
	out := round[0].out
	if len(round) == 1 {
		return out
	}
	if out.Header, out.Rows = nil, nil; c.static != nil {
		h := row.EmptyHeader
		h.Static = c.static.written
		out.Header = h.Append(nil)
	}
	for clustering, at := range c.rows {
		if len(at.written) > 0 {
			out.Rows = append(out.Rows, row.Entry{Clustering: []byte(clustering), Fragment: at.written})
		}
	}
	slices.SortFunc(out.Rows, func(a, b row.Entry) int { return slices.Compare(a.Clustering, b.Clustering) }) // the same bytes each time, for who repeats a run
	return out
}

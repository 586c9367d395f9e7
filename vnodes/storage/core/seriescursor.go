package core

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// fewSeriesRows is the largest limit for which a read decodes chunks in small steps.
var fewSeriesRows = sizes.Vary("core.fewSeriesRows", 32, 1)

// seriesCursor shows a series table under the keys of an ordinary one, so that read.go serves both.
//
// Every series begins with a header entry, which is empty if the series has no header. So going to a series reads none
// of its rows, and a series without rows in the read's slices counts as work. SeekLT and prev stay inside the series.
type seriesCursor struct {
	w     *seriesstore.Walk
	id    row.StorageID
	upper []byte
	one   bool // only the series that is sought: the others are not listed
	few   bool // the read is likely to take few rows of a series

	after, until *row.Position // of a forward read that begins or ends inside a series; nil: it doesn't

	entry  []byte // the key under the cursor
	prefix int    // where its marker is; 0: the cursor stands nowhere
	bound  []byte
	rows   []row.Entry // from the one under the cursor on, in the walk's order; empty: it stands on the header
	room   []byte
}

func (c *seriesCursor) open(ctx context.Context, from Source, t *Table, spec *storeapi.ReadSpec, upper []byte) (err error) {
	var in series.Span
	if n := len(spec.Slices); n > 0 {
		in = series.Span{Start: spec.Slices[0].Start, End: spec.Slices[n-1].End}
	}
	c.id, c.upper, c.one, c.prefix, c.rows = t.ID, upper, spec.Key != nil, 0, nil
	c.few = spec.NoRows || len(spec.Slices) > 1 || spec.RowLimit > 0 && spec.RowLimit <= fewSeriesRows ||
		spec.PartitionRows > 0 && spec.PartitionRows <= fewSeriesRows
	if c.after, c.until = nil, nil; !spec.Reverse && spec.Match == nil {
		c.after, c.until = spec.After, spec.Local.Until
	}
	c.w, err = seriesstore.NewWalk(ctx, from, t.Series, &t.HasHeaders, in, spec.Keys, spec.Range.End)
	return err
}

func (c *seriesCursor) Close() error {
	w := c.w
	c.w, c.upper, c.rows, c.after, c.until = nil, nil, nil, nil, nil
	return w.Close()
}

// beginRows begins the series' rows from a key on. It leaves out those before and behind the page, which would be
// decoded only to be skipped.
func (c *seriesCursor) beginRows(from []byte) {
	in := series.Span{Start: from}
	inside := func(p *row.Position) bool {
		return p != nil && !p.Done && (c.one || p.Token == c.w.Name.Token && bytes.Equal(p.Key, c.w.Name.Key))
	}
	if from == nil && inside(c.after) {
		in.Start = c.after.Clustering
	}
	if !c.one && inside(c.until) {
		in.End = Behind(c.until.Clustering)
	}
	c.w.BeginRows(in, false, c.few)
}

// locate splits a key or a bound of an ordinary table into the first series that may have a key at or after it, and what
// follows that series' prefix. It reports false behind the table's end.
func (c *seriesCursor) locate(key []byte) (name series.Name, rest []byte, ok bool) {
	if len(key) < keys.FixedBytes {
		return name, nil, false
	}
	name.Token, c.room = vnodes.Token(binary.BigEndian.Uint64(key[keys.StorageBytes:])^keys.SignBit), c.room[:0]
	for i := keys.FixedBytes; i < len(key); i++ {
		if key[i] != 0 {
			c.room = append(c.room, key[i])
			continue
		}
		if i++; key[i] == keys.Terminator[1] {
			rest = key[i+1:]
			break
		}
		c.room = append(c.room, 0) // an escaped zero, or the end of a prefix: the next name is this one with a zero
	}
	name.Key = c.room
	return name, rest, true
}

// isIn reports whether a key is one of the current series.
func (c *seriesCursor) isIn(key []byte) bool {
	return c.prefix > 0 && bytes.HasPrefix(key, c.entry[:c.prefix])
}

// atHeader stands on the header of the walk's series.
func (c *seriesCursor) atHeader() bool {
	c.entry = append(keys.AppendPrefix(c.entry[:0], c.id, c.w.Name.Token, c.w.Name.Key), keys.MarkerHeader)
	c.prefix, c.rows = len(c.entry)-1, nil
	return c.w.Err == nil && bytes.Compare(c.entry, c.upper) < 0
}

// atRow stands on the next row of the walk, and reports false if it has none.
func (c *seriesCursor) atRow() bool {
	if len(c.rows) == 0 {
		if c.rows = c.w.Next().Rows; len(c.rows) == 0 {
			return false
		}
	}
	c.entry = append(append(c.entry[:c.prefix], keys.MarkerRow), c.rows[0].Clustering...)
	return true
}

// forward stands on the next row, or else on the next series.
func (c *seriesCursor) forward() bool {
	if c.atRow() {
		return bytes.Compare(c.entry, c.upper) < 0
	}
	return c.NextPrefix()
}

func (c *seriesCursor) SeekPrefixGE(key []byte) bool { return c.SeekGE(key) }

func (c *seriesCursor) SeekGE(key []byte) bool {
	if !c.isIn(key) {
		name, _, ok := c.locate(key)
		if c.prefix = 0; ok && c.one {
			c.w.GoTo(name)
		} else if !ok || !c.w.SeekSeries(name) {
			return false
		}
		if !c.atHeader() {
			return false
		}
		if !c.isIn(key) {
			return true
		}
	}
	rest := key[c.prefix:]
	if len(rest) == 0 || rest[0] == keys.MarkerHeader {
		return c.atHeader()
	}
	return c.seekRow(rest[1:])
}

// seekRow goes to the series' first row at or after a key: among the decoded rows, if it is there.
func (c *seriesCursor) seekRow(clustering []byte) bool {
	i, _ := slices.BinarySearchFunc(c.rows, clustering, func(e row.Entry, key []byte) int {
		return bytes.Compare(e.Clustering, key)
	})
	if !c.w.Reverse && i > 0 && i < len(c.rows) {
		c.rows = c.rows[i:]
		return c.forward()
	}
	c.bound, c.rows = append(c.bound[:0], clustering...), nil
	c.beginRows(c.bound)
	return c.forward()
}

func (c *seriesCursor) Next() bool {
	if len(c.rows) == 0 {
		c.beginRows(nil)
	} else {
		c.rows = c.rows[1:]
	}
	return c.forward()
}

func (c *seriesCursor) NextPrefix() bool {
	c.prefix, c.rows = 0, nil
	return !c.one && c.w.NextSeries() && c.atHeader()
}

// SeekLT takes a row's key, or the end of a partition's keys.
func (c *seriesCursor) SeekLT(key []byte) bool {
	if bytes.Compare(key, c.upper) > 0 {
		key = c.upper
	}
	name, rest, _ := c.locate(key)
	var in series.Span
	if len(rest) > 0 {
		c.bound = append(c.bound[:0], rest...)
		in.End = c.bound[1:]
	} else {
		name.Key = name.Key[:len(name.Key)-1]
	}
	if c.prefix == 0 || name.Compare(c.w.Name) != 0 {
		c.w.GoTo(name)
	}
	if !c.atHeader() {
		return false
	}
	c.w.BeginRows(in, true, c.few)
	return c.atRow() || c.atHeader()
}

func (c *seriesCursor) Prev() bool {
	if len(c.rows) == 0 {
		return false
	}
	c.rows = c.rows[1:]
	return c.atRow() || c.atHeader()
}

func (c *seriesCursor) Key() []byte { return c.entry }

func (c *seriesCursor) Value() ([]byte, error) {
	if len(c.rows) > 0 {
		return c.rows[0].Fragment, nil
	}
	return c.w.Header(), c.w.Err
}

// OpenRowCursor is OpenCursor that shows the rows of any table.
func (e *storeState) OpenRowCursor(t *Table, lower, upper []byte) (Cursor, error) {
	if t.Series == nil {
		return e.OpenCursor(t, lower, upper, false)
	}
	c := new(seriesCursor)
	return c, c.open(context.Background(), e.DB, t, &storeapi.ReadSpec{}, upper)
}

// Behind is the first key after a row's.
func Behind(clustering []byte) []byte { return append(slices.Clip(clustering), 0) }

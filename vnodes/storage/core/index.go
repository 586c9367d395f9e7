package core

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/vectors"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// The key of an entry. It has no value, and fits the comparer as a row's key does (keys/keys.go), with the term in the place of the partition key:
//
//	| index u32 BE | 0 u64 | term, escaped, 0x00 0x01 | 2 u8 | token u64 BE, sign bit flipped | partition key, escaped, 0x00 0x01 | clustering |
//	'--------- prefix: one term ----------------------'        '------------ the row's key, without table and marker -----------------------'
//
// So the entries of a term have the order of the table. No partition has the token that is written as 0.

// Index is an Index that the engine keeps.
type Index struct {
	storeapi.Index
	*IndexState
	Vectors *vectors.Index // with Vector
}

// IndexState outlasts changes of the schema that leave the index as it is.
type IndexState struct {
	Ready    atomic.Bool   // all rows have their entries
	Gone     atomic.Bool   // the index was dropped: its entries may be, too
	Progress atomic.Uint64 // how many tokens its build has passed
	since    time.Time     // when this process heard of it
	Sweeper  PartState
}

// AppendTerm appends the prefix that all entries of a value share.
func (x *Index) AppendTerm(dst, value []byte) []byte {
	// The term is encoded in dst's spare room, because an array that Term is given would be allocated.
	const usualOverhead = 32 // of the prefix, and of the term beyond its value
	dst = slices.Grow(dst, min(len(value), storeapi.MaxTermBytes)+usualOverhead)
	var term [storeapi.MaxTermBytes]byte
	n := copy(term[:], x.Term(dst[len(dst):], value))
	return keys.AppendPrefix(dst, x.ID, vnodes.MinToken, term[:n])
}

// AddEntries adds the entries of a row's cells, or of a partition's statics, to a batch. prefix is the partition's. key is scratch, which it gives back.
func AddEntries(b *pebble.Batch, indexes []*Index, static bool, key, prefix, partition, clustering []byte, v row.View) []byte {
	for _, x := range indexes {
		if x.Static != static || x.Vector != nil {
			continue
		}
		key = x.Entries(key, prefix, partition, clustering, v, func(key, value []byte) {
			_ = b.Set(key, value, nil) // fails only for indexed batches
		})
	}
	return key
}

// ever is a time at which no cell has expired. Entries are kept by it: a reader may name any time.
const ever = row.Ever

// ValuesOf appends what an index finds a row by.
func (x *Index) ValuesOf(dst [][]byte, partition, clustering []byte, v row.View, now int64) [][]byte {
	if x.Values != nil {
		return x.Values(partition, clustering, v, now)
	}
	if cell, ok := v.Find(x.Column); ok && cell.LiveAt(now) {
		return append(dst, cell.Value)
	}
	return dst
}

// Entries calls f with each entry of a row, or of a fragment. key is scratch, which it gives back.
func (x *Index) Entries(key, prefix, partition, clustering []byte, v row.View, f func(key, value []byte)) []byte {
	if x.Place != nil {
		if at, ok := x.Place(partition, clustering, v, ever); ok {
			key = x.appendPlace(key[:0], &at)
			n := len(key)
			key = append(append(key, prefix[keys.StorageBytes:]...), clustering...)
			f(key[:n], key[n:])
		}
		return key
	}
	if x.OnlyValue != nil && len(v) > 0 && !v.HasExpiry() && fault.OnlyTerm.Take() {
		if value := x.OnlyValue(key, partition, clustering, v, ever); value != nil {
			key = append(key[:0], value...)
			key = x.appendEntry(key, key, prefix, clustering)
			f(key[len(value):], nil)
		}
		return key
	}
	var one [1][]byte
	for _, value := range x.ValuesOf(one[:0], partition, clustering, v, ever) {
		key = x.appendEntry(key[:0], value, prefix, clustering)
		f(key, nil)
	}
	return key
}

// appendEntry appends the key of a value's entry for a row. prefix is that of the row's partition.
func (x *Index) appendEntry(dst, value, prefix, clustering []byte) []byte {
	dst = append(x.AppendTerm(dst, value), keys.MarkerRow)
	return append(append(dst, prefix[keys.StorageBytes:]...), clustering...)
}

// addEntries adds the entries of what is in the batch.
func (w *write) addEntries(tables *TableSet, ms []row.Mutation) {
	var key []byte
	var all *[]*Index  // of the last mutation's table
	var blind []*Index // those of them without ReadsRows
	w.vectors = vectors.Writes{}
	for i := range ms {
		m := &ms[i]
		indexes := tables.Get(m.Storage).Indexes.Load()
		if indexes == nil {
			continue
		}
		w.indexed = true
		if readsRows := func(x *Index) bool { return x.ReadsRows }; indexes != all {
			if all, blind = indexes, *indexes; slices.ContainsFunc(blind, readsRows) {
				blind = slices.DeleteFunc(slices.Clone(blind), readsRows)
			}
		}
		w.prefix = keys.AppendPrefix(w.prefix[:0], m.Storage, m.Token, m.Key)
		if len(m.Header) > 0 {
			header, _ := row.DecodeHeader(m.Header) // one that can't be read has no cells to be found by
			key = AddEntries(w.batch, blind, true, key, w.prefix, m.Key, nil, header.Static)
		}
		for j := range m.Rows {
			key = AddEntries(w.batch, blind, false, key, w.prefix, m.Key, m.Rows[j].Clustering, m.Rows[j].Fragment)
			for _, x := range blind {
				if x.Vector != nil {
					w.vectors.Add(x.Vectors, w.batch, w.prefix, &m.Rows[j])
				}
			}
		}
	}
}

// setIndexes gives the tables their indexes. A write that was encoded before sees next when it looks again (admitAgain).
// REQUIRES: Store.mu; next is not shown yet.
func (e *Store) setIndexes(old, next *TableSet, change *TableChange, former []*Index) error {
	next.Indexes = cloneOrMake(old.Indexes)
	for _, x := range former {
		delete(next.Indexes, x.ID)
	}
	lists := make(map[row.StorageID][]*Index)
	tags := make(map[row.StorageID][]*Index)
	for _, x := range change.Indexes {
		t := next.Get(x.Table)
		if t != nil && t.Series != nil && x.Static {
			tags[x.Table] = append(tags[x.Table], &Index{Index: x, IndexState: &IndexState{}}) // never ready, so no read looks for entries
		}
		if t == nil || t.Memory != nil || t.Series != nil {
			continue // memory tables and series tables are scanned
		}
		kept := &Index{Index: x, IndexState: &IndexState{since: time.Now()}}
		var keptVectors *vectors.Index
		if was := old.Indexes[x.ID]; was != nil && was.Table == x.Table && was.Column == x.Column && !was.Gone.Load() {
			kept.IndexState, keptVectors = was.IndexState, was.Vectors
		}
		if x.Vector != nil {
			if err := e.openVectors(kept, keptVectors); err != nil {
				return err
			}
		}
		next.Indexes[x.ID] = kept
		lists[x.Table] = append(lists[x.Table], kept)
	}
	for id := range change.Tables {
		t := next.Get(id)
		if t.Series != nil {
			t.tags.Store(new(tags[id]))
		}
		if list := lists[id]; list != nil {
			t.Indexes.Store(&list)
		} else if t.Indexes.Load() != nil {
			t.Indexes.Store(nil)
		}
	}
	for _, was := range former { // behind the lists: who reads by it sees that it is gone, and then finds it in none
		if now := next.Indexes[was.ID]; now == nil || now.IndexState != was.IndexState {
			was.Gone.Store(true)
			if was.Vector != nil {
				e.Vectors.Drop(was.Vectors)
			}
		}
	}
	return nil
}

// RebuildIndex starts the build of an index from the beginning. It ignores the ids of tables.
func (e *Store) RebuildIndex(id row.StorageID) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.Tables.Load()
	x := old.Indexes[id]
	if x == nil {
		return nil
	}
	x.Gone.Store(true) // a build that is under way stores no further progress
	b := e.DB.NewBatch()
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, IndexName(id)), nil) // fails only for indexed batches
	if err := e.Rewrite(b); err != nil {
		return err
	}
	next, change := *old, &TableChange{Tables: map[row.StorageID]TableKind{x.Table: OnDisk}}
	former := old.indexesOf(change)
	for _, each := range former {
		change.Indexes = append(change.Indexes, each.Index)
	}
	if err := e.setIndexes(old, &next, change, former); err != nil {
		return err
	}
	e.Tables.Store(&next)
	e.Hooks.Indexes.Build()
	e.Vectors.Wake()
	return nil
}

// Entry is one of an index or a view.
type Entry struct{ Key, Value []byte }

// Origin is where an entry's row lies: its key without table and marker.
func (x *Index) Origin(one Entry) []byte {
	if x.Place != nil {
		return one.Value
	}
	if x.Vector != nil {
		return vectors.OriginOf(one.Key)
	}
	return one.Key[keys.Split(one.Key)+1:]
}

func (t *Table) IndexList() []*Index {
	if list := t.Indexes.Load(); list != nil {
		return *list
	}
	return nil
}

// IndexName is the name of an index's entry.
func IndexName(id row.StorageID) string {
	return IndexPrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

func WalkKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, walkPrefix), uint32(id))
}

// The names of the engine's own entries about an index's build and its walks begin so.
const IndexPrefix, walkPrefix = "index/", "walk/"

// MissedMany stands for an unknown, large number of changes.
const MissedMany = 1 << 32

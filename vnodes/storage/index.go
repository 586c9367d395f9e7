package storage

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

// index is an Index that the engine keeps.
type index struct {
	storeapi.Index
	*indexState
	vectors *vectors.Index // with Vector
}

// indexState outlasts changes of the schema that leave the index as it is.
type indexState struct {
	ready   atomic.Bool   // all rows have their entries
	gone    atomic.Bool   // the index was dropped: its entries may be, too
	place   atomic.Uint64 // how many tokens its build has passed
	since   time.Time     // when this process heard of it
	sweeper partState
}

// appendTerm appends the prefix that all entries of a value share.
func (x *index) appendTerm(dst, value []byte) []byte {
	// The term is encoded in dst's spare room, because an array that Term is given would be allocated.
	const usualOverhead = 32 // of the prefix, and of the term beyond its value
	dst = slices.Grow(dst, min(len(value), storeapi.MaxTermBytes)+usualOverhead)
	var term [storeapi.MaxTermBytes]byte
	n := copy(term[:], x.Term(dst[len(dst):], value))
	return keys.AppendPrefix(dst, x.ID, vnodes.MinToken, term[:n])
}

// addEntries adds the entries of a row's cells, or of a partition's statics, to a batch. prefix is the partition's. key is scratch, which it gives back.
func addEntries(b *pebble.Batch, indexes []*index, static bool, key, prefix, partition, clustering []byte, v row.View) []byte {
	for _, x := range indexes {
		if x.Static != static || x.Vector != nil {
			continue
		}
		key = x.entries(key, prefix, partition, clustering, v, func(key, value []byte) {
			_ = b.Set(key, value, nil) // fails only for indexed batches
		})
	}
	return key
}

// ever is a time at which no cell has expired. Entries are kept by it: a reader may name any time.
const ever = row.Ever

// values appends what an index finds a row by.
func (x *index) values(dst [][]byte, partition, clustering []byte, v row.View, now int64) [][]byte {
	if x.Values != nil {
		return x.Values(partition, clustering, v, now)
	}
	if cell, ok := v.Find(x.Column); ok && cell.LiveAt(now) {
		return append(dst, cell.Value)
	}
	return dst
}

// entries calls f with each entry of a row, or of a fragment. key is scratch, which it gives back.
func (x *index) entries(key, prefix, partition, clustering []byte, v row.View, f func(key, value []byte)) []byte {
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
	for _, value := range x.values(one[:0], partition, clustering, v, ever) {
		key = x.appendEntry(key[:0], value, prefix, clustering)
		f(key, nil)
	}
	return key
}

// appendEntry appends the key of a value's entry for a row. prefix is that of the row's partition.
func (x *index) appendEntry(dst, value, prefix, clustering []byte) []byte {
	dst = append(x.appendTerm(dst, value), keys.MarkerRow)
	return append(append(dst, prefix[keys.StorageBytes:]...), clustering...)
}

// addEntries adds the entries of what is in the batch.
func (w *write) addEntries(tables *tableSet, ms []row.Mutation) {
	var key []byte
	var all *[]*index  // of the last mutation's table
	var blind []*index // those of them without ReadsRows
	w.vectors = vectors.Writes{}
	for i := range ms {
		m := &ms[i]
		indexes := tables.get(m.Storage).indexes.Load()
		if indexes == nil {
			continue
		}
		w.indexed = true
		if readsRows := func(x *index) bool { return x.ReadsRows }; indexes != all {
			if all, blind = indexes, *indexes; slices.ContainsFunc(blind, readsRows) {
				blind = slices.DeleteFunc(slices.Clone(blind), readsRows)
			}
		}
		w.prefix = keys.AppendPrefix(w.prefix[:0], m.Storage, m.Token, m.Key)
		if len(m.Header) > 0 {
			header, _ := row.DecodeHeader(m.Header) // one that can't be read has no cells to be found by
			key = addEntries(w.batch, blind, true, key, w.prefix, m.Key, nil, header.Static)
		}
		for j := range m.Rows {
			key = addEntries(w.batch, blind, false, key, w.prefix, m.Key, m.Rows[j].Clustering, m.Rows[j].Fragment)
			for _, x := range blind {
				if x.Vector != nil {
					w.vectors.Add(x.vectors, w.batch, w.prefix, &m.Rows[j])
				}
			}
		}
	}
}

// setIndexes gives the tables their indexes. A write that was encoded before sees next when it looks again (admitAgain).
// REQUIRES: Engine.mu; next is not shown yet.
func (e *Store) setIndexes(old, next *tableSet, change *TableChange, former []*index) error {
	next.indexes = cloneOrMake(old.indexes)
	for _, x := range former {
		delete(next.indexes, x.ID)
	}
	lists := make(map[row.StorageID][]*index)
	tags := make(map[row.StorageID][]*index)
	for _, x := range change.Indexes {
		t := next.get(x.Table)
		if t != nil && t.series != nil && x.Static {
			tags[x.Table] = append(tags[x.Table], &index{Index: x, indexState: &indexState{}}) // never ready, so no read looks for entries
		}
		if t == nil || t.memory != nil || t.series != nil {
			continue // memory tables and series tables are scanned
		}
		kept := &index{Index: x, indexState: &indexState{since: time.Now()}}
		var keptVectors *vectors.Index
		if was := old.indexes[x.ID]; was != nil && was.Table == x.Table && was.Column == x.Column && !was.gone.Load() {
			kept.indexState, keptVectors = was.indexState, was.vectors
		}
		if x.Vector != nil {
			if err := e.openVectors(kept, keptVectors); err != nil {
				return err
			}
		}
		next.indexes[x.ID] = kept
		lists[x.Table] = append(lists[x.Table], kept)
	}
	for id := range change.Tables {
		t := next.get(id)
		if t.series != nil {
			t.tags.Store(new(tags[id]))
		}
		if list := lists[id]; list != nil {
			t.indexes.Store(&list)
		} else if t.indexes.Load() != nil {
			t.indexes.Store(nil)
		}
	}
	for _, was := range former { // behind the lists: who reads by it sees that it is gone, and then finds it in none
		if now := next.indexes[was.ID]; now == nil || now.indexState != was.indexState {
			was.gone.Store(true)
			if was.Vector != nil {
				e.Vectors.Drop(was.vectors)
			}
		}
	}
	return nil
}

// rebuildIndex starts the build of an index from the beginning. It ignores the ids of tables.
func (e *Store) rebuildIndex(id row.StorageID) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.tables.Load()
	x := old.indexes[id]
	if x == nil {
		return nil
	}
	x.gone.Store(true) // a build that is under way stores no further progress
	b := e.db.NewBatch()
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, indexName(id)), nil) // fails only for indexed batches
	if err := e.rewrite(b); err != nil {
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
	e.tables.Store(&next)
	e.hooks.Indexes.Build()
	e.Vectors.Wake()
	return nil
}

// entry is one of an index or a view.
type entry struct{ key, value []byte }

// origin is where an entry's row lies: its key without table and marker.
func (x *index) origin(one entry) []byte {
	if x.Place != nil {
		return one.value
	}
	if x.Vector != nil {
		return vectors.OriginOf(one.key)
	}
	return one.key[keys.Split(one.key)+1:]
}

func (t *table) indexList() []*index {
	if list := t.indexes.Load(); list != nil {
		return *list
	}
	return nil
}

// indexName is the name of an index's entry.
func indexName(id row.StorageID) string {
	return indexPrefix + string(binary.BigEndian.AppendUint32(nil, uint32(id)))
}

func walkKey(id row.StorageID) []byte {
	return binary.BigEndian.AppendUint32(keys.AppendSystem(nil, keys.SpaceEngine, walkPrefix), uint32(id))
}

// The names of the engine's own entries about an index's build and its walks begin so.
const indexPrefix, walkPrefix = "index/", "walk/"

// missedMany stands for an unknown, large number of changes.
const missedMany = 1 << 32

package vectors

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/ivf"
)

// Index is one definition of a vector index.
type Index struct {
	storeapi.Index
	link Link
	kept *indexState
}

// indexState is what outlasts the changes of a definition. A generation is one model with the entries that it made.
//
// Invariants:
//  1. Each live vector has an entry in the current generation, written in the same batch as the vector. Other entries
//     are stale: a search reads each candidate's row, and only the row decides.
//  2. Writers add entries to the next generation from before its build reads the first row.
//  3. A state is in the log before writers or searches act on it. A crash therefore loses a state only together with
//     everything that depends on it, and no write of this file needs a sync of its own.
//
// Only the builder (build.go) changes state.
type indexState struct {
	state   atomic.Pointer[vectorState]
	changes atomic.Int64 // entries written or removed since the vectors were counted
	crowded atomic.Bool  // an exact search had too little memory
	saved   int64        // changes, as it was last stored
}

// vectorState is immutable.
type vectorState struct {
	vectors       int64       // when they were last counted; -1: never
	last          uint32      // the highest generation so far
	current, next *generation // nil: none
	probes        int         // of current: how many lists a search reads
	walked        bool        // next has all its entries
	after         *row.Position
}

type generation struct {
	index   row.StorageID
	number  uint32
	model   *ivf.Model
	cached  []*cachedList // by list; guarded by listCache.mu
	retired atomic.Bool   // its entries may be gone
}

func newGeneration(index row.StorageID, number uint32, model *ivf.Model) *generation {
	return &generation{index: index, number: number, model: model, cached: make([]*cachedList, model.Lists())}
}

func (s *vectorState) generations() [2]*generation { return [2]*generation{s.current, s.next} }

// The keys of a vector index have the form of other indexes' entries (../core/index.go), so a list is in the table's order:
//
//	model   | prefix of the term: generation u32 BE               | 1 u8 |                      value: ivf.Model
//	entry   | prefix of the term: generation u32 BE, list u32 BE  | 2 u8 | origin | hash u64 |  value: | expiry i64 BE | ivf's entry |
//
// The origin is the row's key without table and marker. The hash covers the vector and its expiry. It keeps a late write
// with a lower timestamp from replacing the entry of the vector that wins.
const (
	hashBytes   = 8
	expiryBytes = 8
)

func generationPrefix(index row.StorageID, number uint32) []byte {
	return keys.AppendPrefix(nil, index, vnodes.MinToken, binary.BigEndian.AppendUint32(nil, number))
}

func modelKey(index row.StorageID, number uint32) []byte {
	return append(generationPrefix(index, number), keys.MarkerHeader)
}

// IsModelKey reports whether a key of an index holds a model, and is thus no entry.
func IsModelKey(key []byte) bool { return key[keys.Split(key)] == keys.MarkerHeader }

// OriginOf returns the key of an entry's row, without table and marker.
func OriginOf(key []byte) []byte { return key[keys.Split(key)+1 : len(key)-hashBytes] }

// appendList appends what all keys of a list begin with.
func (g *generation) appendList(dst []byte, list int) []byte {
	var term [8]byte
	binary.BigEndian.PutUint32(term[:], g.number)
	binary.BigEndian.PutUint32(term[4:], uint32(list))
	return append(keys.AppendPrefix(dst, g.index, vnodes.MinToken, term[:]), keys.MarkerRow)
}

func hashOfVector(cell *row.Cell) uint64 {
	return xxhash.Sum64(cell.Value) ^ uint64(cell.Expiry)*0x9e3779b97f4a7c15
}

// vectorIn returns a row's vector, even if it has expired.
func (x *Index) vectorIn(v row.View) (cell row.Cell, ok bool) {
	cell, ok = v.Find(x.Column)
	return cell, ok && cell.LiveAt(row.Ever) && len(cell.Value) == 4*x.Vector.Dimensions
}

// HasVectorOf reports whether a row has the vector of the entry with a key, or with a suffix of it.
func (x *Index) HasVectorOf(v row.View, key []byte) bool {
	cell, ok := x.vectorIn(v)
	return ok && hashOfVector(&cell) == hashIn(key)
}

// hashIn returns the hash in an entry's key, or in a suffix of it.
func hashIn(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-hashBytes:]) }

// vectorEntry is an entry that is being written.
type vectorEntry struct {
	g             *generation
	list          int
	suffix, value []byte // suffix is the key's origin and hash
}

// addEntry adds a vector's entry to a batch. prefix is its partition's. ok is false if no search can find the vector.
func (g *generation) addEntry(b *pebble.Batch, prefix, clustering []byte, cell *row.Cell) (_ vectorEntry, ok bool) {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, 128+len(cell.Value)/3), uint64(cell.Expiry))
	value, list, ok := g.model.Encode(value, cell.Value)
	if !ok {
		return vectorEntry{}, false
	}
	key := g.appendList(make([]byte, 0, 40+len(prefix)+len(clustering)), list)
	head := len(key)
	key = append(append(key, prefix[keys.StorageBytes:]...), clustering...)
	key = binary.BigEndian.AppendUint64(key, hashOfVector(cell))
	_ = b.Set(key, value, nil) // fails only for indexed batches
	return vectorEntry{g, list, key[head:], value}, true
}

// Writes is what a write does to vector indexes once it is visible.
type Writes struct {
	changed []*Index // once for each vector
	entries []vectorEntry
}

// Add adds the entries of a row's vector to a batch. prefix is that of the row's partition.
func (w *Writes) Add(x *Index, b *pebble.Batch, prefix []byte, r *row.Entry) {
	cell, ok := x.vectorIn(r.Fragment)
	if !ok {
		return
	}
	w.changed = append(w.changed, x)
	for _, g := range x.kept.state.Load().generations() {
		if g == nil {
			continue
		}
		if entry, ok := g.addEntry(b, prefix, r.Clustering, &cell); ok {
			w.entries = append(w.entries, entry)
		}
	}
}

// Follow shows a visible write to the cached lists, before the write is acknowledged.
func (sr *Searcher) Follow(w *Writes) {
	for i := range w.entries {
		sr.lists.follow(&w.entries[i])
	}
	for _, x := range w.changed {
		sr.NoteChange(x)
	}
}

// NoteChange counts an entry that was written or removed, and wakes the builder when that is due.
func (sr *Searcher) NoteChange(x *Index) {
	if x.kept.changes.Add(1)%saveChangesEvery == 0 || x.buildIsDue() {
		sr.Wake()
	}
}

// The engine's own entry of a vector index, under Link.StateKey. Numbers are big-endian, and generation 0 is none.
//
//	| version u8 = 1 | vectors i64 | changes i64 | last u32 | current u32 | probes u32 | next u32 | walked u8 | position |
//
// The position is where the build of next goes on, as row.Position writes it; nothing: at the beginning.
const vectorStateVersion = 1

type storedVectorState struct {
	Version                     uint8
	Vectors, Changes            int64
	Last, Current, Probes, Next uint32
	Walked                      bool
}

func (s *vectorState) encode(changes int64) []byte {
	stored := storedVectorState{
		Version: vectorStateVersion, Vectors: s.vectors, Changes: changes, Last: s.last, Probes: uint32(s.probes), Walked: s.walked,
	}
	if s.current != nil {
		stored.Current = s.current.number
	}
	if s.next != nil {
		stored.Next = s.next.number
	}
	b, _ := binary.Append(nil, binary.BigEndian, &stored) // fails only for types without a fixed size
	if s.after != nil {
		b = s.after.Append(b)
	}
	return b
}

// Open returns an index, before any write can miss its generations. It takes over what an earlier definition has, if was
// is not nil, or else what an earlier process left. An index in an unknown format is built again.
func (sr *Searcher) Open(definition storeapi.Index, link Link, was *Index) (*Index, error) {
	if was != nil {
		return &Index{definition, link, was.kept}, nil
	}
	x := &Index{definition, link, new(indexState)}
	x.kept.state.Store(&vectorState{vectors: -1})
	err := sr.decodeValue(link.StateKey, func(value []byte) error { return sr.decodeState(x, value) })
	if errors.Is(err, ivf.ErrFormat) {
		sr.options.Logger.Warn("storage: a vector index cannot be read and will be built again", "index", x.ID, "err", err)
		err = sr.store.DB().Delete(link.StateKey, pebble.NoSync)
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return nil, sr.store.ReadError(fmt.Sprintf("open vector index %d", x.ID), err)
	}
	return x, nil
}

// Drop frees the memory of an index that is gone.
func (sr *Searcher) Drop(x *Index) {
	for _, g := range x.kept.state.Load().generations() {
		sr.lists.retire(g)
	}
}

func (sr *Searcher) decodeValue(key []byte, decode func(value []byte) error) error {
	value, closer, err := lend.Value(sr.store.DB().Get(key))
	if err != nil {
		return err
	}
	return errors.Join(decode(value), closer.Close())
}

func (sr *Searcher) decodeState(x *Index, value []byte) error {
	var stored storedVectorState
	n, err := binary.Decode(value, binary.BigEndian, &stored)
	if err != nil || stored.Version != vectorStateVersion {
		return ivf.ErrFormat
	}
	s := &vectorState{vectors: stored.Vectors, last: stored.Last, probes: int(stored.Probes), walked: stored.Walked}
	if n < len(value) {
		after, _, err := row.DecodePosition(value[n:])
		if err != nil {
			return ivf.ErrFormat
		}
		s.after = after.Clone()
	}
	if s.current, err = sr.loadGeneration(x.ID, stored.Current); err != nil {
		return err
	}
	if s.next, err = sr.loadGeneration(x.ID, stored.Next); err != nil {
		return err
	}
	x.kept.state.Store(s)
	x.kept.changes.Store(stored.Changes)
	x.kept.saved = stored.Changes
	x.link.Ready.Store(s.isReady())
	return nil
}

// isReady reports whether searches run as they should: by the index, or exactly because the table is small.
func (s *vectorState) isReady() bool { return s.current != nil || s.next == nil && s.vectors >= 0 }

func (sr *Searcher) loadGeneration(index row.StorageID, number uint32) (g *generation, err error) {
	if number == 0 {
		return nil, nil
	}
	err = sr.decodeValue(modelKey(index, number), func(value []byte) error {
		model, err := ivf.DecodeModel(value)
		if err == nil {
			g = newGeneration(index, number, model)
		}
		return err
	})
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, fmt.Errorf("%w: generation %d has no model", ivf.ErrFormat, number)
	}
	return g, err
}

package storage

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
	"github.com/nodedb/nodedb/vnodes/vector/ivf"
)

// vectorIndex is what the engine keeps of a vector index. A generation is one model with the entries that it made.
//
// Invariants:
//  1. Each live vector has an entry in the current generation, written in the same batch as the vector. Other entries
//     are stale: a search reads each candidate's row, and only the row decides.
//  2. Writers add entries to the next generation from before its build reads the first row.
//  3. A state is in the log before writers or searches act on it. A crash therefore loses a state only together with
//     everything that depends on it, and no write of this file needs a sync of its own.
//
// Only the builder (vectorbuild.go) changes state.
type vectorIndex struct {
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

// The keys of a vector index have the form of other indexes' entries (index.go), so a list is in the table's order:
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

func isModelKey(key []byte) bool { return key[keys.Split(key)] == keys.MarkerHeader }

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
func (x *index) vectorIn(v row.View) (cell row.Cell, ok bool) {
	cell, ok = v.Find(x.Column)
	return cell, ok && cell.LiveAt(ever) && len(cell.Value) == 4*x.Vector.Dimensions
}

// hasVectorOf reports whether a row has the vector of the entry with a key, or with a suffix of it.
func (x *index) hasVectorOf(v row.View, key []byte) bool {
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

// vectorWrites is what a write does to vector indexes once it is visible.
type vectorWrites struct {
	changed []*index // once for each vector
	entries []vectorEntry
}

// addVectors adds the entries of a row's vectors to the batch. w.prefix is the partition's.
func (w *write) addVectors(indexes []*index, r *row.Entry) {
	for _, x := range indexes {
		if x.Vector == nil {
			continue
		}
		cell, ok := x.vectorIn(r.Fragment)
		if !ok {
			continue
		}
		w.vectors.changed = append(w.vectors.changed, x)
		for _, g := range x.vectors.state.Load().generations() {
			if g == nil {
				continue
			}
			if entry, ok := g.addEntry(w.batch, w.prefix, r.Clustering, &cell); ok {
				w.vectors.entries = append(w.vectors.entries, entry)
			}
		}
	}
}

// follow shows a visible write to the cached lists, before the write is acknowledged.
func (vi *vectorIndexes) follow(w *vectorWrites) {
	for i := range w.entries {
		vi.lists.follow(&w.entries[i])
	}
	for _, x := range w.changed {
		vi.noteChange(x)
	}
}

func (vi *vectorIndexes) noteChange(x *index) {
	if x.vectors.changes.Add(1)%saveChangesEvery == 0 || x.buildIsDue() {
		vi.wake()
	}
}

// The engine's own entry of a vector index, under indexName. Numbers are big-endian, and generation 0 is none.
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

// open reads what an earlier process left of an index, before any write can miss its generations. An index
// in an unknown format is built again.
func (vi *vectorIndexes) open(x *index) error {
	x.vectors = new(vectorIndex)
	x.vectors.state.Store(&vectorState{vectors: -1})
	key := keys.AppendSystem(nil, keys.SpaceEngine, indexName(x.ID))
	err := vi.decodeValue(key, func(value []byte) error { return vi.decodeState(x, value) })
	if errors.Is(err, ivf.ErrFormat) {
		vi.logger.Warn("storage: a vector index cannot be read and will be built again", "index", x.ID, "err", err)
		err = vi.db.Delete(key, pebble.NoSync)
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		return vi.readError(fmt.Sprintf("open vector index %d", x.ID), err)
	}
	return nil
}

func (vi *vectorIndexes) decodeValue(key []byte, decode func(value []byte) error) error {
	value, closer, err := lend.Value(vi.db.Get(key))
	if err != nil {
		return err
	}
	return errors.Join(decode(value), closer.Close())
}

func (vi *vectorIndexes) decodeState(x *index, value []byte) error {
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
	if s.current, err = vi.loadGeneration(x.ID, stored.Current); err != nil {
		return err
	}
	if s.next, err = vi.loadGeneration(x.ID, stored.Next); err != nil {
		return err
	}
	x.vectors.state.Store(s)
	x.vectors.changes.Store(stored.Changes)
	x.vectors.saved = stored.Changes
	x.ready.Store(s.isReady())
	return nil
}

// isReady reports whether searches run as they should: by the index, or exactly because the table is small.
func (s *vectorState) isReady() bool { return s.current != nil || s.next == nil && s.vectors >= 0 }

func (vi *vectorIndexes) loadGeneration(index row.StorageID, number uint32) (g *generation, err error) {
	if number == 0 {
		return nil, nil
	}
	err = vi.decodeValue(modelKey(index, number), func(value []byte) error {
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

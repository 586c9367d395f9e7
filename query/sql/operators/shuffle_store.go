package operators

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// chunkBytes ends a chunk that has fewer than BatchRows rows.
var chunkBytes = sizes.Vary("operators.chunkBytes", 256<<10, 64)

var (
	errStoreClosed = errors.New("the shuffle has ended")
	errSealed      = errors.New("rows arrived after their stream was complete")
	errColumns     = errors.New("the rows have other columns than their stream")
	errNoChunk     = errors.New("this node does not have the requested rows")
)

// Store keeps the rows that a shuffle has made on one node, until other nodes read them. It has numbered streams,
// a stream has partitions, and a partition is a list of chunks in the form of Batch.AppendColumns.
//
// A store may take as much memory as one query, and spills long before that. Safe for concurrent use.
type Store struct {
	mu      sync.Mutex
	memory  eval.Account
	streams map[int]*stream // nil after Close
}

type stream struct {
	columns    []int
	partitions []partition
	sealed     bool
}

type partition struct {
	Size
	open      eval.Batch // rows that are in no chunk yet
	openBytes int
	chunks    []Chunk
	extents   []eval.Extent // of the first chunks, which are on disk
}

// Chunk is some encoded rows.
type Chunk struct {
	Rows int
	Data []byte
}

// Size is how much a store has of a partition.
type Size struct{ Rows, Bytes, Chunks int }

// NewStore makes an empty store. It charges the context's account, if there is one.
func NewStore(ctx context.Context, p *eval.Pool) *Store {
	return &Store{memory: eval.Account{Run: &eval.Run{Ctx: ctx, Pool: p}}, streams: map[int]*stream{}}
}

// Close gives memory and disk back. Later calls of the other methods fail.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams = nil
	s.memory.Run.Close()
}

// stream finds or makes a stream. REQUIRES: mu is held.
func (s *Store) stream(number, partitions int) *stream {
	if s.streams == nil {
		eval.Fail(errStoreClosed)
	}
	if s.streams[number] == nil {
		s.streams[number] = &stream{partitions: make([]partition, partitions)}
	}
	if len(s.streams[number].partitions) != partitions {
		eval.Fail(errNoChunk)
	}
	return s.streams[number]
}

// Add splits some columns of a batch among the partitions of a stream. Equal keys get the same partition on every node.
func (s *Store) Add(x *eval.Run, number, partitions int, b *eval.Batch, columns eval.Set, keys []*eval.Expr) {
	pieces, kept := make([]*eval.Batch, partitions), b.Only(columns)
	if pieces[0] = kept; partitions > 1 {
		rows := make([][]int32, partitions)
		x.Evaluate(keys, b, func(values []*eval.Vector) {
			for i, h := range eval.StableHashes(values, b.N) {
				p := eval.HashInt(int64(h)) >> 32 * uint64(partitions) >> 32 // other bits than those of a sieve or a table
				if rows[p] == nil {
					rows[p] = make([]int32, 0, 8+b.N/partitions*5/4)
				}
				rows[p] = append(rows[p], int32(i))
			}
		})
		for p, list := range rows {
			pieces[p] = kept.Pick(list)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.stream(number, partitions)
	if t.sealed {
		eval.Fail(errSealed)
	}
	if t.columns == nil {
		t.columns = append([]int{}, columns.List()...)
	} else if !slices.Equal(t.columns, columns.List()) {
		eval.Fail(errColumns)
	}
	for i, piece := range pieces {
		if piece.N == 0 {
			continue
		}
		p := &t.partitions[i]
		if p.open.N+piece.N > eval.BatchRows || p.openBytes > chunkBytes {
			s.endChunk(t, p)
		}
		before := s.memory.Held
		p.open.Append(piece, &s.memory)
		p.openBytes += int(s.memory.Held - before)
	}
	s.spillIfTight()
}

// AddChunks adds what Read gave, in another store, to a stream of one partition.
func (s *Store) AddChunks(number int, chunks []Chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.stream(number, 1).partitions[0]
	for _, c := range chunks {
		s.addChunk(p, c)
		s.spillIfTight()
	}
}

// chunkOverhead is charged for the entries of a chunk, in memory or on disk.
const chunkOverhead = 64

func (s *Store) addChunk(p *partition, c Chunk) {
	s.memory.Grow(cap(c.Data) + chunkOverhead)
	p.chunks = append(p.chunks, c)
	p.Size = Size{p.Rows + c.Rows, p.Bytes + len(c.Data), p.Chunks + 1}
}

func (s *Store) endChunk(t *stream, p *partition) {
	if p.open.N == 0 {
		return
	}
	c := Chunk{p.open.N, p.open.AppendColumns(nil, t.columns)}
	s.memory.Grow(-p.openBytes)
	p.open, p.openBytes = eval.Batch{}, 0
	s.addChunk(p, c)
}

func (s *Store) spillIfTight() {
	if !s.memory.Tight() {
		return
	}
	for _, t := range s.streams {
		for i := range t.partitions {
			p := &t.partitions[i]
			s.endChunk(t, p)
			for n := len(p.extents); n < len(p.chunks); n++ {
				c := &p.chunks[n]
				p.extents = append(p.extents, s.memory.Run.Spill(c.Data, c.Rows))
				s.memory.Grow(-cap(c.Data))
				c.Data = nil
			}
		}
	}
}

// Seal ends a stream, and returns the sizes of its partitions.
func (s *Store) Seal(number, partitions int) []Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, sizes := s.stream(number, partitions), make([]Size, partitions)
	t.sealed = true
	for i := range t.partitions {
		s.endChunk(t, &t.partitions[i])
		sizes[i] = t.partitions[i].Size
	}
	return sizes
}

// Read returns the first of some chunks of a sealed stream: at least one, and no more once it has so many bytes.
func (s *Store) Read(number, partition, from, to, bytes int) (chunks []Chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.streams[number]
	if t == nil || !t.sealed || partition < 0 || partition >= len(t.partitions) {
		eval.Fail(errNoChunk)
	}
	p := &t.partitions[partition]
	if from < 0 || from >= to || to > len(p.chunks) {
		eval.Fail(errNoChunk)
	}
	for ; from < to && bytes > 0; from++ {
		c := p.chunks[from]
		if from < len(p.extents) {
			c.Data = s.memory.Run.Unspill(p.extents[from])
		}
		chunks, bytes = append(chunks, c), bytes-len(c.Data)-chunkOverhead
	}
	return chunks
}

// Spilled is how many bytes the store has written to disk.
func (s *Store) Spilled() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.memory.Run.Spilled()
}

// Feed is an operator whose rows a function gives.
type Feed struct {
	Columns eval.Set
	Give    func(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool)
}

// Shape implements Node.
func (f *Feed) Shape() Shape { return Shape{Name: "Feed", Makes: f.Columns} }

// Rows implements Node.
func (f *Feed) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) { f.Give(x, need, yield) }

package stream

import (
	"context"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// seriesStore is what a Store has for series tables. The rows of such a table have series.Hasher's hashes, whose sums
// its chunks store. So a scan that only adds hashes up decodes few chunks, and replicas still agree however their
// chunks are cut.
type seriesStore interface {
	IsSeries(row.StorageID) bool
	ReadPieces(context.Context, *storeapi.ReadSpec, storeapi.PieceVisitor) (int, *row.Position, error)
}

// hasher gives the hashes of one partition's items.
type hasher struct {
	merkle.Hasher
	isSeries bool
	points   series.Hasher
}

func newHasher(store Store, table row.StorageID) hasher {
	return hasher{isSeries: store.IsSeries(table)}
}

func (h *hasher) Partition(token vnodes.Token, key []byte) {
	if h.Hasher.Partition(token, key); h.isSeries {
		h.points = series.NewHasher(token, key)
	}
}

func (h *hasher) Row(clustering, fragment []byte) uint64 {
	if h.isSeries {
		return h.points.Row(clustering, fragment)
	}
	return h.Hasher.Row(clustering, fragment)
}

// takesChunk reports whether a scan may visit so many rows of a partition, between two keys, as one item.
type takesChunk func(token vnodes.Token, key []byte, rows int, first, last []byte) bool

// inOnePiece takes the chunks that no end of a piece cuts.
func inOnePiece(w *merkle.Walker) takesChunk {
	return func(token vnodes.Token, key []byte, _ int, first, last []byte) bool {
		ahead := *w
		return ahead.Piece(token, key, first) == ahead.Piece(token, key, last)
	}
}

func anyChunk(vnodes.Token, []byte, int, []byte, []byte) bool { return true }

// sum is scan for a visitor that only adds items up. An item may then stand for all rows of a chunk.
func (s *scanner) sum(ctx context.Context, iv *merkle.Interval, takes takesChunk, visit func(*item)) (*merkle.Bound, error) {
	h := newHasher(s.store, s.table)
	if !h.isSeries || s.heads {
		return s.scan(ctx, iv, func(it *item) bool {
			visit(it)
			return true
		})
	}
	summer := &chunkSummer{hasher: h, takes: takes, visit: visit}
	return s.pages(ctx, iv, func(ctx context.Context, spec *storeapi.ReadSpec) (int, *row.Position, error) {
		return s.store.ReadPieces(ctx, spec, summer)
	})
}

// chunkSummer makes items of the pieces of a series table.
type chunkSummer struct {
	hasher hasher
	takes  takesChunk
	visit  func(*item)
	it     item
}

func (c *chunkSummer) give(clustering []byte, more uint64, hash uint64) {
	c.it.clustering, c.it.more, c.it.hash = clustering, more, hash
	c.visit(&c.it)
	c.it.first = false
}

func (c *chunkSummer) Series(token vnodes.Token, key, header []byte, resumed bool) error {
	c.hasher.Partition(token, key)
	if c.it = (item{token: token, key: key, first: !resumed}); len(header) > 0 && !resumed {
		c.give(nil, 0, c.hasher.Header(header))
	}
	return nil
}

func (c *chunkSummer) Takes(rows int, first, last []byte) bool {
	return c.takes(c.it.token, c.it.key, rows, first, last)
}

func (c *chunkSummer) Chunk(chunk *series.Chunk, _, last []byte, floor int64) error {
	sum, err := chunk.Sum(c.hasher.points, floor)
	if err == nil {
		c.give(last, uint64(chunk.Rows-1), sum)
	}
	return err
}

func (c *chunkSummer) Rows(rows []row.Entry) error {
	for i := range rows {
		c.give(rows[i].Clustering, 0, c.hasher.Row(rows[i].Clustering, rows[i].Fragment))
	}
	return nil
}

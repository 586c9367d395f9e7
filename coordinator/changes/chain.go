package changes

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each batch has the SHA-256 of the batch before it, and a stream's head has that of the last. Archives and
// verification read the batches as they are stored, and follow this chain outside the cluster.

// Link is the end of a stream's hash chain. The zero Link is that of a stream without a batch.
type Link struct {
	Last Position
	Hash [sha256.Size]byte
}

// String is the position and the hash in hexadecimal digits.
func (l Link) String() string { return hex.EncodeToString(append(l.Last.append(nil), l.Hash[:]...)) }

// ParseLink reads what String wrote.
func ParseLink(text string) (Link, error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != positionBytes+sha256.Size {
		return Link{}, fmt.Errorf("%.40q is not the head of a stream", text)
	}
	return Link{readPosition(b), [sha256.Size]byte(b[positionBytes:])}, nil
}

// Block is a batch with its place in the chain.
type Block struct {
	Follows, End Link
	Storage      row.StorageID // the table's newest storage before the changes
	Changes      []Change      // they alias the batch's bytes
}

// DecodeBlock reads a stored batch. It checks the mutations only as far as their ids.
func DecodeBlock(stored []byte) (Block, error) {
	b, err := decodeBatch(stored)
	if err != nil {
		return Block{}, err
	}
	return Block{Link{b.Previous, b.Hash}, Link{b.last(), sha256.Sum256(stored)}, b.Storage, b.Changes}, nil
}

// Heads returns the end of each stream's chain. The chains have all changes up to a time.
func (s *Service) Heads(ctx context.Context, log *schema.ChangeLog, at int64) ([]Link, error) {
	heads := make([]Link, log.Streams)
	var reads errgroup.Group
	reads.SetLimit(maxReads)
	for i := range heads {
		s.wake(outbox.Stream{Log: log.Storage, Index: i}, at)
	}
	for i := range heads {
		reads.Go(func() error {
			h, err := s.awaitHead(ctx, outbox.Stream{Log: log.Storage, Index: i}, at)
			heads[i] = Link{h.Last, h.Hash}
			return err
		})
	}
	return heads, reads.Wait()
}

// awaitHead returns a stream's head once its watermark has reached a time. Unlike Settle it reads no batch, so it also
// works on a log whose batches are damaged.
func (s *Service) awaitHead(ctx context.Context, stream outbox.Stream, at int64) (head, error) {
	for woken := time.Now(); ; {
		p, err := s.openPartition(stream)
		if err != nil {
			return head{}, err
		}
		page, err := p.read(ctx, consistency.Quorum, noRows, nil)
		if err != nil {
			return head{}, err
		}
		if page.head.Watermark.Complete() >= at {
			return page.head, nil
		}
		if time.Since(woken) > remindAfter {
			woken = time.Now()
			s.wake(stream, at)
		}
		if err := clock.Sleep(ctx, pollPause); err != nil {
			return head{}, err
		}
	}
}

// StoredPage is a run of a stream's batches, as they are stored.
type StoredPage struct {
	Batches [][]byte
	Keys    []Position // of their rows; each should be the position of the batch's last change
	Trimmed Position   // batches up to here may have left the retention
}

// Stored returns the first batches of a stream that end after a position. It leaves it to the caller to notice a damaged
// or missing batch, but what looks missing has been read at SERIAL.
func (s *Service) Stored(ctx context.Context, stream outbox.Stream, after Position) (StoredPage, error) {
	p, err := s.openPartition(stream)
	if err != nil {
		return StoredPage{}, err
	}
	page, linked, err := p.stored(ctx, consistency.Quorum, after)
	if err == nil && !linked {
		page, _, err = p.stored(ctx, consistency.Serial, after)
	}
	return page, err
}

// stored reads pages until one has batches, and reports whether there are some and they follow each other.
func (p *partition) stored(ctx context.Context, level consistency.Level, after Position) (out StoredPage, linked bool, err error) {
	spec := p.spec()
	spec.Slices, spec.ByteLimit = []storeapi.Slice{rowsBetween(kindBatch, after, endOfLog)}, storedPageBytes
	for {
		page, err := readPage(ctx, p.c, coordinator.ReadRequest{Level: level, Table: p.hidden, Spec: spec})
		if err != nil {
			return out, false, err
		}
		partitions, stop, err := row.PageMutations(p.stream.Log, page)
		for i := 0; i < len(partitions) && err == nil; i++ {
			err = out.add(&partitions[i])
		}
		if err != nil || len(out.Batches) > 0 || stop == nil {
			return out, out.follows(after), err
		}
		spec.After = stop
	}
}

// storedPageBytes is the size at which a StoredPage ends.
var storedPageBytes = sizes.Vary("changes.storedPageBytes", 1<<20, 256)

// add takes the rows of a stream's partition.
func (p *StoredPage) add(partition *row.Mutation) error {
	header, err := row.DecodeHeader(partition.Header)
	if err != nil {
		return err
	}
	if cell, ok := header.Static.Find(schema.LogHead); ok {
		h, err := decodeHead(cell.Value)
		if err != nil {
			return err
		}
		p.Trimmed = h.Trimmed
	}
	for _, e := range partition.Rows {
		cell, ok := row.View(e.Fragment).Find(schema.LogValue)
		if !ok || cell.Kind != row.Live {
			continue
		}
		_, key, err := splitKey(nil, e.Clustering)
		if err != nil {
			return err
		}
		p.Batches, p.Keys = append(p.Batches, cell.Value), append(p.Keys, key)
	}
	return nil
}

func (p *StoredPage) follows(last Position) bool {
	for i, b := range p.Batches {
		if len(b) <= batchFixed || readPosition(b[1:]).after(last) {
			return false
		}
		last = p.Keys[i]
	}
	return len(p.Batches) > 0
}

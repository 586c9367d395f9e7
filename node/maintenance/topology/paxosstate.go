package topology

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// withPaxosState calls rows to stream a range, and transfers the source's Paxos state with it. The state is read before
// the rows and stored after them, so the data of every commit in it is here by then. Unpublished changes of the range
// come along too.
func (tm *Manager) withPaxosState(ctx context.Context, job *streamJob, rows func() error) (err error) {
	staged := stagedState{create: tm.CreateTemporary}
	defer func() { err = errors.Join(err, staged.close()) }()
	if err := tm.readPaxosState(ctx, *job, staged.add); err != nil {
		return err
	}
	job.hasPaxosState = staged.first != nil
	if err := rows(); err != nil {
		return err
	}
	if err := tm.Changes.CopyOutbox(ctx, job.from, job.table.Storage, job.span); err != nil {
		return err
	}
	return staged.each(ctx, tm.Replica.Acceptor.Adopt)
}

// readPaxosState passes the source's Paxos state of a job's range to visit, in parts that are not empty and that end
// between partitions.
func (tm *Manager) readPaxosState(ctx context.Context, job streamJob, visit func([]storeapi.Pair) error) error {
	var held []storeapi.Pair
	for after, more := "", !job.noPaxosState; more; {
		page, err := tm.fetchPaxosPage(ctx, &job, after)
		if err != nil {
			return err
		}
		held = append(held, page.Entries...)
		whole := len(held)
		if more = page.More && len(page.Entries) > 0; more {
			after, whole = held[len(held)-1].Key, lastPartitionStart(job.table, held)
		}
		if whole > 0 {
			if err := visit(held[:whole]); err != nil {
				return err
			}
		}
		held = slices.Clone(held[whole:])
	}
	return nil
}

// lastPartitionStart returns the index of the first entry of the last partition, which the next page may continue.
// Outside ordered tables, the entries of the few partitions with one token may be interleaved, and stay together.
func lastPartitionStart(t *schema.Table, entries []storeapi.Pair) int {
	lastToken, lastKey := acceptor.PartitionOf(t.Storage, entries[len(entries)-1].Key)
	return slices.IndexFunc(entries, func(entry storeapi.Pair) bool {
		token, key := acceptor.PartitionOf(t.Storage, entry.Key)
		return token == lastToken && (t.Ordered == nil || bytes.Equal(key, lastKey))
	})
}

func (tm *Manager) fetchPaxosPage(ctx context.Context, job *streamJob, after string) (page *message.RoundsReply, err error) {
	for tries := job.tries; ; tries-- {
		err = stream.InWindow(ctx, tm.Transport, job.from.ID, func() (err error) {
			page, err = tm.Coordinator.RoundsFrom(job.from, job.table, job.span, after)
			return err
		})
		if err == nil || tries <= 1 || clock.Sleep(ctx, retryInterval) != nil {
			return page, err
		}
	}
}

// TemporaryFile is deleted when it is closed, or else at the next start.
type TemporaryFile interface {
	io.WriteCloser
	io.ReaderAt
}

// stagedState holds the parts of a range's Paxos state while its rows stream. Only the first part is in memory.
type stagedState struct {
	create func() (TemporaryFile, error)
	first  []storeapi.Pair
	file   TemporaryFile // has a message.RoundsReply for each further part
	parts  []stagedPart
}

type stagedPart struct {
	size     int
	checksum uint32
}

var errStagedState = errors.New("the temporary file with a range's Paxos state is damaged")

func (s *stagedState) add(entries []storeapi.Pair) (err error) {
	if s.first == nil {
		s.first = entries
		return nil
	}
	if s.file == nil {
		if s.file, err = s.create(); err != nil {
			return err
		}
	}
	message.EncodeRoundsReply(&message.RoundsReply{Entries: entries}, func(body []byte) {
		s.parts = append(s.parts, stagedPart{len(body), crc32.ChecksumIEEE(body)})
		_, err = s.file.Write(body)
	})
	return err
}

// each passes the parts to visit, in their order.
func (s *stagedState) each(ctx context.Context, visit func([]storeapi.Pair) error) error {
	if err := visit(s.first); err != nil {
		return err
	}
	var body []byte
	var offset int64
	for _, part := range s.parts {
		body = slices.Grow(body[:0], part.size)[:part.size]
		if n, err := s.file.ReadAt(body, offset); n < part.size || crc32.ChecksumIEEE(body) != part.checksum {
			return errors.Join(errStagedState, err)
		}
		offset += int64(part.size)
		page, err := message.DecodeRoundsReply(body)
		if err != nil {
			return err
		}
		if err := errors.Join(visit(page.Entries), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

func (s *stagedState) close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

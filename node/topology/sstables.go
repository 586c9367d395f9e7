package topology

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// commitFiles files, or those that came in commitPeriod, become part of the store together. A node that is killed copies them again.
	commitFiles  = 32
	commitPeriod = 5 * time.Second
	// smallFile is the part of a full file below which its rows are written one by one.
	smallFile = 8
)

// keyBookmarks begins the keys, in the system key space, that say how far ranges were streamed.
const keyBookmarks = "node/bookmarks/"

// errNewRing ends a copy whose giver would refuse it.
var errNewRing = errors.New("more moves have begun")

// openFiles has this node give sorted files, and be ready to take some.
func (tm *Manager) openFiles() error {
	sent := tm.Metrics.Counter("nodedb_stream_sent_bytes_total", "Bytes of sorted files given to nodes that take ranges over.")
	tm.received = tm.Metrics.Counter("nodedb_stream_received_bytes_total", "Bytes of sorted files taken from other nodes.")
	tm.source = &stream.Giver{
		Export: tm.export, Await: tm.Cluster.Await, Now: tm.Clock.Seconds,
		Ring: func() uint64 { return tm.Cluster.View().Ring.Epoch() },
		Gave: func(bytes int) { sent.Add(float64(bytes)) },
	}
	tm.source.Throttle.Store(tm.Config.StreamThroughput)
	tm.source.Register(tm.Transport)
	return tm.Store.DiscardStaged()
}

// SetThrottle limits the bytes per second that this node sends to other nodes.
func (tm *Manager) SetThrottle(bytesPerSecond int64) { tm.source.Throttle.Store(bytesPerSecond) }

// export gives a sorted file, unless the table's rows here are not to be read.
func (tm *Manager) export(ctx context.Context, spec *storage.ReadSpec, dst []byte) ([]byte, *row.Position, error) {
	if tm.Unreadable(spec.Storage) || tm.HasLost(spec) {
		return nil, nil, errors.New("this node's rows of the table are incomplete or outdated")
	}
	return tm.Store.Export(ctx, spec, dst)
}

// bookmark is how far a range was copied from one source, durably.
//
//	| version u8 = 1 | ring u64 BE | position; nothing: to the end |
type bookmark struct {
	ring  uint64 // under which the copy began
	after *row.Position
}

func bookmarkKey(j *streamJob) string {
	return fmt.Sprintf("%s%d/%d/%d/%s", keyBookmarks, j.table.Storage, j.span.Start, j.span.End, j.from.ID)
}

// bookmark reads one. What this release can't read is none: the range is copied again.
func (tm *Manager) bookmark(key string) (b bookmark, found bool, err error) {
	raw, err := tm.Store.GetSystem(key)
	if err != nil || len(raw) < 9 || raw[0] != 1 {
		return b, false, err
	}
	if b.ring = binary.BigEndian.Uint64(raw[1:]); len(raw) == 9 {
		return b, true, nil
	}
	after, _, bad := row.DecodePosition(raw[9:])
	b.after = &after
	return b, bad == nil, nil
}

func (tm *Manager) putBookmark(key string, b bookmark) error {
	raw := binary.BigEndian.AppendUint64([]byte{1}, b.ring)
	if b.after != nil {
		raw = b.after.Append(raw)
	}
	return tm.Store.PutSystem(storage.Pair{Key: key, Value: raw})
}

// dropBookmarks forgets those of moves that are over.
func (tm *Manager) dropBookmarks() error {
	var all []storage.Pair
	err := tm.Store.ScanSystem(keyBookmarks, func(key string, _ []byte) bool {
		all = append(all, storage.Pair{Key: key})
		return true
	})
	if err != nil || len(all) == 0 {
		return err
	}
	return tm.Store.PutSystem(all...)
}

// pull copies a range as sorted files, from where an earlier try came to. What that one copied is compared afterwards if the ring was another, under which writes may
// have passed this node by, or if the range has rounds, which tell of commits that are newer than it.
func (tm *Manager) pull(ctx context.Context, ring uint64, j *streamJob) error {
	mark, found, err := tm.bookmark(bookmarkKey(j))
	if err != nil {
		return err
	}
	if !found {
		return tm.pullFrom(ctx, ring, j, bookmark{ring: ring})
	}
	if mark.after != nil {
		if err := tm.pullFrom(ctx, ring, j, mark); err != nil {
			return err
		}
	}
	if mark.ring == ring && !j.rounds {
		return nil
	}
	return tm.exchange(ctx, ring, j)
}

// pullFrom copies what lies behind a bookmark.
func (tm *Manager) pullFrom(ctx context.Context, ring uint64, j *streamJob, mark bookmark) error {
	r := stream.FileRequest{Ring: ring, Needs: max(ring, j.table.Epoch), Table: j.table.Storage, Range: j.span, After: mark.after, Bytes: cmp.Or(tm.FileBytes, stream.FileBytes)}
	in := tm.Store.NewIngest(r.Table, r.Range, r.Bytes/smallFile)
	defer in.Discard()
	var f stream.File
	for files, committed := 1, time.Now(); ; files++ {
		if err := tm.pullFile(ctx, j, &r, &f, in); err != nil {
			return err
		}
		if r.After == nil && f.Stop == nil && len(f.Bytes) == 0 {
			return nil // an empty range is not worth a sync
		}
		r.After, mark.after = f.Stop, f.Stop
		due := time.Now().Add(f.Pause)
		if f.Stop == nil || files%commitFiles == 0 || due.Sub(committed) > commitPeriod {
			if err := in.Commit(); err != nil {
				return err
			}
			if err := tm.putBookmark(bookmarkKey(j), mark); err != nil {
				return err
			}
			committed = time.Now()
		}
		if err := clock.Sleep(ctx, time.Until(due)); err != nil || f.Stop == nil {
			return err
		}
	}
}

// pullFile adds the next file. One that is lost or damaged is asked for again, and smaller where it took too long.
func (tm *Manager) pullFile(ctx context.Context, j *streamJob, r *stream.FileRequest, f *stream.File, in *storage.Ingest) error {
	for tries := j.tries; ; tries-- {
		if view := tm.Cluster.View(); view.Ring.Epoch() != r.Ring {
			return errNewRing
		} else if _, ok := view.Catalog.TableByStorage(r.Table); !ok {
			return storage.ErrDropped
		}
		err := f.Fetch(tm.Transport, tm.Cluster.Peer(j.from), r, time.Duration(tm.Cluster.Config().RangeRequestTimeout))
		if err == nil {
			tm.received.Add(float64(len(f.Bytes)))
			if err = in.Add(f.Bytes); !errors.Is(err, storage.ErrBadFile) {
				return err
			}
		}
		switch {
		case errors.Is(err, storage.ErrBadFile):
			tm.Logger.Warn("a streamed file was damaged, and is not taken", "from", j.from.Address, "why", err)
		case errors.Is(err, rpc.ErrTimeout) && r.Bytes > streamPage:
			r.Bytes /= 2
		}
		if tries <= 1 || errors.Is(err, stream.ErrNoFiles) || clock.Sleep(ctx, retryMove) != nil {
			return err
		}
	}
}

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
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/transfer"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// commitPeriod bounds how long received SSTables wait for their commit. A node that is killed streams the
	// uncommitted ones again.
	commitPeriod = 5 * time.Second
	// smallFileDivisor defines a small SSTable as a fraction of a full one. The rows of a small one are written singly.
	smallFileDivisor = 8
)

// commitFiles bounds how many received SSTables are committed together.
var commitFiles = sizes.Vary("topology.commitFiles", 32, 1)

// keyCheckpoints is the prefix of the checkpoints' keys in the system key space.
const keyCheckpoints = "node/bookmarks/"

// errNewRing ends a stream that its source would refuse, because the ring has changed.
var errNewRing = errors.New("another topology change has started")

// sstableStreamer sends and receives ranges as SSTables, and keeps the checkpoints of those that it receives.
type sstableStreamer struct {
	*Options
	unreadable func(row.StorageID) bool

	source   *stream.FileSource // sends SSTables to other nodes
	received metrics.Counter    // bytes of SSTables received
}

// open prepares this node to send and receive SSTables.
func (s *sstableStreamer) open() error {
	sent := s.Metrics.Counter("nodedb_stream_sent_bytes_total",
		"Bytes of SSTables streamed to other nodes.")
	s.received = s.Metrics.Counter("nodedb_stream_received_bytes_total",
		"Bytes of SSTables streamed from other nodes.")
	s.source = &stream.FileSource{
		Export: s.export, Await: s.Cluster.Await, Pacer: s.Pacer, Scheduler: s.Scheduler,
		Ring: func() uint64 { return s.Cluster.View().Ring.Epoch() },
		Gave: func(bytes int) { sent.Add(float64(bytes)) },
	}
	s.source.Register(s.Transport)
	return s.Store.DiscardStaged()
}

// export returns an SSTable for a target, unless this node's rows of the table are incomplete or outdated.
func (s *sstableStreamer) export(ctx context.Context, spec *storeapi.ReadSpec, dst []byte) ([]byte, *row.Position, error) {
	if s.unreadable(spec.Storage) {
		return nil, nil, errors.New("this node's rows of the table are incomplete or outdated")
	}
	return s.Store.Export(ctx, spec, dst)
}

// checkpoint records durably how far a range was streamed from one source.
//
//	| version u8 = 1 | ring u64 BE | position, absent if the range is complete |
type checkpoint struct {
	ring  uint64 // the ring under which streaming began
	after *row.Position
}

func checkpointKey(job *streamJob) string {
	return fmt.Sprintf("%s%d/%s/%s/%s", keyCheckpoints, job.table.Storage, job.span.Lower(), job.span.Upper(), job.from.ID)
}

// checkpoint reads a checkpoint. One that this release can't decode counts as absent, so the range is streamed again.
func (s *sstableStreamer) checkpoint(key string) (b checkpoint, found bool, err error) {
	raw, err := s.Store.GetSystem(key)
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

func (s *sstableStreamer) putCheckpoint(key string, b checkpoint) error {
	raw := binary.BigEndian.AppendUint64([]byte{1}, b.ring)
	if b.after != nil {
		raw = b.after.Append(raw)
	}
	return s.Store.PutSystem(storeapi.Pair{Key: key, Value: raw})
}

// dropCheckpoints deletes all checkpoints. It is called when no change is under way.
func (s *sstableStreamer) dropCheckpoints() error {
	var all []storeapi.Pair
	err := s.Store.ScanSystem(keyCheckpoints, func(key string, _ []byte) bool {
		all = append(all, storeapi.Pair{Key: key})
		return true
	})
	if err != nil || len(all) == 0 {
		return err
	}
	return s.Store.PutSystem(all...)
}

// streamSSTables streams a range as SSTables, and resumes at the checkpoint of an earlier attempt. After resuming, it
// compares the range with the source in two cases. If the earlier attempt ran under another ring, this node may have
// missed writes. If the range has Paxos state, that state may refer to commits that are newer than the streamed rows.
func (tm *Manager) streamSSTables(ctx context.Context, ring uint64, job *streamJob) error {
	mark, found, err := tm.sstables.checkpoint(checkpointKey(job))
	if err != nil {
		return err
	}
	if !found {
		return tm.sstables.streamFrom(ctx, ring, job, checkpoint{ring: ring})
	}
	if mark.after != nil {
		if err := tm.sstables.streamFrom(ctx, ring, job, mark); err != nil {
			return err
		}
	}
	if mark.ring == ring && !job.hasPaxosState {
		return nil
	}
	return tm.exchange(ctx, ring, job)
}

// streamFrom streams the part of a range that follows a checkpoint.
func (s *sstableStreamer) streamFrom(ctx context.Context, ring uint64, job *streamJob, mark checkpoint) error {
	r := stream.FileRequest{
		Ring: ring, Needs: max(ring, job.table.Epoch), Table: job.table.Storage, Range: job.span,
		After: mark.after, Bytes: cmp.Or(s.FileBytes, stream.FileBytes),
	}
	in := s.Store.NewIngest(r.Table, r.Range, r.Bytes/smallFileDivisor).Under(s.Scheduler.With(ctx, stream.Streaming))
	defer in.Discard()
	var f stream.File
	for files, committed := 1, time.Now(); ; files++ {
		if err := s.fetchSSTable(ctx, job, &r, &f, in); err != nil {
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
			if err := s.putCheckpoint(checkpointKey(job), mark); err != nil {
				return err
			}
			committed = time.Now()
		}
		if err := stream.AwaitTurn(ctx, s.Transport, s.Cluster.Peer(job.from), due); err != nil || f.Stop == nil {
			return err
		}
	}
}

// fetchSSTable fetches the next SSTable and adds it to the ingest. It retries if the file is lost or damaged, and
// requests a smaller file after a timeout.
func (s *sstableStreamer) fetchSSTable(
	ctx context.Context, job *streamJob, r *stream.FileRequest, f *stream.File, in *transfer.Ingest,
) error {
	for tries := job.tries; ; tries-- {
		if view := s.Cluster.View(); view.Ring.Epoch() != r.Ring {
			return errNewRing
		} else if _, ok := view.Catalog.TableByStorage(r.Table); !ok {
			return storeapi.ErrDropped
		}
		timeout := time.Duration(s.Cluster.Config().RangeRequestTimeout)
		err := stream.InWindow(ctx, s.Transport, job.from.ID, func() error {
			return f.Fetch(s.Transport, s.Cluster.Peer(job.from), r, timeout)
		})
		if err == nil {
			s.received.Add(float64(len(f.Bytes)))
			if err = in.Add(f.Bytes); !errors.Is(err, storeapi.ErrBadFile) {
				return err
			}
		}
		switch {
		case errors.Is(err, storeapi.ErrBadFile):
			s.Logger.Warn("discarded a streamed SSTable that was corrupt", "from", job.from.Address, "why", err)
		case errors.Is(err, rpc.ErrTimeout) && r.Bytes > streamPage:
			r.Bytes /= 2
		}
		if tries <= 1 || clock.Sleep(ctx, retryInterval) != nil {
			return err
		}
	}
}

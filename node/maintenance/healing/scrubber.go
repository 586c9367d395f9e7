package healing

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// keyScrub is the system entry of a scrubProgress.
const keyScrub = "node/scrub"

// scrubBatch is how many files are verified between two writes of that entry.
var scrubBatch = sizes.Vary("healing.scrubBatch", 64, 1)

// scrubProgress lets a pass go on after a restart. Times are Unix milliseconds.
//
//	node/scrub | version u8 = 1 | begun i64 | ended i64 | next u64 |      (big-endian)
type scrubProgress struct {
	Version uint8
	Begun   int64  // the last pass, or else the node's first start
	Ended   int64  // the last complete pass, or else the node's first start
	Next    uint64 // the lowest file number that the pass has yet to verify; 0: no pass is under way
}

// scrubber verifies all files once in each scrub_interval. Damaged ones become the store's suspects.
type scrubber struct {
	*Options
	interval time.Duration
	verified metrics.Counter
	ended    atomic.Int64 // scrubProgress.Ended; 0 until it is read
}

func (s *scrubber) init(o *Options) {
	s.Options, s.interval = o, time.Duration(cmp.Or(o.Dir.config.ScrubInterval, config.Default().ScrubInterval))
	s.verified = o.Metrics.Counter("nodedb_scrub_bytes_total", "Bytes that the scheduled scrub has verified.")
	o.Metrics.GaugeFunc("nodedb_scrub_age_seconds", "Time since the scheduled scrub last finished, or since the node's first start.",
		func() float64 { return s.age().Seconds() })
}

func (s *scrubber) age() time.Duration {
	if ended := s.ended.Load(); ended != 0 {
		return max(0, s.Dir.now().Sub(time.UnixMilli(ended)))
	}
	return 0
}

// overdue reports whether a pass takes much longer than its interval.
func (s *scrubber) overdue() bool { return s.age() > 2*s.interval+time.Hour }

// step runs a pass if one is due.
func (s *scrubber) step(ctx context.Context, run *background.Run) error {
	run.After(min(s.interval, maxRetry))
	p, err := s.load()
	if err != nil {
		return err
	}
	if since := s.Dir.now().Sub(time.UnixMilli(p.Begun)); p.Next == 0 && since.Abs() < s.interval {
		run.Skip()
		run.After(s.interval - max(since, 0))
		return nil
	}
	if p.Next == 0 {
		p.Begun = s.Dir.now().UnixMilli()
	}
	return s.pass(ctx, p)
}

func (s *scrubber) pass(ctx context.Context, p scrubProgress) error {
	if s.Store.Room() == nil { // a commit log needs no verifying once its writes are in SSTables
		if err := s.Store.Flush(ctx); err != nil {
			return err
		}
	}
	files, err := s.Store.Integrity.DataFiles()
	if err != nil {
		return err
	}
	done, _ := slices.BinarySearch(files, p.Next)
	for batch := range slices.Chunk(files[done:], scrubBatch) {
		_, err := s.Store.Integrity.ScrubFiles(ctx, batch, func(so *integrity.Scrubbed, bytes int) error {
			s.verified.Add(float64(bytes))
			background.Progress(ctx, int64(done+so.Done), int64(len(files)), "files")
			return s.Pace(ctx, bytes)
		})
		if err != nil {
			return err
		}
		done, p.Next = done+len(batch), batch[len(batch)-1]+1
		if err := s.store(p); err != nil {
			return err
		}
	}
	p.Next, p.Ended = 0, s.Dir.now().UnixMilli()
	return s.store(p)
}

func (s *scrubber) load() (p scrubProgress, err error) {
	raw, err := s.Store.GetSystem(keyScrub)
	if err != nil {
		return p, err
	}
	if _, absent := binary.Decode(raw, binary.BigEndian, &p); absent != nil || p.Version != 1 {
		now := s.Dir.now().UnixMilli()
		p = scrubProgress{Version: 1, Begun: now, Ended: now}
		return p, s.store(p)
	}
	s.ended.Store(p.Ended)
	return p, nil
}

func (s *scrubber) store(p scrubProgress) error {
	raw, _ := binary.Append(nil, binary.BigEndian, p) // of fixed size
	s.ended.Store(p.Ended)
	return s.Store.PutSystem(storeapi.Pair{Key: keyScrub, Value: raw})
}

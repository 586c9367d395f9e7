package zones

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sweepReason says why a zone is swept.
type sweepReason int

const (
	sweepRequired sweepReason = iota // it is unknown, has purged tombstones, or much of it has expired
	sweepDeleted                     // deletions may cover much of it
	sweepGrown                       // it may have doubled, or its count is very old
	sweepOutdated                    // it has a little to free, or its count is not exact
	sweepReasons
)

const (
	// A zone is worth a sweep if one byte in deadShare is dead, or one in fullDeadShare on a full disk.
	deadShare     = 4
	fullDeadShare = 32
	// maxOverwrites is how many times a zone may be overwritten before a sweep checks that it has not grown.
	maxOverwrites = 8
	// tinyZoneBytes is the size up to which any write makes a zone outdated.
	tinyZoneBytes = 256 << 10
	// maxCountAge bounds the time for which wrong statistics could hide a tombstone.
	maxCountAge = 30 * 24 * time.Hour

	// A sweep that is not required, and frees little, is followed by a rest of about 100 times its CPU time.
	restPerRow  = 300 * time.Microsecond
	restPerByte = time.Microsecond / 2
	// restCredit is how much rest a table may save up.
	restCredit = time.Minute
	// restFactor divides rests on a full disk, and multiplies those after an outdated zone that can't be divided.
	restFactor = 10
)

// worthwhileShare returns the deadShare that applies to a disk.
func worthwhileShare(diskFull bool) int64 {
	if diskFull {
		return fullDeadShare
	}
	return deadShare
}

// Request is what one sweep of a table is to do.
type Request struct {
	Purge      *row.Purge // what may be removed
	Now, Limit int64      // timestamps: the present, and the highest horizon that is allowed now
	Version    uint64     // of a series table: it changes with its points
	DiskFull   func() bool

	// Walk sweeps the keys from lower on, and counts what it leaves, even if it fails. It ends at upper, or else with
	// the partition that brings the count to most bytes. next is then the key at which it has ended.
	Walk func(lower, upper []byte, most int64) (left Count, next []byte, err error)
}

// pass is a Request that is running.
type pass struct {
	Request
	zm       *Map
	horizons uint64         // hashOfHorizons of Purge
	swept    map[*zone]bool // so far
	freed    int64          // bytes, in those zones
}

// grownAtLeast bounds grown from below, because the writes to a zone may have turned from updates to inserts.
func (z *zone) grownAtLeast(written int64) int64 { return max(z.grown(written), written/maxOverwrites) }

// expiredAt estimates the bytes of the values that have expired at a time, in unix seconds.
func (z *zone) expiredAt(now int64) int64 {
	return z.Count.Expiring.upTo(now) + z.grownAtLeast(z.Since.Expiring.upTo(now))
}

// applies reports whether there is a reason to sweep a zone. REQUIRES: Map.mu.
func (s *pass) applies(why sweepReason, i int) bool {
	z := s.zm.mu.zones[i]
	c, since := &z.Count, &z.Since
	expired, much := z.expiredAt(s.Purge.FreeUpTo), z.bytes()/worthwhileShare(s.DiskFull())
	switch why {
	case sweepRequired:
		return since.Unknown || expired > much || s.purges(i, c.Due, since.Due)
	case sweepDeleted:
		return expired+since.DeletedBytes+since.RangeBytes > much
	case sweepGrown:
		age := s.Now - c.At
		return z.grownAtLeast(since.Bytes) > c.Bytes || max(age, -age) > maxCountAge.Microseconds()
	default:
		return since.Points || z.outdated(s.Now, s.Limit) || s.purges(i, c.First, row.Never) ||
			c.NextExpiry <= s.Purge.FreeUpTo || since.Rows+since.Deletions > 0 && z.bytes() <= tinyZoneBytes
	}
}

// purges reports whether the horizon has reached what was counted in a zone, or what was written to it since.
func (s *pass) purges(i int, counted, written int64) bool {
	zones, highest := s.zm.mu.zones, s.Purge.Horizon
	if split := s.Purge.Split; split != nil {
		first, last := vnodes.MinToken, vnodes.MaxToken
		if i > 0 {
			first = keys.TokenOfBound(zones[i].From)
		}
		if i+1 < len(zones) {
			last = keys.TokenOfBound(zones[i+1].From)
		}
		span := row.SpanAt(split, first)
		for highest = span.Value; span.End < last; highest = max(highest, span.Value) {
			span = row.SpanAt(split, span.End+1)
		}
	}
	// What a sweep under the same horizons has left is at a token with a lower horizon.
	return written <= highest || counted <= highest && zones[i].Count.Horizons != s.horizons
}

func hashOfHorizons(p *row.Purge) uint64 {
	var all []byte
	for _, span := range p.Horizons() {
		all = binary.AppendVarint(binary.AppendVarint(all, int64(span.End)), span.Value)
	}
	return xxhash.Sum64(all)
}

// choose returns the zones that have a reason to be swept, in the order in which they should be.
func (s *pass) choose(why sweepReason) (chosen []*zone) {
	zm := s.zm
	zm.mu.Lock()
	defer zm.mu.Unlock()
	for i, z := range zm.mu.zones {
		if !s.swept[z] && s.applies(why, i) {
			chosen = append(chosen, z)
		}
	}
	if why != sweepRequired { // a rest may come before the last of them
		slices.SortStableFunc(chosen, func(a, b *zone) int { return cmp.Compare(a.Count.At, b.Count.At) })
	}
	if why == sweepOutdated {
		return chosen[:min(1, len(chosen))]
	}
	return chosen
}

// followTable notes the changes that are not mutations.
func (s *pass) followTable() {
	zm := s.zm
	was := zm.columns.Load()
	if !slices.Equal(was.Dropped, s.Purge.Dropped) || !maps.Equal(was.Hidden, s.Purge.Hidden) {
		zm.setColumns(s.Purge.Dropped, s.Purge.Hidden)
		zm.Forget(vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken})
	}
	if zm.isSeries && s.Version != zm.version {
		zm.version = s.Version
		zm.Touch()
	}
	full := s.DiskFull()
	if full && !zm.wasFull {
		zm.restUntil[sweepDeleted], zm.Unsure = time.Time{}, true
	}
	zm.wasFull = full
}

// Sweep walks the zones that are worth it, each at most once, and returns the bytes that it has freed.
// REQUIRES: the turn.
func (zm *Map) Sweep(r Request) (freed int64, _ error) {
	s := pass{Request: r, zm: zm, horizons: hashOfHorizons(r.Purge), swept: map[*zone]bool{}}
	s.followTable()
	for why := range sweepReasons {
		for _, z := range s.choose(why) {
			if time.Now().Before(zm.restUntil[why]) {
				break
			}
			left, err := s.sweepZone(z)
			if err != nil {
				return s.freed, err
			}
			if why != sweepRequired && left.Freed <= left.Bytes/(2*worthwhileShare(s.DiskFull())) {
				zm.rest(why, &left)
			}
		}
	}
	zm.joinSmall()
	return s.freed, nil
}

// rest delays the next sweep for a reason, by the cost of the last one. REQUIRES: turn.
func (zm *Map) rest(why sweepReason, read *storeapi.Census) {
	rest := time.Duration(read.Rows)*restPerRow + time.Duration(read.Bytes)*restPerByte
	if zm.wasFull {
		rest /= restFactor
	} else if why == sweepOutdated && read.Bytes > 2*zm.minBytes {
		rest *= restFactor
	}
	if earliest := time.Now().Add(-restCredit); zm.restUntil[why].Before(earliest) {
		zm.restUntil[why] = earliest
	}
	zm.restUntil[why] = zm.restUntil[why].Add(rest)
}

// sweepZone sweeps a zone, and divides it if it has grown. The result's Freed includes what row tombstones replaced.
func (s *pass) sweepZone(z *zone) (storeapi.Census, error) {
	zm := s.zm
	zm.mu.Lock()
	defer zm.mu.Unlock()
	before, first, total := *z, zm.find(z.From), storeapi.EmptyCensus
	upper, next := zm.end(first), first
	zm.Unsure = zm.Unsure || z.Since.Unknown
	for more := true; more; next++ {
		z = zm.mu.zones[next]
		z.Count.Census, z.Since = z.census(s.Now, s.Limit), noChanges
		most := zm.zoneBytes()
		if zm.isSeries {
			most = math.MaxInt64
		}
		zm.mu.Unlock()
		left, nextZone, err := s.Walk(z.From, upper, most)
		zm.mu.Lock()
		zm.mu.changed, s.swept[z] = true, true
		freed := left.Freed
		z.Garbage, s.freed, total.Freed = z.Garbage+freed, s.freed+freed, total.Freed+freed
		if err != nil {
			z.Since.Unknown = true
			return total, err
		}
		if more = nextZone != nil; more {
			rest := &zone{From: nextZone, Count: EmptyCount, Since: noChanges}
			rest.Count.At, rest.Count.Bytes = z.Count.At, max(0, z.Count.Bytes-left.Bytes-freed)
			zm.mu.zones = slices.Insert(zm.mu.zones, next+1, rest)
		}
		z.Count = left
		z.Count.At, z.Count.Limit, z.Count.Horizons, z.Count.Freed = s.Now, s.Limit, s.horizons, 0
		z.Count.ExpiredBytes = z.Count.Expiring.upTo(time.UnixMicro(s.Now).Unix())
		total.Add(z.Count.Census)
	}
	total.Freed += before.explain(total.Bytes+total.Freed, zm.mu.zones[first:next])
	return total, nil
}

// explain compares what was written to a zone with the bytes that a sweep found. Overwrites and row tombstones have
// replaced the difference, which no iterator shows. It tells the zones that the sweep made, and returns their new
// garbage. What only overwrites have replaced is left to Pebble, whose compactions follow the bytes written.
func (z *zone) explain(found int64, pieces []*zone) (garbage int64) {
	replaced, growth := max(0, z.Count.Bytes+z.Since.Bytes-found), z.Count.Growth
	if z.Since.Bytes > 0 && z.Since.Deletions == 0 && !z.Since.Unknown {
		growth = max(0, 1-float64(replaced)/float64(z.Since.Bytes))
	}
	if z.Since.Due != row.Never {
		garbage = replaced
	}
	for _, piece := range pieces {
		piece.Count.Growth = growth
		piece.Garbage += garbage / int64(len(pieces))
	}
	return garbage
}

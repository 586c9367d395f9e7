package storage

import (
	"bytes"
	"cmp"
	"context"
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

// worthwhileShare returns the deadShare that applies now.
func (e *engineCore) worthwhileShare() int64 {
	if e.space.full.Load() {
		return fullDeadShare
	}
	return deadShare
}

// grownAtLeast bounds grown from below, because the writes to a zone may have turned from updates to inserts.
func (z *zone) grownAtLeast(written int64) int64 { return max(z.grown(written), written/maxOverwrites) }

// expiredAt estimates the bytes of the values that have expired at a time, in unix seconds.
func (z *zone) expiredAt(now int64) int64 {
	return z.Count.Expiring.upTo(now) + z.grownAtLeast(z.Since.Expiring.upTo(now))
}

// applies reports whether there is a reason to sweep a zone. REQUIRES: zoneMap.mu.
func (s *sweep) applies(why sweepReason, i int) bool {
	z := s.t.zones.mu.zones[i]
	c, since := &z.Count, &z.Since
	expired, much := z.expiredAt(s.purge.FreeUpTo), z.bytes()/s.e.worthwhileShare()
	switch why {
	case sweepRequired:
		return since.Unknown || expired > much || s.purges(i, c.Due, since.Due)
	case sweepDeleted:
		return expired+since.DeletedBytes+since.RangeBytes > much
	case sweepGrown:
		age := s.dead.Horizon - c.At
		return z.grownAtLeast(since.Bytes) > c.Bytes || max(age, -age) > maxCountAge.Microseconds()
	default:
		return since.Points || z.outdated(s.dead.Horizon, s.due.Horizon) || s.purges(i, c.First, row.Never) ||
			c.NextExpiry <= s.purge.FreeUpTo || since.Rows+since.Deletions > 0 && z.bytes() <= tinyZoneBytes
	}
}

// purges reports whether the horizon has reached what was counted in a zone, or what was written to it since.
func (s *sweep) purges(i int, counted, written int64) bool {
	zones, highest := s.t.zones.mu.zones, s.purge.Horizon
	if split := s.purge.Split; split != nil {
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
func (s *sweep) choose(why sweepReason) (chosen []*zone) {
	zm := &s.t.zones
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
func (s *sweep) followTable() {
	zm := &s.t.zones
	was := zm.columns.Load()
	if !slices.Equal(was.Dropped, s.purge.Dropped) || !maps.Equal(was.Hidden, s.purge.Hidden) {
		zm.setColumns(s.purge.Dropped, s.purge.Hidden)
		zm.forget(s.t.id, allTokens)
	}
	if s.t.series != nil {
		if version := s.t.version.total(); version != zm.version {
			zm.version = version
			zm.touch()
		}
	}
	full := s.e.space.full.Load()
	if full && !zm.wasFull {
		zm.restUntil[sweepDeleted], zm.unsure = time.Time{}, true
	}
	zm.wasFull = full
}

// sweepZones sweeps the zones that are worth it, each at most once. REQUIRES: zoneMap.turn.
func (s *sweep) sweepZones(ctx context.Context, pace pacer) error {
	zm := &s.t.zones
	s.followTable()
	for why := range sweepReasons {
		for _, z := range s.choose(why) {
			if time.Now().Before(zm.restUntil[why]) {
				break
			}
			left, err := s.sweepZone(ctx, z, pace)
			if err != nil {
				return err
			}
			if why != sweepRequired && left.Freed <= left.Bytes/(2*s.e.worthwhileShare()) {
				zm.rest(why, &left)
			}
		}
	}
	zm.joinSmall()
	return nil
}

// rest delays the next sweep for a reason, by the cost of the last one. REQUIRES: turn.
func (zm *zoneMap) rest(why sweepReason, read *storeapi.Census) {
	rest := time.Duration(read.Rows)*restPerRow + time.Duration(read.Bytes)*restPerByte
	if zm.wasFull {
		rest /= restFactor
	} else if why == sweepOutdated && read.Bytes > 2*minZoneBytes {
		rest *= restFactor
	}
	if earliest := time.Now().Add(-restCredit); zm.restUntil[why].Before(earliest) {
		zm.restUntil[why] = earliest
	}
	zm.restUntil[why] = zm.restUntil[why].Add(rest)
}

// sweepZone sweeps a zone, and divides it if it has grown. The result's Freed includes what row tombstones replaced.
func (s *sweep) sweepZone(ctx context.Context, z *zone, pace pacer) (storeapi.Census, error) {
	zm := &s.t.zones
	zm.mu.Lock()
	defer zm.mu.Unlock()
	before, first, total := *z, zm.find(z.From), storeapi.EmptyCensus
	upper, next := zm.end(first), first
	zm.unsure = zm.unsure || z.Since.Unknown
	for more := true; more; next++ {
		z = zm.mu.zones[next]
		z.Count.Census, z.Since = z.census(s.dead.Horizon, s.due.Horizon), noZoneChanges
		if s.zoneBytes = zm.zoneBytes(); s.t.series != nil {
			s.zoneBytes = math.MaxInt64
		}
		zm.mu.Unlock()
		err := s.walk(ctx, z.From, upper, pace)
		zm.mu.Lock()
		zm.mu.changed, s.swept[z] = true, true
		freed := s.census.Freed
		z.Garbage, s.freed, total.Freed = z.Garbage+freed, s.freed+freed, total.Freed+freed
		if err != nil {
			z.Since.Unknown = true
			return total, err
		}
		if more = s.nextZone != nil; more {
			rest := &zone{From: s.nextZone, Count: emptyZoneCount, Since: noZoneChanges}
			rest.Count.At, rest.Count.Bytes = z.Count.At, max(0, z.Count.Bytes-s.census.Bytes-freed)
			zm.mu.zones = slices.Insert(zm.mu.zones, next+1, rest)
		}
		z.Count = s.census
		z.Count.At, z.Count.Limit, z.Count.Horizons, z.Count.Freed = s.dead.Horizon, s.due.Horizon, s.horizons, 0
		z.Count.ExpiredBytes = z.Count.Expiring.upTo(s.second)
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

// sweptPartition is the partition under a sweep's cursor.
type sweptPartition struct {
	prefix []byte // empty: there is none
	before storeapi.Census
	ranges int    // the range tombstones that stay
	key    []byte // scratch
}

// enter is called before each key. It reports false if the zone is full, and the key begins the next one.
func (s *sweep) enter(key []byte) bool {
	p := &s.partition
	if s.t.series != nil || len(p.prefix) > 0 && bytes.HasPrefix(key, p.prefix) {
		return true
	}
	sameToken := len(p.prefix) >= keys.FixedBytes && bytes.HasPrefix(key, p.prefix[:keys.FixedBytes])
	s.endPartition()
	switch prefix := key[:keys.Split(key)]; {
	case s.census.Bytes < s.zoneBytes || len(prefix) == len(key):
		p.prefix, p.before = append(p.prefix, prefix...), s.census.Census
	case sameToken:
		s.nextZone = bytes.Clone(prefix)
	default:
		s.nextZone = bytes.Clone(prefix[:keys.FixedBytes])
	}
	return s.nextZone == nil
}

// endPartition finishes the partition's header, and counts the partition.
func (s *sweep) endPartition() {
	s.leavePartition()
	if p := &s.partition; len(p.prefix) > 0 {
		token, key, _ := keys.Parse(p.key[:0], p.prefix)
		s.census.endPartition(token, key, &p.before, max(0, p.ranges-1))
		p.prefix, p.key, p.ranges = p.prefix[:0], key, 0
	}
}

// MuchExpired reports whether a third of a table is values that have expired at a time, in unix seconds. Nearly all
// zones of a table with evenly spread writes are then worth a sweep, and one compaction serves them all.
func (st *Statistics) MuchExpired(id row.StorageID, now int64) bool {
	t := st.tables.Load().kinds.get(id)
	if t == nil {
		return false
	}
	t.zones.mu.Lock()
	defer t.zones.mu.Unlock()
	var expired, total int64
	for _, z := range t.zones.mu.zones {
		expired, total = expired+z.expiredAt(now), total+z.bytes()
	}
	return expired > max(minZoneBytes, total/(deadShare-1))
}

package zones

import (
	"bytes"
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// maxExpiryBuckets bounds an Expiries, and a TTL is divided into at least bucketsPerTTL of them.
	maxExpiryBuckets = 32
	bucketsPerTTL    = 8
	// maxRanked is the length of a ranking, and maxRankedKey that of the longest key that it keeps.
	maxRanked    = 10
	maxRankedKey = 256
)

// Count is what the last sweep left in a zone. Times are timestamps, except where noted.
type Count struct {
	storeapi.Census `msgpack:",noinline"`

	At, Limit  int64 // the sweep's now and limit
	First      int64 // the lowest horizon at which anything goes, even if it is not worth a round
	Ends       int64 // when the first live cell expires
	NextExpiry int64 // the earliest expiry of a value that the sweep did not free, in unix seconds

	Horizons uint64 // hashOfHorizons of the sweep; 0: parts of the zone had different sweeps

	LiveRows, LivePartitions int64
	Expiring                 Expiries
	ExpiredBytes             int64   // the part of Expiring that is in DeadBytes
	Growth                   float64 // the share of the bytes written before the sweep that overwrote nothing
	Largest, MostTombstones  ranking
}

// EmptyCount is the count of a zone without rows.
var EmptyCount = Count{Census: storeapi.EmptyCensus, First: row.Never, Ends: row.Never, NextExpiry: row.Never, Growth: 1}

func (c *Count) add(o *Count) {
	c.Add(o.Census)
	if c.Horizons != o.Horizons {
		c.Horizons = 0
	}
	c.At, c.Limit, c.First = min(c.At, o.At), min(c.Limit, o.Limit), min(c.First, o.First)
	c.Ends, c.NextExpiry = min(c.Ends, o.Ends), min(c.NextExpiry, o.NextExpiry)
	c.LiveRows, c.LivePartitions = c.LiveRows+o.LiveRows, c.LivePartitions+o.LivePartitions
	c.ExpiredBytes, c.Growth = c.ExpiredBytes+o.ExpiredBytes, max(c.Growth, o.Growth)
	c.Expiring.add(o.Expiring...)
	c.Largest.add(o.Largest...)
	c.MostTombstones.add(o.MostTombstones...)
}

// changes is what was written to a zone since its last sweep began.
type changes struct {
	Unknown bool // the zone has changed in a way that the other fields don't describe
	Points  bool // the points of a series table have changed

	Rows, Bytes  int64 // of writes with values
	Deletions    int64 // writes without values
	DeletedBytes int64 // estimates what the deletions of rows and partitions cover
	RangeBytes   int64 // estimates the size of the partitions with new range deletions
	Due, Newest  int64 // the lowest and the highest horizon at which a tombstone or an expiring cell goes
	Expiring     Expiries
}

var noChanges = changes{Due: row.Never, Newest: row.NoDeletion}

func (c *changes) add(o *changes) {
	c.Unknown = c.Unknown || o.Unknown
	c.Rows, c.Bytes, c.Deletions = c.Rows+o.Rows, c.Bytes+o.Bytes, c.Deletions+o.Deletions
	c.DeletedBytes, c.RangeBytes = c.DeletedBytes+o.DeletedBytes, c.RangeBytes+o.RangeBytes
	c.Due, c.Newest = min(c.Due, o.Due), max(c.Newest, o.Newest)
	c.Expiring.add(o.Expiring...)
}

// Expiries has the bytes of values by their expiry, ascending. It rounds expiries up, and never down.
type Expiries []expiryBucket

type expiryBucket struct {
	Until int64 // unix seconds
	Bytes int64
}

// AddRow adds the values of a row that expire after a time. It doesn't round an expiry across now. Both times are
// unix seconds.
func (h *Expiries) AddRow(v row.View, after, now int64) {
	if !v.HasExpiry() {
		return
	}
	x := v.Index()
	for i := range x.Len() {
		c := x.At(i)
		if c.Expiry == row.NoExpiry || c.Expiry <= after || len(c.Value) == 0 {
			continue
		}
		until := c.Expiry | (1<<bits.Len32(uint32(c.TTL)/(2*bucketsPerTTL)) - 1)
		if c.Expiry <= now {
			until = min(until, now)
		}
		h.add(expiryBucket{until, int64(len(c.Value))})
	}
}

func (h *Expiries) add(buckets ...expiryBucket) {
	for _, b := range buckets {
		i, found := slices.BinarySearchFunc(*h, b, func(x, y expiryBucket) int { return cmp.Compare(x.Until, y.Until) })
		if found {
			(*h)[i].Bytes += b.Bytes
		} else if *h = slices.Insert(*h, i, b); len(*h) > maxExpiryBuckets {
			*h = h.shortened()
		}
	}
}

// shortened moves a bucket into the next one, where that delays the fewest bytes for the shortest time.
func (h Expiries) shortened() Expiries {
	best, least := 0, math.Inf(1)
	for i := range len(h) - 1 {
		if delay := float64(h[i].Bytes) * float64(h[i+1].Until-h[i].Until); delay < least {
			best, least = i, delay
		}
	}
	h[best+1].Bytes += h[best].Bytes
	return slices.Delete(h, best, best+1)
}

// upTo returns the bytes that have expired at a time.
func (h Expiries) upTo(now int64) (sum int64) {
	for i := 0; i < len(h) && h[i].Until <= now; i++ {
		sum += h[i].Bytes
	}
	return sum
}

// ranking has the partitions with the highest values, descending.
type ranking []storeapi.RankedPartition

func (r ranking) admits(value int64) bool {
	return value > 0 && (len(r) < maxRanked || value > r[maxRanked-1].Value)
}

// add copies the keys that it keeps.
func (r *ranking) add(partitions ...storeapi.RankedPartition) {
	for _, p := range partitions {
		if !r.admits(p.Value) {
			continue
		}
		if len(p.Key) > maxRankedKey {
			p.Key = nil
		}
		p.Key = bytes.Clone(p.Key)
		*r = append((*r)[:min(len(*r), maxRanked-1)], p)
		slices.SortStableFunc(*r, func(a, b storeapi.RankedPartition) int { return cmp.Compare(b.Value, a.Value) })
	}
}

// EndPartition counts a partition. before is the census at its beginning. uncounted is the number of tombstones that
// the census lacks, because it counts a header as one row.
func (c *Count) EndPartition(token vnodes.Token, key []byte, before *storeapi.Census, uncounted int) {
	if c.Bytes-c.DeadBytes > before.Bytes-before.DeadBytes {
		c.LivePartitions++
	}
	c.Largest.add(storeapi.RankedPartition{Token: token, Key: key, Value: c.Bytes - before.Bytes})
	c.MostTombstones.add(storeapi.RankedPartition{Token: token, Key: key, Value: c.Waiting - before.Waiting + int64(uncounted)})
}

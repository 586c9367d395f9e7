package pressure

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
)

const (
	// ratePeriods is how often in a second the counts of Rates are halved.
	ratePeriods = 4
	rateSlots   = 1024
)

// Rates finds the partitions with many requests a second, without a lock. Partitions that share a slot vote each other
// out of it, so a uniform load makes none look hot. Concurrent requests may be counted as one. The zero value is ready.
type Rates struct {
	slots [rateSlots]atomic.Uint64 // | period, 16 bits | hash of the partition, 16 bits | count, 32 bits |
}

// Exceeds counts a request, and reports whether its partition has more than about perSecond requests a second.
func (r *Rates) Exceeds(table row.StorageID, key []byte, now time.Time, perSecond int64) bool {
	hash := xxhash.Sum64(key) + uint64(table)
	slot := &r.slots[hash%rateSlots]
	word := slot.Load()
	period := uint16(now.UnixNano() / int64(time.Second/ratePeriods))
	owner, count := uint16(word>>32), uint32(word)>>(period-uint16(word>>48))
	own := uint16(hash >> 48)
	if count == 0 {
		owner = own
	}
	if owner == own {
		count++
	} else {
		count--
	}
	slot.Store(uint64(period)<<48 | uint64(owner)<<32 | uint64(count))
	// At a steady rate, a period begins with as many requests as it then adds.
	return owner == own && int64(count)*ratePeriods > perSecond
}

package storage

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// slowRow is the time from which a row counts as read from the disk. A cached row takes a few microseconds.
const slowRow = 80 * time.Microsecond

// rowsInFlight is how many rows a read by an index or a view loads at once.
var rowsInFlight = sizes.Vary("storage.rowsInFlight", 16, 2)

// prefetcher overlaps the disk reads of the rows that entries name. While rows are cached, it passes each entry
// straight on. Once they are slow, it collects a wave of entries, loads their rows into the block cache in parallel, and
// then passes the entries on in order. Its user still reads each row, so no result depends on it.
type prefetcher struct {
	from  source
	t     *table
	x     *index // nil: the value of an entry is its row's origin, as in a view
	blobs *blobs // as pebbleCursor's
	limit int    // the rows that will probably be enough; 0: all are needed

	cold    bool
	wave    []entry
	taken   int // entries so far
	timed   int // entries at the last look at the clock; 0: there was none
	timedAt time.Time
}

// takeEntry reads the row of an entry. done says that no more are needed.
type takeEntry func(entry) (done bool, err error)

// add passes an entry to take, now or in a later call. flush must follow the last call.
func (p *prefetcher) add(one entry, take takeEntry) (done bool, err error) {
	if !p.cold && !p.turnsCold() {
		p.taken++
		return take(one)
	}
	p.wave = append(p.wave, entry{bytes.Clone(one.key), bytes.Clone(one.value)})
	if len(p.wave) < min(rowsInFlight, 4*p.taken) && p.taken+len(p.wave) != p.limit {
		return false, nil
	}
	return p.flush(take)
}

// turnsCold times the rows since its last look at the clock. It looks after 2, 4 and 8 rows, and then once in a wave.
func (p *prefetcher) turnsCold() bool {
	rows := p.taken - p.timed
	if rows < max(2, min(p.timed, rowsInFlight)) {
		return false
	}
	now := time.Now()
	p.cold = p.timed > 0 && now.Sub(p.timedAt) >= time.Duration(rows)*slowRow
	p.timed, p.timedAt = p.taken, now
	return p.cold
}

// flush passes the waiting entries to take.
func (p *prefetcher) flush(take takeEntry) (done bool, err error) {
	wave := p.wave
	if len(wave) > 1 {
		p.cold, p.timed = p.loadWave() > 1, 0
	}
	p.wave, p.taken = wave[:0], p.taken+len(wave)
	for i := 0; i < len(wave) && !done && err == nil; i++ {
		done, err = take(wave[i])
	}
	return done, err
}

// each passes all entries of a list to take.
func (p *prefetcher) each(list []entry, take takeEntry) error {
	for _, one := range list {
		if done, err := p.add(one, take); done || err != nil {
			return err
		}
	}
	_, err := p.flush(take)
	return err
}

func (p *prefetcher) origin(one entry) []byte {
	if p.x == nil {
		return one.value
	}
	return p.x.origin(one)
}

// loadWave returns the number of rows that were slow.
func (p *prefetcher) loadWave() int32 {
	var loads sync.WaitGroup
	var slow atomic.Int32
	from, t, blobs := p.from, p.t, p.blobs // so that p stays on its user's stack
	for _, one := range p.wave {
		key := append(binary.BigEndian.AppendUint32(nil, uint32(t.id)), p.origin(one)...)
		loads.Go(func() {
			began, n := time.Now(), splitKey(key)
			if t.headers.Load() {
				loadBlocksOf(from, blobs, slices.Concat(key[:n], []byte{markerHeader}))
			}
			loadBlocksOf(from, blobs, slices.Insert(key, n, markerRow))
			if time.Since(began) >= slowRow {
				slow.Add(1)
			}
		})
	}
	loads.Wait()
	return slow.Load()
}

// loadBlocksOf brings a key into the block cache. It ignores errors, because the read that follows meets them too.
func loadBlocksOf(from source, blobs *blobs, key []byte) {
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: append(slices.Clip(key), 0)})
	if err != nil {
		return
	}
	cur := pebbleCursor{it: it, blobs: blobs, keeps: true}
	if cur.seekPrefixGE(key) {
		_, _ = cur.value()
	}
	_ = cur.close()
}

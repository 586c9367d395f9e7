package core

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// untimedRows come first, so that a short read never calls the clock.
const untimedRows = 2

// Prefetcher overlaps the disk reads of the rows that entries name. While rows are cached, it passes each entry
// straight on. Once they are slow, it collects a wave of entries, loads their rows into the block cache in parallel, and
// then passes the entries on in order. Its user still reads each row, so no result depends on it.
type Prefetcher struct {
	From  Source
	Table *Table
	Index *Index      // nil: the value of an entry is its row's origin, as in a view
	blobs *storeState // as pebbleCursor's
	limit int         // the rows that will probably be enough; 0: all are needed

	overlap  workers.Overlap
	wave     []Entry
	waveSize int // 0: there is no wave
	taken    int // entries so far
}

// takeEntry reads the row of an entry, and returns its size. done says that no more are needed.
type takeEntry func(Entry) (size int, done bool, err error)

// Cold reports whether a wave is being collected or passed on.
func (p *Prefetcher) Cold() bool { return p.waveSize > 0 }

// add passes an entry to take, now or in a later call. flush must follow the last call.
func (p *Prefetcher) add(one Entry, take takeEntry) (done bool, err error) {
	if !p.Cold() && p.taken >= untimedRows {
		p.waveSize = p.overlap.Next(p.expected())
	}
	if !p.Cold() {
		return p.pass(one, take)
	}
	if p.wave = append(p.wave, Entry{bytes.Clone(one.Key), bytes.Clone(one.Value)}); len(p.wave) < p.waveSize {
		return false, nil
	}
	return p.flush(take)
}

// expected estimates how many more rows will be read. Stale entries make a read go beyond its limit.
func (p *Prefetcher) expected() int {
	if p.taken < p.limit {
		return p.limit - p.taken
	}
	return 4 * p.taken
}

func (p *Prefetcher) pass(one Entry, take takeEntry) (bool, error) {
	size, done, err := take(one)
	p.overlap.Count(size)
	p.taken++
	return done, err
}

// flush passes the waiting entries to take.
func (p *Prefetcher) flush(take takeEntry) (done bool, err error) {
	if len(p.wave) > 1 {
		p.loadWave()
	}
	for i := 0; i < len(p.wave) && !done && err == nil; i++ {
		done, err = p.pass(p.wave[i], take)
	}
	for range p.waveSize - 1 { // the wave's other steps, also those for which no entry came
		p.overlap.Next(0)
	}
	p.wave, p.waveSize = p.wave[:0], 0
	return done, err
}

// Each passes all entries of a list to take.
func (p *Prefetcher) Each(list []Entry, take takeEntry) error {
	for _, one := range list {
		if done, err := p.add(one, take); done || err != nil {
			return err
		}
	}
	_, err := p.flush(take)
	return err
}

func (p *Prefetcher) Origin(one Entry) []byte {
	if p.Index == nil {
		return one.Value
	}
	return p.Index.Origin(one)
}

func (p *Prefetcher) loadWave() {
	from, t, blobs := p.From, p.Table, p.blobs // so that p stays on its user's stack
	wanted := make([][]byte, len(p.wave))
	for i, one := range p.wave {
		wanted[i] = append(binary.BigEndian.AppendUint32(nil, uint32(t.ID)), p.Origin(one)...)
	}
	p.overlap.Go(len(wanted), func(i int) (size int) {
		key, n, most := wanted[i], keys.Split(wanted[i]), workers.WaveBytes/len(wanted)
		load := func(key []byte) int {
			// A full cache may evict a block at the next insertion, unless the block has had a hit.
			loadBlocksOf(from, blobs, key, most)
			return loadBlocksOf(from, blobs, key, most)
		}
		if t.HasHeaders.Load() {
			size = load(slices.Concat(key[:n], []byte{keys.MarkerHeader}))
		}
		return size + load(slices.Insert(key, n, keys.MarkerRow))
	})
}

// loadBlocksOf brings a key into the block cache, and its value unless that has more than most bytes. It returns the
// value's size. It ignores errors, because the read that follows meets them too.
func loadBlocksOf(from Source, blobs *storeState, key []byte, most int) int {
	it, err := lend.Iter(from.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: append(slices.Clip(key), 0)}))
	if err != nil {
		return 0
	}
	cur := pebbleCursor{it: it, blobs: blobs, keeps: true}
	defer func() { _ = cur.Close() }()
	if !cur.SeekPrefixGE(key) {
		return 0
	}
	value := it.LazyValue()
	if value.Len() <= most {
		_, _ = cur.Value()
	}
	return value.Len()
}

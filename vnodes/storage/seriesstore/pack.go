package seriesstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// packCommit is hit before each batch of the packer; an error ends the pack there.
var packCommit = fault.New("storage/pack-commit")

// Table.passes is at least unknownPasses while there may be small chunks of an earlier process. It begins at
// random, so that it doesn't repeat their numbers.
const unknownPasses = 1 << 62

var (
	// maxChunkBytes of rows end a chunk before it has series.FullRows.
	maxChunkBytes = sizes.Vary("seriesstore.maxChunkBytes", 1<<20, 256)
	// maxSmallChunks of one series are merged with its next rows: a read opens them all.
	maxSmallChunks = sizes.Vary("seriesstore.maxSmallChunks", 6, 1)
	// A series with fewer rows and bytes in the head gets a small chunk without a look at its others, while it cannot
	// have too many. So the first passes over many series don't read what the earlier ones wrote.
	blindRows, blindBytes = series.FullRows / maxSmallChunks, maxChunkBytes / 4 / maxSmallChunks
	// packBytes of chunks are written as one batch, unless one series has more.
	packBytes = sizes.Vary("seriesstore.packBytes", 256<<10, 64)
)

// packer turns rows into chunks, for the holder of a table's turn.
//
// The rows of a series in the head become one small chunk. When a series has too many of those, the newest and smallest
// are merged, so a row is rewritten a logarithmic number of times. When it has enough rows for a full chunk, all are
// merged into its full chunks. That rewrites the chunks that they overlap, and a short chunk next to them.
type packer struct {
	owner *Tables
	ctx   context.Context
	s     *Table
	def   *series.Definition
	batch *pebble.Batch
	steps sched.Steps

	// A pass changes each series once, so its iterators need not see its own writes. They must not seek among many of
	// them either: Pebble steps over each entry that is newer than an iterator.
	smalls     lend.Iterator // only moves forward
	fulls      lend.Iterator // ends with each batch; nil: not open
	settle     bool
	wide       bool // see wide.go
	tookSmalls bool

	packScratch
}

// packScratch is the memory that a packer keeps for the next one.
type packScratch struct {
	encoder series.Encoder
	chunk   series.Chunk

	escaped, prefix, key, value []byte
	room                        []byte
	small                       []smallChunk
	smallBytes                  []byte
	rows, old, loose            []row.Entry
	arena, oldArena             []byte
}

// smallChunk is one of the series that is being packed.
type smallChunk struct {
	number uint64
	rows   int
	stored []byte
}

var packers = sync.Pool{New: func() any { return new(packer) }}

// checkpoint lets requests run. The only requests that need the table's turn are writes that wait for room in the heads,
// and while there may be such, the packer doesn't wait.
func (p *packer) checkpoint(steps int) {
	if !p.owner.room.isFull() {
		_ = p.steps.Add(p.ctx, steps) // commit checks the context
	}
}

func (p *packer) release() {
	p.steps.End()
	_ = p.batch.Close() // of a batch that was never applied: cannot fail
	if cap(p.arena)+cap(p.oldArena)+cap(p.smallBytes)+cap(p.value) > 8*maxChunkBytes || cap(p.rows)+cap(p.old)+cap(p.loose) > 4*ripeRows {
		return
	}
	clear(p.rows[:cap(p.rows)]) // they point into a head
	clear(p.old[:cap(p.old)])
	clear(p.loose[:cap(p.loose)])
	for _, b := range [...][]byte{p.escaped, p.prefix, p.key, p.value, p.room, p.smallBytes, p.arena, p.oldArena} {
		buffers.Spoil(b)
	}
	p.chunk.Forget()
	*p = packer{packScratch: p.packScratch}
	packers.Put(p)
}

// packAll packs the head that an earlier attempt left frozen, and then the present one.
func (p *packer) packAll(settle bool) error {
	s := p.s
	s.mu.RLock()
	left := s.frozen != nil
	s.mu.RUnlock()
	if left {
		if err := p.packFrozen(false); err != nil {
			return err
		}
	}
	s.mu.Lock()
	s.frozen, s.head, s.frozenEnd = s.head, nil, s.sequence
	since := s.unsettled
	if settle {
		s.unsettled, s.fresh, s.widest = time.Time{}, 0, 0
	}
	s.mu.Unlock()
	err := p.packFrozen(settle)
	if err != nil && !since.IsZero() {
		s.mu.Lock()
		s.unsettled = since
		s.mu.Unlock()
	}
	return err
}

// packFrozen writes the frozen head's rows as chunks, and then deletes its entries.
func (p *packer) packFrozen(settle bool) (err error) {
	s := p.s
	s.mu.RLock()
	view, end, some := s.frozen.View(), s.frozenEnd, s.frozen != nil
	p.wide = !settle && isWide(s.frozen)
	s.mu.RUnlock()
	if !some && !settle {
		return nil
	}
	var settled *vnodes.Range
	if settle {
		settled = &everyToken
	}
	if err := p.pass(view, settled); err != nil {
		return err
	}
	if some {
		_ = p.batch.DeleteRange(AppendLogKey(nil, s.id, 0), AppendLogKey(nil, s.id, end), nil)
	}
	defer p.owner.store.Packed(s.id)
	err = p.commit(func() {
		if some {
			p.owner.releaseHead(&s.frozen)
			p.owner.packs.Add(1)
		}
	})
	if err != nil || !p.wide {
		return err
	}
	return p.settleNextPart()
}

// pass packs the series of a head. If some tokens are to be settled, which must include the head's, it leaves them no
// small chunks. The caller commits its last batch.
func (p *packer) pass(view series.HeadView, settled *vnodes.Range) (err error) {
	lower, upper := AppendArea(nil, p.s.id, AreaSmall), AppendArea(nil, p.s.id, AreaSmall+1)
	whole := settled == nil || *settled == everyToken
	if !whole {
		lower, upper = AreaBounds(p.s.id, AreaSmall, *settled)
	}
	if p.smalls, err = lend.Iter(p.owner.store.DB().NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.smalls.Close(), p.closeFulls()) }()
	p.owner.room.packedUpTo(vnodes.MinToken)
	defer p.owner.room.packedUpTo(vnodes.MaxToken)
	p.settle, p.tookSmalls = settled != nil, false
	p.s.list.Load().addHead(view)
	if !p.smalls.First() && p.smalls.Error() == nil && whole {
		p.s.passes = 0
	}
	p.s.passes++
	if err = p.packEach(view); err == nil && p.settle && p.tookSmalls {
		_ = p.batch.DeleteRange(lower, upper, nil)
	}
	return err
}

// packEach goes through the series of a head and, to settle, those with small chunks.
func (p *packer) packEach(view series.HeadView) (err error) {
	var room [16]series.HeadRows
	var ahead []series.HeadRows // of the first names
	for names := view.Names(); err == nil; {
		if len(ahead) == 0 {
			ahead = view.AppendOf(room[:0], names[:min(len(names), len(room))])
		}
		var name series.Name
		var head series.HeadRows
		ok := false
		if p.settle && p.smalls.Valid() {
			if name, p.room, ok = ParseName(p.room, p.smalls.Key()); !ok {
				return keys.UnknownMarker(p.smalls.Key())
			}
		}
		if len(names) > 0 && (!ok || names[0].Compare(name) <= 0) {
			name, names, head, ahead = names[0], names[1:], ahead[0], ahead[1:]
		} else if !ok {
			return p.smalls.Error()
		}
		p.checkpoint(PieceSteps)
		if err = p.packSeries(name, head); err == nil && p.batch.Len() >= packBytes {
			if err = errors.Join(p.closeFulls(), p.commit(nil)); err == nil {
				p.owner.room.packedUpTo(name.Token)
				p.owner.room.announce(nil)
			}
		}
	}
	return err
}

func (p *packer) openFulls() (err error) {
	if id := p.s.id; p.fulls == nil {
		p.fulls, err = lend.Iter(p.owner.store.DB().NewIter(&pebble.IterOptions{
			LowerBound: AppendArea(nil, id, FirstPeriod), UpperBound: AppendArea(nil, id, lastWindow+1),
		}))

	}
	return err
}

func (p *packer) closeFulls() (err error) {
	if p.fulls != nil {
		err, p.fulls = p.fulls.Close(), nil
	}
	return err
}

// commit makes the batch visible, and calls then while no reader can look.
func (p *packer) commit(then func()) error {
	st := p.owner
	if st.options.Closing.Load() {
		return storeapi.ErrClosed
	}
	if err := errors.Join(p.ctx.Err(), packCommit.Hit()); err != nil {
		return err
	}
	st.setUrgency()
	return st.store.Commit(p.s.id, p.batch, &p.s.mu, func() {
		if p.batch.Reset(); then != nil {
			then()
		}
	})
}

// findSmalls reads the small chunks of the series under prefix, and leaves the iterator behind them.
func (p *packer) findSmalls() (rows int, err error) {
	it := p.smalls
	p.small, p.smallBytes = p.small[:0], p.smallBytes[:0]
	if it.Valid() && bytes.Compare(it.Key(), p.prefix) < 0 {
		it.SeekGE(p.prefix)
	}
	for ; it.Valid() && bytes.HasPrefix(it.Key(), p.prefix); it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			return 0, err
		}
		n, err := series.CountSmall(value, &p.chunk)
		if err != nil {
			return 0, err
		}
		p.smallBytes, rows = append(p.smallBytes, value...), rows+n
		number := binary.BigEndian.Uint64(it.Key()[len(p.prefix):])
		p.small = append(p.small, smallChunk{number, n, p.smallBytes[len(p.smallBytes)-len(value):]})
	}
	return rows, it.Error()
}

func (p *packer) smallKey(number uint64) []byte {
	p.key = binary.BigEndian.AppendUint64(append(p.key[:0], p.prefix...), number)
	return p.key
}

func (p *packer) packSeries(name series.Name, head series.HeadRows) error {
	p.escaped = append(appendName(p.escaped[:0], name), markerValue)
	p.prefix = append(AppendArea(p.prefix[:0], p.s.id, AreaSmall), p.escaped...)
	kept := p.def.Kept()
	p.rows, p.arena = head.AppendTo(p.rows[:0], p.def, kept), p.arena[:0]
	few := p.wide && len(p.rows) <= wideRows || p.s.passes <= uint64(maxSmallChunks) && len(p.rows) < blindRows
	if !p.settle && few && series.RowBytes(p.rows) < blindBytes {
		var err error
		if p.rows, err = series.Merged(p.rows); err != nil || len(p.rows) == 0 {
			return err
		}
		return p.putSmall(p.s.passes - 1)
	}
	stored, err := p.findSmalls()
	if err != nil {
		return err
	}
	full := p.settle || len(p.rows)+stored >= series.FullRows || series.RowBytes(p.rows)+len(p.smallBytes) >= maxChunkBytes/4
	stay := 0
	if !full {
		stay = smallsThatStay(p.small, len(p.rows))
	}
	if fresh := len(p.rows); stay < len(p.small) {
		if err := p.takeSmalls(p.small[stay:]); err != nil {
			return err
		}
		if !p.def.Desc { // the usual order, which spares the sort
			p.old = append(p.old[:0], p.rows[:fresh]...)
			p.rows = append(slices.Delete(p.rows, 0, fresh), p.old...)
		}
		p.rows = slices.DeleteFunc(p.rows, func(e row.Entry) bool { return !kept.Holds(e.Clustering) })
	}
	if p.rows, err = series.Merged(p.rows); err != nil || len(p.rows) == 0 {
		return err
	}
	if full || series.RowBytes(p.rows) >= maxChunkBytes { // small chunks may be compressed
		return p.mergeIntoFulls(p.rows)
	}
	number := uint64(0)
	if n := len(p.small); n > 0 {
		number = p.small[n-1].number + 1
	}
	return p.putSmall(number)
}

// putSmall writes the series' merged rows as a small chunk.
func (p *packer) putSmall(number uint64) (err error) {
	if p.value, err = p.encoder.AppendSmall(p.value[:0], &p.def.Layout, p.rows); err != nil {
		return err
	}
	p.owner.small.Add(1)
	p.owner.chunkBytes.Add(uint64(len(p.value)))
	return p.batch.Set(p.smallKey(number), p.value, nil)
}

// smallsThatStay is how many of a series' oldest small chunks are not merged with its next rows.
func smallsThatStay(small []smallChunk, rows int) int {
	n := len(small)
	if n < maxSmallChunks {
		return n
	}
	for n >= maxSmallChunks || n > 0 && small[n-1].rows <= rows {
		n--
		rows += small[n].rows
	}
	return n
}

// takeSmalls adds the rows of small chunks to the series' rows, and deletes the chunks. Settling deletes them all at
// its end instead: reads would have to step over each single deletion.
func (p *packer) takeSmalls(small []smallChunk) (err error) {
	for i := range small {
		c := &small[i]
		if p.def.Desc {
			c = &small[len(small)-1-i]
		}
		if p.rows, p.arena, err = series.AppendSmallRows(p.rows, p.arena, c.stored, &p.chunk); err != nil {
			return err
		}
		if p.tookSmalls = true; !p.settle {
			_ = p.batch.Delete(p.smallKey(c.number), nil) // batches that are not indexed take anything
		}
	}
	return nil
}

// upTo is the number of ascending rows whose keys pass a test that holds up to some key.
func upTo(rows []row.Entry, passes func(clustering []byte) bool) int {
	return sort.Search(len(rows), func(i int) bool { return !passes(rows[i].Clustering) })
}

// mergeIntoFulls writes merged, ascending rows of the series as full chunks or long ones.
func (p *packer) mergeIntoFulls(rows []row.Entry) error {
	if err := p.openFulls(); err != nil {
		return err
	}
	for p.loose = p.loose[:0]; len(rows) > 0; {
		a, some := p.firstWindowOf(rows)
		rows = rows[len(some):]
		var err error
		if p.seekIn(a) {
			err = p.mergeIntoWindow(some)
		} else if err = p.fulls.Error(); err == nil {
			p.loose = append(p.loose, some...)
		}
		if err == nil && len(p.loose) > 0 && (len(rows) == 0 || p.windowOf(rows[0]).Period() != a.Period()) {
			err, p.loose = p.mergeIntoPeriod(p.loose), p.loose[:0]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *packer) windowOf(e row.Entry) Area { return WindowAt(p.def, p.def.TimeAt(e.Clustering)) }

// firstWindowOf returns the window of the first of some ascending rows, and the rows in it.
func (p *packer) firstWindowOf(rows []row.Entry) (Area, []row.Entry) {
	a := p.windowOf(rows[0])
	return a, rows[:upTo(rows, func(clustering []byte) bool { return p.windowOf(row.Entry{Clustering: clustering}) == a })]
}

// enter sets prefix to that of the series in an area.
func (p *packer) enter(a Area) { p.prefix = append(AppendArea(p.prefix[:0], p.s.id, a), p.escaped...) }

// seekIn enters an area, and goes to the series' first chunk there. It reports false if there is none.
func (p *packer) seekIn(a Area) bool {
	p.enter(a)
	return p.fulls.SeekGE(p.prefix) && bytes.HasPrefix(p.fulls.Key(), p.prefix)
}

// mergeIntoWindow is mergeIntoFulls for the window under prefix, in which the series has chunks.
func (p *packer) mergeIntoWindow(rows []row.Entry) error {
	for first := true; len(rows) > 0; first = false {
		taken, err := p.mergeIntoNext(rows, first)
		if err != nil {
			return err
		}
		rows = rows[taken:]
	}
	return nil
}

// mergeIntoNext writes the rows of one window that lie up to the end of its next chunk, or all if there is no such chunk.
// Then they may join its last chunk, unless this pass has rewritten that already.
func (p *packer) mergeIntoNext(rows []row.Entry, mayJoinLast bool) (taken int, err error) {
	it := p.fulls
	p.key = append(append(p.key[:0], p.prefix...), rows[0].Clustering...)
	found := it.SeekGE(p.key) && bytes.HasPrefix(it.Key(), p.prefix)
	if found {
		last := it.Key()[len(p.prefix):]
		rows = rows[:upTo(rows, func(clustering []byte) bool { return bytes.Compare(clustering, last) <= 0 })]
	} else if it.Error() != nil || !mayJoinLast || !it.SeekLT(p.key) || !bytes.HasPrefix(it.Key(), p.prefix) {
		return len(rows), errors.Join(it.Error(), p.putFulls(rows, p.def.Desc))
	}
	stored, err := it.ValueAndErr()
	if err == nil {
		err = p.chunk.Open(stored)
	}
	if err != nil {
		return 0, err
	}
	p.key = p.def.AppendFirst(p.key[:0], &p.chunk)
	overlaps := found && bytes.Compare(rows[len(rows)-1].Clustering, p.key) >= 0
	if !overlaps && !isShort(&p.chunk) {
		return len(rows), p.putFulls(rows, p.def.Desc)
	}
	p.old = p.old[:0]
	if found {
		p.old = append(p.old, rows...)
	}
	if p.old, p.oldArena, err = p.chunk.AppendRows(p.old, p.oldArena[:0], 0, p.chunk.Rows, row.NoDeletion); err != nil {
		return 0, err
	}
	if !found {
		p.old = append(p.old, rows...)
	}
	if p.old, err = series.Merged(p.old); err != nil {
		return 0, err
	}
	_ = p.batch.Delete(it.Key(), nil) // a chunk with the same last key is set behind this
	if n := len(p.old); overlaps && n > series.FullRows && n < series.FullRows*3/2 {
		// Halves have room for more late rows. A full chunk and a tiny one would be split again by each.
		return len(rows), errors.Join(p.putFulls(p.old[:n/2], false), p.putFulls(p.old[n/2:], false))
	}
	return len(rows), p.putFulls(p.old, p.def.Desc)
}

// isShort reports whether a chunk has room for more rows.
func isShort(c *series.Chunk) bool { return c.Rows < series.FullRows && c.RowBytes < maxChunkBytes/2 }

// putFulls writes rows of the area under prefix as chunks. The short one is the last, or the first: where newer rows go.
func (p *packer) putFulls(rows []row.Entry, shortFirst bool) (err error) {
	if p.def.Extended {
		if err := p.owner.store.RequireFormat4(); err != nil {
			return err
		}
	}
	for len(rows) > 0 {
		most := min(len(rows), series.FullRows)
		if shortFirst {
			most, shortFirst = (len(rows)-1)%series.FullRows+1, false
		}
		n := 0
		for size := 0; n < most && size < maxChunkBytes; n++ {
			size += len(rows[n].Clustering) + len(rows[n].Fragment)
		}
		if p.value, err = p.encoder.Append(p.value[:0], &p.def.Layout, rows[:n], true); err != nil {
			return err
		}
		p.key = append(append(p.key[:0], p.prefix...), rows[n-1].Clustering...)
		_ = p.batch.Set(p.key, p.value, nil) // fails only for indexed batches
		p.owner.full.Add(1)
		p.owner.chunkBytes.Add(uint64(len(p.value)))
		rows = rows[n:]
		p.checkpoint(n)
	}
	return nil
}

// PieceSteps is what a series or a chunk counts in sched.Steps.
const PieceSteps = 8

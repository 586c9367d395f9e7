package series

import (
	"bytes"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Merger gives the rows of one series in order, from its head rows, small chunks and full chunks. It decodes a chunk
// only as far as rows are taken, and passes on whole the chunks that nothing overlaps. Reset and reuse it.
//
// Each input is a source with a near and a far key, in the order of the walk. The source with the nearest key is next.
// If that is an untouched chunk which ends before any other source begins, it is a piece by itself. Otherwise some of
// its rows are decoded, which makes its near key exact, and decoded rows are merged until a source has none left.
type Merger struct {
	// NextFull gives the next full chunk of one of the series' runs in the order of the walk, and its last key. Both stay
	// valid until the next call for that run. A nil chunk is the end. The chunks of one run don't overlap.
	NextFull func(run int) (chunk, last []byte, err error)
	// Whole reports whether a chunk between two keys may be passed on without being decoded. Nil: none may.
	Whole func(c *Chunk, first, last []byte) bool

	def     *Definition
	span    Span
	reverse bool
	step    int // how many rows a source decodes at first

	sources  []*source // those that may have more rows
	all      []*source // for reuse
	taken    int       // of all
	full     [FullRuns]*source
	needFull [FullRuns]bool
	plain    []byte // the Rows of plain small chunks, until the walk begins
	out      []row.Entry
}

// FullRuns is the number of a series' runs of full chunks.
const FullRuns = 2

// source is one input of a Merger.
type source struct {
	rows []row.Entry // decoded and not given yet, in the order of the walk

	chunk       Chunk
	stored      []byte // nil: no chunk
	first, last []byte // no row of the chunk lies outside
	touched     bool   // from and to are set
	from, to    int    // the chunk's rows that are not decoded yet
	step        int

	head  [2]HeadRows
	spans []Span // of the head's rows that are not collected yet

	buffer      []row.Entry
	arena, kept []byte
}

// maxPooledBytes bounds what a source keeps for the next series.
var maxPooledBytes = sizes.Vary("series.maxPooledBytes", 1<<20, 64)

// Reset begins the rows of a series that lie in a span, whose bytes must not change meanwhile. With few, the caller is
// likely to stop after a row or a handful.
func (m *Merger) Reset(d *Definition, in Span, reverse, few bool) {
	m.def, m.span, m.reverse, m.step = d, in, reverse, FullRows
	if few {
		m.step = 1
	}
	m.sources, m.taken, m.plain = m.sources[:0], 0, m.plain[:0]
	for run := range FullRuns {
		m.full[run], m.needFull[run] = m.newSource(), !in.IsEmpty()
	}
}

// Forget lets go of the head and of large buffers.
func (m *Merger) Forget() {
	for _, s := range m.all {
		if cap(s.arena)+cap(s.kept) > maxPooledBytes || cap(s.buffer) > 4*FullRows {
			*s = source{}
		}
		if s.head[0].blocks != nil || s.head[1].blocks != nil {
			s.forgetHead()
		}
		s.stored, s.last = nil, nil
		s.chunk.Forget()
		buffers.Spoil(s.arena)
		buffers.Spoil(s.kept)
	}
	clear(m.out)
}

func (s *source) forgetHead() {
	clear(s.buffer[:cap(s.buffer)])
	s.head, s.rows = [2]HeadRows{}, nil
}

func (m *Merger) newSource() *source {
	if m.taken == len(m.all) {
		m.all = append(m.all, new(source))
	}
	s := m.all[m.taken]
	m.taken++
	s.rows, s.stored, s.spans = nil, nil, s.spans[:0]
	return s
}

// AddHead adds the series' rows in the two heads that a table may have. A walk from the latest time gets the rows of
// that time first, without a look at the others.
func (m *Merger) AddHead(a, b HeadRows) {
	latest, some := int64(math.MinInt64), false
	for _, h := range []*HeadRows{&a, &b} {
		if time, ok := h.Latest(); ok {
			latest, some = max(latest, time), true
		}
	}
	if !some {
		return
	}
	s := m.newSource()
	s.head, m.sources = [2]HeadRows{a, b}, append(m.sources, s)
	if m.reverse == m.def.Desc || latest == math.MinInt64 {
		s.spans = append(s.spans, m.span)
		return
	}
	newest, others := m.def.SpanOf(latest, math.MaxInt64), m.def.SpanOf(math.MinInt64, latest-1)
	s.spans = append(s.spans, m.span.Within(newest), m.span.Within(others))
}

// AddSmall adds a copy of a small chunk, as AppendSmall wrote it.
func (m *Merger) AddSmall(stored []byte) error {
	rows, chunk, last, err := splitSmall(stored)
	if chunk == nil {
		m.plain = append(m.plain, rows...)
		return err
	}
	s := m.newSource()
	s.kept = append(append(s.kept[:0], last...), chunk...)
	return m.addChunk(s, s.kept[len(last):], s.kept[:len(last)])
}

// addPlain makes one source of the plain small chunks, of which a series may have hundreds.
func (m *Merger) addPlain() (err error) {
	s := m.newSource()
	s.kept, m.plain = m.plain, s.kept[:0]
	if s.buffer, err = Merged(Rows(s.kept).AppendTo(s.buffer[:0])); err != nil {
		return err
	}
	m.take(s)
	m.sources = append(m.sources, s)
	return nil
}

// addChunk adds a chunk unless it lies outside the span.
func (m *Merger) addChunk(s *source, stored, last []byte) error {
	if err := s.chunk.Open(stored); err != nil {
		return err
	}
	s.stored, s.first, s.last = stored, m.def.AppendFirst(s.first[:0], &s.chunk), last
	s.touched, s.step = false, m.step
	if m.span.Reaches(s.first) && bytes.Compare(last, m.span.Start) >= 0 {
		m.sources = append(m.sources, s)
	}
	return nil
}

// take makes the ascending rows of a source's buffer, as far as they are in the span, its next ones.
func (m *Merger) take(s *source) {
	rows := s.buffer
	for len(rows) > 0 && bytes.Compare(rows[0].Clustering, m.span.Start) < 0 {
		rows = rows[1:]
	}
	for len(rows) > 0 && !m.span.Reaches(rows[len(rows)-1].Clustering) {
		rows = rows[:len(rows)-1]
	}
	if m.reverse {
		slices.Reverse(rows)
	}
	s.rows = rows
}

// isClosed reports whether a source is a chunk of which nothing was decoded.
func (s *source) isClosed() bool { return s.stored != nil && !s.touched }

// refill gives a source that has no decoded rows its next ones, if it has more.
func (m *Merger) refill(s *source) (err error) {
	for len(s.rows) == 0 {
		switch {
		case len(s.spans) > 0:
			s.buffer = s.head[0].AppendTo(s.buffer[:0], m.def, s.spans[0])
			s.buffer, err = Merged(s.head[1].AppendTo(s.buffer, m.def, s.spans[0]))
			s.spans = slices.Delete(s.spans, 0, 1)
		case s.stored != nil && s.from < s.to:
			err = m.decode(s)
		default:
			return nil
		}
		if err != nil {
			return err
		}
		m.take(s)
	}
	return nil
}

func (m *Merger) decode(s *source) (err error) {
	n, from := min(s.step, s.to-s.from), s.from
	if m.reverse {
		s.to -= n
		from = s.to
	} else {
		s.from += n
	}
	s.step, m.step = min(16*s.step, FullRows), max(m.step, s.step)
	if n == 1 && fault.LastPoint.Allowed() {
		s.buffer, s.arena, err = s.chunk.AppendRow(s.buffer[:0], s.arena[:0], from, row.NoDeletion)
		return err
	}
	s.buffer, s.arena, err = s.chunk.AppendRows(s.buffer[:0], s.arena[:0], from, from+n, row.NoDeletion)
	return err
}

// touch finds the rows of a chunk whose times are in the span.
func (m *Merger) touch(s *source) (err error) {
	s.touched = true
	s.from, s.to, err = s.chunk.Between(m.def.TimesOf(m.span))
	return err
}

// prepare leaves the sources that are closed or have decoded rows, with the next full chunk of each run among them.
func (m *Merger) prepare() error {
	if len(m.plain) > 0 {
		if err := m.addPlain(); err != nil {
			return err
		}
	}
	for i := 0; i < len(m.sources); {
		s := m.sources[i]
		if !s.isClosed() {
			if err := m.refill(s); err != nil {
				return err
			}
		}
		if s.isClosed() || len(s.rows) > 0 {
			i++
			continue
		}
		m.sources = slices.Delete(m.sources, i, i+1)
		if run := slices.Index(m.full[:], s); run >= 0 {
			m.needFull[run] = true
		}
	}
	for run, s := range m.full {
		for m.needFull[run] {
			chunk, last, err := m.NextFull(run)
			if m.needFull[run] = false; chunk != nil && err == nil {
				err = m.addChunk(s, chunk, last)
				// A chunk that the walk has passed is skipped. One that lies beyond the span ends the run.
				m.needFull[run] = m.reverse && !m.span.Reaches(s.first) || !m.reverse && bytes.Compare(last, m.span.Start) < 0
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// near is the key before which a source has nothing.
func (m *Merger) near(s *source) []byte {
	switch {
	case len(s.rows) > 0:
		return s.rows[0].Clustering
	case m.reverse:
		return s.last
	}
	return s.first
}

// before reports whether a key comes before another in the walk.
func (m *Merger) before(a, b []byte) bool {
	if m.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// nearest returns the sources with the two nearest keys; b is nil if there is one source. Of equal keys, a closed
// chunk's is nearer.
func (m *Merger) nearest() (a, b *source) {
	nearer := func(s, than *source) bool {
		return than == nil || m.before(m.near(s), m.near(than)) || s.isClosed() && bytes.Equal(m.near(s), m.near(than))
	}
	for _, s := range m.sources {
		if nearer(s, a) {
			a, b = s, a
		} else if nearer(s, b) {
			b = s
		}
	}
	return a, b
}

// Next returns the next piece, which is empty at the end. Its rows are in the order of the walk. The caller may change
// the entries, but not their bytes. The piece is valid until the next call.
func (m *Merger) Next() (Piece, error) {
	for {
		if err := m.prepare(); err != nil || len(m.sources) == 0 {
			return Piece{}, err
		}
		a, b := m.nearest()
		if !a.isClosed() {
			rows, err := m.mergeRows(a, b)
			return Piece{Rows: rows}, err
		}
		far := a.last
		if m.reverse {
			far = a.first
		}
		if m.Whole != nil && (b == nil || m.before(far, m.near(b))) && m.Whole(&a.chunk, a.first, a.last) {
			a.touched, a.from, a.to = true, 0, 0
			return Piece{Chunk: a.stored}, nil
		}
		if err := m.touch(a); err != nil {
			return Piece{}, err
		}
	}
}

// mergeRows merges decoded rows, from the nearest sources a and b on, until a source has none or a closed chunk is next.
func (m *Merger) mergeRows(a, b *source) ([]row.Entry, error) {
	if b == nil || m.before(a.rows[len(a.rows)-1].Clustering, m.near(b)) {
		rows := a.rows
		a.rows = nil
		return rows, nil
	}
	m.out = m.out[:0]
	for ; !a.isClosed(); a, b = m.nearest() {
		if bound := m.near(b); !m.before(a.rows[0].Clustering, bound) {
			if exhausted, err := m.mergeEqual(bound); exhausted || err != nil {
				return m.out, err
			}
			continue
		}
		n := 1
		for n < len(a.rows) && m.before(a.rows[n].Clustering, m.near(b)) {
			n++
		}
		if m.out, a.rows = append(m.out, a.rows[:n]...), a.rows[n:]; len(a.rows) == 0 {
			break
		}
	}
	return m.out, nil
}

// mergeEqual merges the next rows of all sources that have one with a key.
func (m *Merger) mergeEqual(key []byte) (exhausted bool, err error) {
	at := len(m.out)
	for _, s := range m.sources {
		if len(s.rows) == 0 || !bytes.Equal(s.rows[0].Clustering, key) {
			continue
		}
		if len(m.out) == at {
			m.out = append(m.out, s.rows[0])
		} else if err := mergeInto(&m.out[at], s.rows[0].Fragment); err != nil {
			return false, err
		}
		s.rows = s.rows[1:]
		exhausted = exhausted || len(s.rows) == 0
	}
	return exhausted, nil
}

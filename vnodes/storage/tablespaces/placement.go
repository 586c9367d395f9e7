package tablespaces

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storage/space"
)

// Placement puts a table, with its indexes and views, in a tablespace.
type Placement struct {
	Tablespace string
	// Before, for a series table, returns a time in its ticks: only the windows that end by then are placed. nil: all is.
	Before func() int64
}

// placement decides which tablespace an SSTable belongs in (DESIGN.md).
//
// SSTables end at the bounds of placed keys, so that each belongs in one tablespace. Compactions write their output
// there at once, and the mover (mover.go) moves all other files. Placement is only ever a wish: a file that is anywhere
// else is read and compacted just the same.
type placement struct {
	fs     *tablespace.FS          // nil: the node has no tablespaces
	guards map[string]*space.Guard // by tablespace, without the data directory
	look   chan struct{}           // wakes the mover, capacity 1

	mu      sync.Mutex // for changes of layout
	layout  atomic.Pointer[layout]
	writing sync.Map     // direct.Job -> the tablespace of the span that it writes; see compression
	ranOut  atomic.Int64 // when a flush or compaction last met a full disk, in ns
}

// layout is the placement at one time. Immutable.
type layout struct {
	wanted map[row.StorageID]Placement
	spans  []placedSpan                   // ascending and disjoint
	guards map[row.StorageID]*space.Guard // of the tables that are placed whole
}

// placedSpan is the keys [lower, upper) in a tablespace other than the data directory.
type placedSpan struct {
	lower, upper []byte
	tablespace   string
}

// directPause is how long compactions write to the data directory after one has met a full disk. A quota can fill a
// tablespace that reports free space.
const directPause = time.Minute

// Open implements TablespaceHooks.
func (p *placement) Open(o *core.Options) error {
	if p.fs, _ = o.FS.(*tablespace.FS); p.fs == nil {
		return nil
	}
	p.look, p.guards = make(chan struct{}, 1), map[string]*space.Guard{}
	for _, t := range p.fs.Tablespaces() {
		p.guards[t.Name] = space.NewGuard(o.FS, t.Dir, o.Floor())
	}
	return p.fs.Tidy(o.Dir)
}

// Place says where tables belong; all others belong in the data directory. So do those whose tablespace this node lacks.
// Files move in the background. Call it after each ChangeTables.
func (m *Tablespaces) Place(tables map[row.StorageID]Placement) {
	p := &m.Placement
	if p.fs == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.layout.Store(m.layOut(tables))
	background.Signal(p.look)
}

// ageLayout moves the bounds of series tables to the present.
func (m *Tablespaces) ageLayout() {
	p := &m.Placement
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.layout.Load(); l != nil {
		p.layout.Store(m.layOut(l.wanted))
	}
}

func (m *Tablespaces) layOut(wanted map[row.StorageID]Placement) *layout {
	l := &layout{wanted: wanted, guards: map[row.StorageID]*space.Guard{}}
	whole := func(id row.StorageID, name string) {
		lower, upper := keys.TableSpan(id)
		l.spans = append(l.spans, placedSpan{lower, upper, name})
	}
	tables := m.Tables.Load()
	for id, w := range wanted {
		t, guard := tables.Get(id), m.Placement.guards[w.Tablespace]
		switch {
		case t == nil || guard == nil:
		case w.Before == nil:
			whole(id, w.Tablespace)
			l.guards[id] = guard
		case t.Series != nil:
			for _, old := range seriesstore.AreasBefore(id, t.Series.Definition(), w.Before()) {
				l.spans = append(l.spans, placedSpan{old.Start, old.End, w.Tablespace})
			}
		}
	}
	for id, x := range tables.Indexes {
		if l.guards[x.Table] != nil {
			whole(id, wanted[x.Table].Tablespace)
		}
	}
	slices.SortFunc(l.spans, func(a, b placedSpan) int { return bytes.Compare(a.lower, b.lower) })
	return l
}

// from returns the first span that ends behind a key, or nil.
func (l *layout) from(key []byte) *placedSpan {
	i, ends := slices.BinarySearchFunc(l.spans, key, func(s placedSpan, key []byte) int { return bytes.Compare(s.upper, key) })
	if ends {
		i++
	}
	if i == len(l.spans) {
		return nil
	}
	return &l.spans[i]
}

// homeOf returns the tablespace that an SSTable belongs in. A file that crosses a bound belongs in the data directory
// until it is rewritten; mixed is then its first part that is placed.
func (l *layout) homeOf(f *pebble.SSTableInfo) (name string, mixed *pebble.KeyRange) {
	first, end := f.Smallest.UserKey, f.Largest.UserKey
	if !f.Largest.IsExclusiveSentinel() {
		end = append(bytes.Clone(end), 0)
	}
	s := l.from(first)
	switch {
	case s == nil || bytes.Compare(end, s.lower) <= 0:
		return tablespace.Default, nil
	case bytes.Compare(first, s.lower) >= 0 && bytes.Compare(end, s.upper) <= 0:
		return s.tablespace, nil
	}
	return tablespace.Default, &pebble.KeyRange{
		Start: slices.MaxFunc([][]byte{first, s.lower}, bytes.Compare),
		End:   slices.MinFunc([][]byte{end, s.upper}, bytes.Compare),
	}
}

// Span is told that the caller begins files at a key, which have to end by end; nil: nowhere. It returns the end that
// also keeps them in one tablespace.
func (m *Tablespaces) Span(start, end []byte) []byte {
	p := &m.Placement
	l := p.layout.Load()
	if l == nil {
		return end
	}
	m.Ended()
	s := l.from(start)
	if s == nil {
		return end
	}
	bound := s.lower
	if bytes.Compare(start, s.lower) >= 0 {
		bound = s.upper
		p.writing.Store(direct.Job(), s.tablespace)
	}
	return keys.EarlierEnd(end, bound)
}

// Ended is told that the caller writes no more files of its span.
func (m *Tablespaces) Ended() {
	if m.Placement.fs != nil {
		m.Placement.writing.Delete(direct.Job())
	}
}

// Create begins a compaction's SSTable in the tablespace of its span. It returns nil for any other file, and if the
// tablespace doesn't take it. Flushes always go to the data directory, because writes may wait for them.
func (p *placement) Create(name string, c vfs.DiskWriteCategory) vfs.File {
	if p.fs == nil || c != "pebble-compaction" || time.Since(time.Unix(0, p.ranOut.Load())) < directPause {
		return nil
	}
	to, ok := p.writing.Load(direct.Job())
	if !ok || p.guards[to.(string)].Full.Load() {
		return nil
	}
	f, _ := p.fs.CreateIn(to.(string), name, c) // the mover meets the same error, and reports it
	return f
}

// GuardOf implements TablespaceHooks.
func (p *placement) GuardOf(id row.StorageID) *space.Guard {
	if l := p.layout.Load(); l != nil {
		return l.guards[id]
	}
	return nil
}

// RanOut implements TablespaceHooks.
func (p *placement) RanOut() { p.ranOut.Store(time.Now().UnixNano()) }

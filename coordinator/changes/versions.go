package changes

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file makes the pages of a table of versions (schema.Table.Versions). A row's steps are replayed, and a version
// ends whenever a step or an expiry changes its live cells.

// maxRowsWalked ends a page that has looked at many rows without a version in its period. It is at least 2,
// because the next page walks the last row again.
var maxRowsWalked = sizes.Vary("changes.maxRowsWalked", 20_000, 2)

// NameOf returns the name that the changes of one statement, batch or transaction share. Events have it as txId.
func NameOf(id row.ChangeID) string { return fmt.Sprintf("%d-%x", id.Time, id.Node) }

// versionPage is one page of a table of versions.
type versionPage struct {
	walk   *Walk
	table  *schema.Table
	spec   *storeapi.ReadSpec
	writer row.PageWriter
	key    []byte // of the partition that is being written
	rows   int
	walked int
	stop   *row.Position
}

func (s *Service) readVersions(ctx context.Context, r *coordinator.ReadRequest) ([]byte, error) {
	t := r.Table
	if t.VersionsFrom > t.AsOf {
		return nil, invalid("The period of FOR SYSTEM_TIME ends at %s, before its start at %s", timeText(t.AsOf), timeText(t.VersionsFrom))
	}
	walk, err := s.OpenWalk(t, t.VersionsFrom, t.AsOf)
	if err != nil {
		return nil, err
	}
	walk.trace = r.Trace
	p := &versionPage{walk: walk, table: t, spec: &r.Spec}
	p.writer.Reset(nil)
	for _, spec := range p.reads() {
		err := walk.Rows(ctx, &spec, func(h *RowHistory) (bool, error) {
			err := p.addRow(ctx, h)
			return p.stop == nil, err
		})
		if err != nil {
			return nil, err
		}
		if p.stop != nil {
			break
		}
	}
	return p.writer.Finish(p.stop), nil
}

// rowOf returns the clustering key in the table for a key in its versions. ok is false for a shorter prefix.
func (p *versionPage) rowOf(key []byte) (_ []byte, ok bool) {
	rest := key
	for _, c := range p.table.Clustering[:len(p.table.Clustering)-1] {
		if len(rest) == 0 || rest[0] == 0 || rest[0] == 0xFF {
			return key, false
		}
		var err error
		if _, rest, err = c.Type.DecodeKey(rest, c.Desc); err != nil {
			return key, false
		}
	}
	return key[:len(key)-len(rest)], true
}

// reads returns what has to be walked: the rest of the partition in which the last page has ended, and what follows it.
func (p *versionPage) reads() (reads []storeapi.ReadSpec) {
	in := p.spec
	spec := storeapi.ReadSpec{Token: in.Token, Key: in.Key, Range: in.Range, After: in.After, Slices: p.rowSlices(nil)}
	if after := in.After; after != nil && !after.Done && after.Clustering != nil {
		first, _ := p.rowOf(after.Clustering)
		if rest := p.rowSlices(first); rest != nil {
			reads = append(reads, storeapi.ReadSpec{Token: after.Token, Key: after.Key, Slices: rest})
		}
		if spec.After = (&row.Position{Token: after.Token, Key: after.Key, Done: true}); in.Key != nil {
			return reads
		}
	}
	return append(reads, spec)
}

// rowSlices returns slices of the table that have all wanted versions of the rows from first on.
func (p *versionPage) rowSlices(first []byte) (list []storeapi.Slice) {
	wanted := p.spec.Slices
	if len(wanted) == 0 {
		wanted = []storeapi.Slice{{}}
	}
	for _, s := range wanted {
		if s.Start, _ = p.rowOf(s.Start); bytes.Compare(s.Start, first) < 0 {
			s.Start = first
		}
		if last, ok := p.rowOf(s.End); ok && s.End != nil {
			s.End = append(slices.Clone(last), 0)
		}
		if s.End == nil || bytes.Compare(s.Start, s.End) < 0 {
			list = append(list, s)
		}
	}
	return JoinSlices(list)
}

// JoinSlices sorts slices, and joins those that overlap or touch.
func JoinSlices(list []storeapi.Slice) (joined []storeapi.Slice) {
	slices.SortFunc(list, func(a, b storeapi.Slice) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range list {
		switch last := len(joined) - 1; {
		case last < 0 || joined[last].End != nil && bytes.Compare(joined[last].End, s.Start) < 0:
			joined = append(joined, s)
		case joined[last].End != nil && (s.End == nil || bytes.Compare(s.End, joined[last].End) > 0):
			joined[last].End = s.End
		}
	}
	return joined
}

// wants reports whether the read asks for the version with a key.
func (p *versionPage) wants(partition, key []byte) bool {
	if after := p.spec.After; after != nil && after.Clustering != nil && bytes.Equal(after.Key, partition) {
		if c := bytes.Compare(key, after.Clustering); c < 0 || c == 0 && !after.Inclusive {
			return false
		}
	}
	return inSlices(p.spec.Slices, key)
}

// inSlices reports whether the slices of a read select a clustering key.
func inSlices(list []storeapi.Slice, key []byte) bool {
	i, exact := slices.BinarySearchFunc(list, key, func(s storeapi.Slice, key []byte) int { return bytes.Compare(s.Start, key) })
	return len(list) == 0 || exact || i > 0 && (list[i-1].End == nil || bytes.Compare(key, list[i-1].End) < 0)
}

func (p *versionPage) addRow(ctx context.Context, h *RowHistory) error {
	if h.Clustering == nil {
		return nil
	}
	r := replay{page: p, row: h, expiry: math.MaxInt64}
	if err := h.Steps(ctx, r.take); err != nil {
		return err
	}
	r.advance(p.walk.until + 1)
	r.emit(0)
	if p.walked++; p.walked >= maxRowsWalked && p.stop == nil {
		p.stop = &row.Position{Token: h.Token, Key: h.Key, Clustering: append(slices.Clone(h.Clustering), 0xFF)}
	}
	return nil
}

// replay turns the steps of one row into versions. Steps of the same time make one version.
type replay struct {
	page           *versionPage
	row            *RowHistory
	cells, statics row.View
	last           Position // of the last step; zero once its version has begun

	// The current version.
	start  int64 // 0 if it is older than the history
	change row.ChangeID
	live   row.View // nil: the row does not exist
	expiry int64    // the time at which the first of its cells expires
}

func (r *replay) take(step *Step) (err error) {
	if step.Time > r.page.walk.until || r.page.stop != nil {
		return nil
	}
	if step.Time > r.last.Time {
		r.advance(step.Time)
	}
	if r.last.Time = step.Time; !step.ID.IsZero() {
		r.last.ID = step.ID
	}
	if step.Truncates {
		r.cells, r.statics = nil, nil
		return nil
	}
	if r.cells, err = mergeStep(r.cells, step.PurgedCells, step.Cells); err == nil {
		r.statics, err = mergeStep(r.statics, step.PurgedStatics, step.Statics)
	}
	return err
}

// advance makes the versions that begin before a time.
func (r *replay) advance(to int64) {
	if r.last.Time != 0 {
		r.look(r.last.Time, r.last.ID)
		r.last = Position{}
	}
	for r.expiry < to {
		r.look(r.expiry, row.ChangeID{})
	}
}

// look begins a version if the row has other live cells at a time than before.
func (r *replay) look(at int64, change row.ChangeID) {
	var b row.Builder
	var live row.View
	r.expiry = math.MaxInt64
	missing := r.page.table.Missing()
	if r.addLive(&b, missing.At(at).Fill(r.cells), at) {
		r.addLive(&b, r.statics, at)
		if spelling := r.cells.Spelling(); spelling != nil {
			b.Add(row.SpellingCell(spelling, 0))
		}
		live = missing.Unset(b.Append(nil)) // its tombstones were left out
	}
	if bytes.Equal(live, r.live) {
		return
	}
	r.emit(at)
	if r.start, r.change, r.live = at, change, live; at <= r.page.walk.sources[0].since {
		r.start = 0
	}
}

// addLive adds the cells that are live at a time, and reports whether there are any.
func (r *replay) addLive(b *row.Builder, v row.View, at int64) (found bool) {
	t := r.page.table
	x := t.Hidden().Visible(v).Index()
	for i := range x.Len() {
		c := x.At(i)
		_, known := t.ColumnByID(c.Column)
		if !c.LiveAt(at/1e6) || c.Column != row.Marker && (!known || c.Column >= t.VersionColumns()) {
			continue
		}
		if b.Add(c); c.Expiry != row.NoExpiry {
			r.expiry = min(r.expiry, c.Expiry*1e6)
		}
		found = true
	}
	return found
}

// emit adds the current version to the page, if it belongs there. end is 0 for the last one.
func (r *replay) emit(end int64) {
	p := r.page
	if end != 0 && end <= p.walk.from || r.live == nil && r.start < p.walk.from || p.stop != nil {
		return
	}
	key, _ := types.BigintType.AppendKey(slices.Clone(r.row.Clustering), types.AppendInt64(nil, r.start), false) // it has 8 bytes
	if !p.wants(r.row.Key, key) {
		return
	}
	if !bytes.Equal(p.key, r.row.Key) {
		p.key = r.row.Key
		p.writer.Partition(r.row.Token, r.row.Key, nil)
	}
	p.writer.Row(key, r.fragment(end))
	if p.rows++; p.rows == p.spec.RowLimit || p.writer.Len() >= 4*pageBytes {
		p.stop = &row.Position{Token: r.row.Token, Key: r.row.Key, Clustering: key}
	}
}

func (r *replay) fragment(end int64) row.View {
	var b row.Builder
	x := r.live.Index()
	for i := range x.Len() {
		b.Add(x.At(i))
	}
	add := func(column row.ColumnID, value []byte) {
		b.Add(row.Cell{Column: r.page.table.VersionColumns() + column, Timestamp: r.start, Value: value})
	}
	// Times are rounded up to a timestamp's milliseconds, so that a read as of the start does not see the version before.
	if r.start != 0 {
		add(schema.VersionStart, types.AppendInt64(nil, (r.start+999)/1000))
	}
	if end != 0 {
		add(schema.VersionEnd, types.AppendInt64(nil, (end+999)/1000))
	}
	if !r.change.IsZero() {
		add(schema.VersionChange, []byte(NameOf(r.change)))
	}
	deleted := []byte{0}
	if r.live == nil {
		deleted[0] = 1
	}
	add(schema.VersionDeleted, deleted)
	return b.Append(nil)
}

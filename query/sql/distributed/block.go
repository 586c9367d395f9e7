package distributed

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// block is a task's page of this node's replica, as vectors. It is immutable once it is in the cache.
//
// It is never stale. The table's log of changes is looked at before rows are read, and a write enters that log before
// it is acknowledged: so what a block may lack is in the log behind its version, and those partitions are read again.
// Nothing is merged here: the read path alone knows timestamps and tombstones.
//
// A block comes from memory or disk (package colcache), or else from the table (blockbuild.go). The same
// code checks it, wherever it comes from.
type block struct {
	colcache.State
	columns   []*eval.Packed  // one for each selector
	selectors []string        // with the token, unless stored has it
	stored    *colcache.Block // the same rows on disk, or nil
}

const (
	// maxPatchedBytes bounds what patching adds to a block.
	maxPatchedBytes = exec.MaxPage
	// columnOverhead is the memory of a block or column apart from its values, in bytes.
	columnOverhead = 512
)

// rowsPerSeek is how many rows are read in the time that finding a partition takes.
var rowsPerSeek = sizes.Vary("distributed.rowsPerSeek", 32, 1)

// keepBlock puts a block into the cache in memory.
func (r *Runner) keepBlock(key colcache.Key, b *block) {
	bytes := columnOverhead + len(b.Next)
	for _, column := range b.columns {
		bytes += columnOverhead + column.Bytes()
	}
	r.blocks.Put(key, b, int64(bytes))
}

func (b *block) column(selector string) *eval.Packed {
	return b.columns[slices.Index(b.selectors, selector)]
}

func (b *block) add(selector string, column *eval.Packed) {
	b.selectors, b.columns = append(slices.Clip(b.selectors), selector), append(slices.Clip(b.columns), column)
}

// lacks returns those of some selectors that the block has no column for.
func (b *block) lacks(selectors []string) (list []string) {
	for _, s := range selectors {
		if !slices.Contains(b.selectors, s) && !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}

// rowsFor returns the rows that meet a scan's conditions. A block that lacks one of the scan's columns has none: see
// rulesOut.
func (b *block) rowsFor(s *scan, sieves []eval.Sieve) operators.Node {
	n := b.where(s, s.node.Where)
	if n.Sieves = sieves; len(n.Columns) < len(s.reads) {
		return &operators.Constants{Batch: &eval.Batch{}}
	}
	return n
}

// where returns the rows that meet some conditions, with those of a scan's columns that the block has.
func (b *block) where(s *scan, conditions []*eval.Expr) *operators.Block {
	n := &operators.Block{N: b.Rows, Columns: map[int]*eval.Packed{}, Where: conditions}
	for _, c := range s.reads {
		if i := slices.Index(b.selectors, c.ID); i >= 0 {
			n.Columns[c.Index] = b.columns[i]
		}
	}
	return n
}

func (b *block) pack(page *eval.Batch) {
	b.Rows, b.columns = page.N, nil
	for _, v := range page.Cols {
		b.columns = append(b.columns, eval.Pack(v))
	}
}

func placement(v *view.View, node *sql.Scan) (*vnodes.Placement, vnodes.Replication) {
	place, replication, ok := v.PlacementOf(node.Table)
	if !ok {
		eval.Failf("keyspace %s was dropped", node.Table.Keyspace)
	}
	return place, replication
}

// block gives a task's rows, and whether they were kept; nil: the coordinator has to read them.
func (s *scan) block(ctx context.Context, t *task) (b *block, kept bool) {
	view, table := s.Cluster.View(), s.node.Table
	if s.BlockBytes == 0 || !table.Options.ColumnBlocks() || t.key != nil ||
		slices.ContainsFunc(s.reads, func(c sql.Selector) bool { return c.Computed }) {
		return nil, false
	}
	if table.View != nil || table.Masked() { // a view's rows lie on all nodes, and a block is shown to all roles
		return nil, false
	}
	if !fault.ColumnCache.Allowed() {
		return nil, false
	}
	var unread error // by this replica: another may have them
	defer eval.Catch(&unread)
	eval.Check(s.Readable(view.Ring.Epoch(), &storage.ReadSpec{Storage: table.Storage, Range: t.Range}))
	key := colcache.Key{Table: table.Storage, Epoch: table.Epoch, Tokens: t.Range, After: string(t.After)}
	needed := union(s.selectors(), nil)
	var fresh *block
	old := s.blocks.Get(key)
	if old != nil {
		fresh, kept = s.refresh(ctx, t, key, *old, needed)
		needed = union(needed, old.selectors)
	}
	if fresh == nil {
		stored := s.disk.Find(key)
		if stored != nil && (old == nil || old.stored != stored) {
			fresh, kept = s.refresh(ctx, t, key, block{State: stored.State, stored: stored}, needed)
		}
		if fresh == nil {
			fresh = s.build(ctx, t, key, needed)
		}
	}
	if fresh.stored != nil {
		fresh.stored.Touch()
	}
	s.keepBlock(key, fresh)
	return fresh, kept && fault.ColumnCache.Take()
}

// changedIn is Changed for the tokens of which a block may have rows.
func (r *Runner) changedIn(key colcache.Key, b *colcache.State) (tokens []vnodes.Token, now uint64, known bool) {
	in := key.Tokens
	if low, cut := exec.TokenOf([]byte(key.After)); cut && low > in.Start {
		in.Start = low - 1
	}
	if high, cut := exec.TokenOf(b.Next); cut && high > in.Start {
		in.End = high
	}
	return r.Changed(key.Table, b.Version, in)
}

// refresh brings a block up to date, and gives it the needed columns unless the scan wants none of its rows. It returns
// nil if the block has to be built again. kept is false if all its rows were read from the table, for a column that
// was not cached.
func (s *scan) refresh(ctx context.Context, t *task, key colcache.Key, b block, needed []string) (_ *block, kept bool) {
	changed, version, known := s.changedIn(key, &b.State)
	if !known || len(changed) > 0 && !b.worthPatching(t, changed) {
		s.noteOutdated(b.stored)
		return nil, false
	}
	if now := s.terms.Seconds; now < b.From || now >= b.Until {
		return nil, false
	}
	if b.Version = version; len(changed) > 0 {
		needed = append(slices.Clip(needed), s.node.TokenID())
	} else if s.rulesOut(ctx, &b) {
		return &b, true
	}
	if !s.load(&b, needed) {
		return nil, false
	}
	switch missing := b.lacks(needed); {
	case len(missing) > 0 && (len(changed) > 0 || !s.extend(ctx, t, &b, missing)):
		return nil, false
	case len(missing) > 0:
		return &b, false
	case len(changed) > 0 && !s.patch(ctx, &b, changed):
		return nil, false
	}
	return &b, true
}

// rulesOut loads the columns of a scan's conditions, one condition at a time, and reports whether no row of a block meets
// the first ones. The block's other columns are then not loaded, so a selective query is cheap even if the table's
// columns don't fit into memory. It reports false once the block has all of the scan's columns.
func (s *scan) rulesOut(ctx context.Context, b *block) bool {
	where := s.node.Where
	if len(where) == 0 || len(b.lacks(s.selectors())) == 0 || !fault.ZoneMaps.Allowed() {
		return false
	}
	noRowMeets := func(conditions []*eval.Expr) (none bool) {
		x := s.newRun(ctx)
		defer x.Close()
		eval.Fails(func() { none = !b.where(s, conditions).Any(x) }) // the scan itself reports the error
		return none && fault.ZoneMaps.Take()
	}
	for i, e := range where {
		var read []string
		for _, c := range s.reads {
			if e.Columns().Has(c.Index) {
				read = append(read, c.ID)
			}
		}
		if i > 0 && len(b.lacks(read)) > 0 && noRowMeets(where[:i]) {
			return true
		}
		if e.Volatile() || !s.load(b, read) || len(b.lacks(read)) > 0 {
			return false
		}
	}
	return len(b.lacks(s.selectors())) > 0 && noRowMeets(where)
}

// load adds those of the needed columns to a block that its files have. It fails if one is needed and there are no files.
func (s *scan) load(b *block, needed []string) bool {
	wanted := b.lacks(needed)
	if len(wanted) == 0 {
		return true
	}
	if b.stored == nil || b.stored.Removed() {
		return false
	}
	if wanted = slices.DeleteFunc(wanted, func(c string) bool { return !b.stored.Has(c) }); len(wanted) == 0 {
		return true
	}
	encoded := s.disk.Read(b.stored, wanted)
	if encoded == nil {
		return false
	}
	for i, c := range s.planOf(wanted, sql.ByToken).Columns {
		column, err := eval.OpenPacked(s.node.TypeOf(c), b.Rows, encoded[i])
		if err != nil {
			s.disk.Damaged(b.stored, s.disk.Dir, err)
			return false
		}
		b.add(wanted[i], column)
	}
	return true
}

// worthPatching reports whether reading some partitions again is possible, and cheaper than building the block again.
// A file is not patched, so its changed partitions are read at every load. Those reads add up.
func (b *block) worthPatching(t *task, changed []vnodes.Token) bool {
	low, cutBelow := exec.TokenOf(t.After)
	high, cutAbove := exec.TokenOf(b.Next)
	most := 1 + b.Rows/rowsPerSeek
	if len(changed) > most || cutBelow && changed[0] == low || cutAbove && changed[len(changed)-1] == high {
		return false
	}
	return b.stored == nil || b.stored.AddRereads(len(changed)) <= 4*int64(most)
}

// patch reads the partitions of some tokens anew; false: the whole block has to be.
func (s *scan) patch(ctx context.Context, b *block, changed []vnodes.Token) bool {
	old := &eval.Batch{N: b.Rows}
	for _, c := range b.columns {
		old.Cols = append(old.Cols, c.Unpack())
	}
	p, tokens := s.planOf(b.selectors, sql.ByToken), old.Cols[slices.Index(b.selectors, s.node.TokenID())].I
	ctx = s.forBlock(ctx, b)
	var parts []*eval.Batch
	at, rows, bytes := 0, b.Rows, 0
	for _, c := range changed {
		partition, more := s.read(ctx, s.own, p, bounds(vnodes.Range{Start: c - 1, End: c}), nil)
		from, _ := slices.BinarySearch(tokens, int64(c))
		parts = append(parts, old.Slice(at, from), partition)
		for at = from; at < b.Rows && tokens[at] == int64(c); {
			at++
		}
		rows, bytes = rows+partition.N-(at-from), bytes+partition.Bytes()
		if more != nil || rows > 2*pageRows || bytes > maxPatchedBytes {
			return false
		}
	}
	page := eval.Splice(append(parts, old.Slice(at, b.Rows)))
	if page.Bytes() > colcodec.MaxTextBytes {
		return false
	}
	b.pack(page)
	b.stored = nil
	return true
}

// forBlock returns the context of reads that fill a block.
func (s *scan) forBlock(ctx context.Context, b *block) context.Context {
	return context.WithValue(ctx, ownRead{}, ownRead{s.Cluster.View(), b})
}

// ownReplica is a cluster whose reads ask nobody else. Their context has an ownRead.
type ownReplica struct {
	exec.Cluster
	r *Runner
}

// ownRead is a read for a block.
type ownRead struct {
	view *view.View
	of   *block
}

// Read implements exec.Cluster.
func (o ownReplica) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	read := ctx.Value(ownRead{}).(ownRead)
	m := &message.ReadMessage{Fence: message.Fence{Ring: read.view.Ring.Epoch()}, Spec: r.Spec, Room: r.Room}
	if deadline, limited := ctx.Deadline(); limited {
		m.Spec.TimeLimit = coordinator.PageTime(time.Until(deadline))
	}
	o.r.ReadOwn(ctx, m, func(reply *message.ReadReply, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(reply.Page, read.of.heedExpiry(reply.Page, r.Spec.Now))
	})
}

// heedExpiry narrows a block's time to that in which a page reads as it does now.
func (b *block) heedExpiry(page []byte, now int64) error {
	var reader row.PageReader
	var plain row.Shape
	for reader.Reset(page); ; {
		event, err := reader.Next()
		cells := reader.Row
		switch event {
		case row.PageEnd:
			return err
		case row.PagePartition:
			cells = reader.Header.Static
		}
		if len(cells) == 0 || plain.Of(cells) || plain.Learn(cells) {
			continue
		}
		index := cells.Index()
		for i := range index.Len() {
			switch c := index.At(i); {
			case c.Kind != row.Live || c.Expiry == row.NoExpiry:
			case c.Expiry > now:
				b.Until = min(b.Until, c.Expiry)
			default:
				b.From = max(b.From, c.Expiry)
			}
		}
	}
}

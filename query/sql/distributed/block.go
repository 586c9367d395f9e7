package distributed

import (
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// block is a task's page of this node's replica: stable rows as vectors, and a delta with what has changed since. It
// is immutable once it is in the cache, so whoever changes one works on a copy.
//
// It is never stale. A write is among the table's changed rows before it is acknowledged, and every use first reads
// the rows again that have changed since the block's version (blockrefresh.go). No cells are merged here: the read
// path alone knows timestamps and tombstones.
//
// A block comes from memory or disk (package colcache), or else from the table (blockbuild.go). The same
// code checks it, wherever it comes from.
type block struct {
	colcache.State // of the present rows; From leaves out what expired lists
	*stable        // nil: the cache's entry is no block of rows, and has its bytes in Next

	delta   *colcache.Delta
	expired []expiredRow

	// What is loaded. A block without a file has everything.
	keys    *colcache.Keys
	columns []column

	reread int // changes that were applied to the stable rows
	unused int // those that the background job has applied since the last query
	hot    int // about how many of the job's last changes were to rows that had changed before
}

// stable describes the rows that a block had when it was built or merged. Immutable.
type stable struct {
	key       colcache.Key
	table     *schema.Table
	in        rowkey.Interval
	selectors []string
	unchanged *colcache.Delta
	stored    *colcache.Block // or nil
}

// column has the rows of some delta. It catches up with its block when a scan needs it.
type column struct {
	*eval.Packed
	selector string
	delta    *colcache.Delta
	reread   int // block.reread at that delta
}

// columnOverhead is the memory of a block or column apart from its values, in bytes.
const columnOverhead = 512

// newBlock returns a block without changes, of which nothing is loaded.
func newBlock(key colcache.Key, table *schema.Table, state colcache.State, selectors []string, stored *colcache.Block) *block {
	delta := colcache.Unchanged(state.Rows)
	return &block{State: state, stable: &stable{key, table, key.Interval(state.Next), selectors, delta, stored}, delta: delta}
}

func (b *block) bytes() int64 {
	bytes := columnOverhead + len(b.Next)
	counted := []*colcache.Delta{b.delta}
	for _, c := range b.columns {
		if bytes += columnOverhead + c.Bytes(); !slices.Contains(counted, c.delta) {
			bytes, counted = bytes+c.delta.BytesBeside(b.reread-c.reread), append(counted, c.delta)
		}
	}
	for _, e := range b.expired {
		bytes += expiredOverhead + len(e.key)
	}
	if b.keys != nil {
		bytes += b.keys.Bytes()
	}
	if b.delta != nil {
		bytes += b.delta.Bytes()
	}
	return int64(bytes)
}

// shrunk returns a block without what its file has, so that eviction doesn't make a query read its changes again.
func (b *block) shrunk() (*block, int64) {
	if b.stable == nil || b.stored == nil {
		return nil, 0
	}
	rest := *b
	rest.keys, rest.columns = nil, nil
	return &rest, rest.bytes()
}

// keepBlock puts a block into the cache in memory.
func (r *Runner) keepBlock(key colcache.Key, b *block) {
	r.blocks.Put(key, b, b.bytes())
	background.Signal(r.scanned)
}

// current returns a column if it is loaded and has caught up, or nil.
func (b *block) current(selector string) *eval.Packed {
	for i := range b.columns {
		if c := &b.columns[i]; c.selector == selector && c.delta == b.delta {
			return c.Packed
		}
	}
	return nil
}

// add takes a column of the stable rows.
func (b *block) add(selector string, values *eval.Packed) {
	b.columns = append(slices.Clip(b.columns), column{Packed: values, selector: selector, delta: b.unchanged})
}

// loaded returns the selectors of the columns in memory.
func (b *block) loaded() (list []string) {
	for _, c := range b.columns {
		list = append(list, c.selector)
	}
	return list
}

// lacks returns those of some selectors whose columns are not current.
func (b *block) lacks(selectors []string) (list []string) {
	for _, s := range selectors {
		if b.current(s) == nil && !slices.Contains(list, s) {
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
		if values := b.current(c.ID); values != nil {
			n.Columns[c.Index] = values
		}
	}
	return n
}

func placement(v *view.View, node *sql.Scan) (*vnodes.Placement, vnodes.Replication) {
	place, replication, ok := v.PlacementOf(node.Table)
	if !ok {
		eval.Failf("keyspace %s was dropped", node.Table.Keyspace)
	}
	return place, replication
}

// cacheable reports whether a scan may use blocks. A view's rows lie on all nodes, and a block is shown to all roles.
func (s *scan) cacheable() bool {
	table := s.node.Table
	return s.BlockBytes > 0 && table.Options.ColumnBlocks() && table.View == nil && !table.Masked() &&
		!slices.ContainsFunc(s.reads, func(c sql.Selector) bool { return c.Computed }) && fault.ColumnCache.Allowed()
}

// block returns a task's rows, and counts those that were not cached. It returns nil if the coordinator has to read them.
func (s *scan) block(ctx context.Context, t *task, read *rowOrigins) (b *block, kept bool) {
	var unread error // by this replica: another may have them
	defer eval.Catch(&unread)
	table := s.node.Table
	eval.Check(s.Readable(s.Cluster.View().Ring.Epoch(), &storeapi.ReadSpec{Storage: table.Storage, Range: t.Range}))
	key := colcache.Key{Table: table.Storage, Epoch: table.Epoch, Tokens: t.Range, After: string(t.After)}
	var fresh *block
	var earlier []string
	why := notYetCached
	try := func(b block) {
		if earlier = b.selectors; !s.refresh(ctx, &b, s.terms.Seconds, read) {
			why = mostlyChanged
		} else if s.prepare(ctx, &b) {
			fresh = &b
		}
	}
	old := s.blocks.Get(key)
	if old != nil {
		try(*old)
	}
	if fresh == nil {
		if stored := s.disk.Find(key); stored != nil && (old == nil || old.stored != stored) {
			try(*newBlock(key, table, stored.State, stored.Selectors(), stored))
		}
	}
	if kept = fresh != nil; !kept {
		fresh = s.build(ctx, key, union(s.selectors(), nil), earlier)
		*read = rowOrigins{}
		read[why] = int64(fresh.Rows)
		s.stats.Built.Add(read[why])
	}
	if fresh.unused = 0; fresh.stored != nil {
		fresh.stored.Touch()
	}
	if now := s.blocks.Get(key); !kept || now == old || now == nil || now.stable == fresh.stable { // A merge is not undone.
		s.keepBlock(key, fresh)
	}
	return fresh, kept && fault.ColumnCache.Take()
}

// prepare makes a scan's columns current, unless it wants none of the block's rows. It fails if one is not cached.
func (s *scan) prepare(ctx context.Context, b *block) bool {
	return s.rulesOut(ctx, b) || s.load(ctx, b, s.selectors())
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
		if e.Volatile() || !s.load(ctx, b, read) {
			return false
		}
	}
	return len(b.lacks(s.selectors())) > 0 && noRowMeets(where)
}

// load makes some columns of a block current. It fails if one is neither in memory nor in the block's file.
func (r *Runner) load(ctx context.Context, b *block, selectors []string) bool {
	if selectors = b.lacks(selectors); len(selectors) == 0 {
		return true
	}
	loaded := b.loaded()
	if absent := union(loaded, selectors)[len(loaded):]; len(absent) > 0 {
		encoded := r.readFile(b, absent)
		if encoded == nil {
			return false
		}
		for i, selector := range absent {
			values, err := eval.OpenPacked(selectorType(b.table, selector), b.unchanged.Rows, encoded[i])
			if err != nil {
				r.disk.Damaged(b.stored, err)
				return false
			}
			b.add(selector, values)
		}
	}
	b.catchUp(paceOf(ctx), selectors)
	return true
}

// loadKeys is load for the block's keys.
func (r *Runner) loadKeys(b *block) bool {
	if b.keys != nil {
		return true
	}
	encoded := r.readFile(b, []string{colcache.KeysSelector})
	if encoded == nil {
		return false
	}
	var err error
	if b.keys, err = colcache.OpenKeys(encoded[0], b.unchanged.Rows); err != nil {
		r.disk.Damaged(b.stored, err)
	}
	return err == nil
}

func (r *Runner) readFile(b *block, selectors []string) [][]byte {
	if b.stored == nil || b.stored.Removed() {
		return nil
	}
	return r.disk.Read(b.stored, selectors)
}

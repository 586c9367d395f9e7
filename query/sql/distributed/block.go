package distributed

import (
	"context"
	"math"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
)

// block is a task's page of this node's replica, as vectors. Immutable.
//
// It is never stale. The table's log of changes is looked at before rows are read, and a write enters that log before it is acknowledged: so what a block may
// lack is in the log behind its version, and those partitions are read again. Nothing is merged here: the read path alone knows timestamps and tombstones.
type block struct {
	rows        int
	columns     []*operators.Packed // one for each selector
	selectors   []string            // the token first
	next        []byte
	version     uint64
	from, until int64 // the seconds in which none of its cells expires
}

// rowsPerSeek is how many rows are read in the time that finding a partition takes.
const rowsPerSeek = 32

func (b *block) rowsFor(s *scan, sieves []operators.Sieve) operators.Node {
	n := &operators.Block{N: b.rows, Columns: map[int]*operators.Packed{}, Where: s.node.Where, Sieves: sieves}
	for _, c := range s.reads {
		n.Columns[c.Index] = b.columns[slices.Index(b.selectors, c.CQL)]
	}
	return n
}

func (b *block) pack(page *operators.Batch) {
	b.rows, b.columns = page.N, nil
	for _, v := range page.Cols {
		b.columns = append(b.columns, operators.Pack(v))
	}
}

func placement(v *coordinator.View, node *sql.Scan) (*vnodes.Placement, vnodes.Replication) {
	place, replication, ok := v.PlacementOf(node.Table)
	if !ok {
		operators.Failf("keyspace %s was dropped", node.Table.Keyspace)
	}
	return place, replication
}

// block gives a task's rows, and whether they were kept; nil: the coordinator has to read them.
func (s *scan) block(ctx context.Context, t *task) (b *block, kept bool) {
	view, table := s.Cluster.View(), s.node.Table
	if s.BlockBytes == 0 || !table.Options.ColumnBlocks() || t.key != nil || slices.ContainsFunc(s.reads, func(c sql.Selector) bool { return c.Computed }) {
		return nil, false
	}
	if table.View != nil || table.Masked() { // a view's rows lie on all nodes, and a block is shown to all roles
		return nil, false
	}
	if !fault.ColumnCache.Allowed() {
		return nil, false
	}
	var unread error // by this replica: another may have them
	defer operators.Catch(&unread)
	key := blockKey{table.Storage, table.Epoch, view.Ring.Epoch(), t.Range, string(t.After)}
	old := s.blocks.get(key)
	if old == nil {
		old = &block{selectors: []string{s.node.Token()}}
	}
	fresh, now := *old, s.terms.Seconds
	for _, c := range s.selectors() {
		if !slices.Contains(fresh.selectors, c) {
			fresh.selectors = append(slices.Clip(fresh.selectors), c)
		}
	}
	changed, version, known := s.Changed(table.Storage, old.version, t.Range)
	ctx = context.WithValue(ctx, ownRead{}, ownRead{view, &fresh})
	fresh.version = version
	if kept = known && len(fresh.selectors) == len(old.selectors) && old.from <= now && now < old.until && s.patch(ctx, &fresh, t, changed); !kept {
		fresh.from, fresh.until = math.MinInt64, math.MaxInt64
		var page *operators.Batch
		page, fresh.next = s.read(ctx, s.own, s.planOf(fresh.selectors, s.node.ByToken()), bounds(t.Range), t.After)
		fresh.pack(page)
	}
	s.blocks.put(key, &fresh)
	return &fresh, kept && fault.ColumnCache.Take()
}

// patch reads the partitions of some tokens anew; false: the whole block has to be.
func (s *scan) patch(ctx context.Context, b *block, t *task, changed []vnodes.Token) bool {
	low, cutBelow := exec.TokenOf(t.After)
	high, cutAbove := exec.TokenOf(b.next)
	changed = slices.DeleteFunc(changed, func(c vnodes.Token) bool { return cutBelow && c < low || cutAbove && c > high })
	if len(changed) == 0 {
		return true
	}
	if len(changed) > 1+b.rows/rowsPerSeek || cutBelow && changed[0] == low || cutAbove && changed[len(changed)-1] == high {
		return false
	}
	old := &operators.Batch{N: b.rows}
	for _, c := range b.columns {
		old.Cols = append(old.Cols, c.Unpack())
	}
	p, tokens := s.planOf(b.selectors, s.node.ByToken()), old.Cols[0].I
	var parts []*operators.Batch
	at, rows := 0, b.rows
	for _, c := range changed {
		partition, more := s.read(ctx, s.own, p, bounds(vnodes.Range{Start: c - 1, End: c}), nil)
		from, _ := slices.BinarySearch(tokens, int64(c))
		parts = append(parts, old.Slice(at, from), partition)
		for at = from; at < b.rows && tokens[at] == int64(c); {
			at++
		}
		if rows += partition.N - (at - from); more != nil || rows > 2*pageRows {
			return false
		}
	}
	b.pack(operators.Splice(append(parts, old.Slice(at, b.rows))))
	return true
}

// ownReplica is a cluster whose reads ask nobody else. Their context has an ownRead.
type ownReplica struct {
	exec.Cluster
	r *Runner
}

// ownRead is a read for a block.
type ownRead struct {
	view *coordinator.View
	of   *block
}

// Read implements exec.Cluster.
func (o ownReplica) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	read := ctx.Value(ownRead{}).(ownRead)
	m := &coordinator.ReadMessage{Fence: coordinator.Fence{Ring: read.view.Ring.Epoch()}, Spec: r.Spec, Room: r.Room}
	o.r.ReadOwn(ctx, m, func(reply *coordinator.ReadReply, err error) {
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
				b.until = min(b.until, c.Expiry)
			default:
				b.from = max(b.from, c.Expiry)
			}
		}
	}
}

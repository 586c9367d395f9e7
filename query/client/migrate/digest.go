package migrate

import (
	"context"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Counters have no timestamps, and a list element that is appended again is a new cell that no tombstone covers. So
// timestamps can't keep an import from undoing a local increment or a local removal from a list. Instead, each part of
// such a table remembers a digest of the source rows that the last pass left here. While the source still has that
// digest, every difference is a local write, and counters and lists are left alone.

// digest is the sum of the hashes of a part's source rows.
type digest struct {
	sum     int64
	partial bool // the pass didn't start at the part's first token, or it wrote other rows than it had summed up

	compared, unchanged bool // the result of sourceUnchanged in this pass
}

func (p *part) digestName() string { return fmt.Sprintf("digest %x %d", p.table.ID, p.number) }

// value is never 0, which stands for no digest.
func (d *digest) value() int64 { return d.sum | 1 }

// hashOf leaves out expiry times, which some sources report only approximately. A nil row has the hash 0.
func hashOf(r *cells.Row) int64 {
	if r == nil {
		return 0
	}
	var b []byte
	for _, values := range [][][]byte{r.Key, r.Clustering} {
		for _, v := range values {
			b = types.AppendElement(b, v)
		}
	}
	for i := range r.Cells {
		c := &r.Cells[i]
		b = types.AppendInt64(types.AppendInt64(b, int64(c.Column)), c.Time)
		b = types.AppendElement(types.AppendElement(b, c.Path), c.Value)
	}
	return int64(xxhash.Sum64(b))
}

// changedLocally reports whether a change would only undo a local write to a counter or a list. It counts such a row
// as kept.
func (m *migration) changedLocally(ctx context.Context, p *part, both pair, c *cells.Change) (bool, error) {
	t := p.table
	if !t.digests || !c.Fragile {
		return false, nil
	}
	if !t.Counter && (both.want == nil || both.have == nil) { // a deleted row's tombstone hides its list elements
		return false, nil
	}
	if !t.Counter && cells.SameValues(both.want.Cells, both.have.Cells) && both.want.Untimed() {
		return false, nil // Only a guessed expiry changes, and no element comes back.
	}
	unchanged, err := m.sourceUnchanged(ctx, p)
	if unchanged {
		m.meter.keepUntouched()
	}
	return unchanged, err
}

// sourceUnchanged reports whether the source holds in a part what the last pass left here. The first call of a pass
// reads the part once more.
func (m *migration) sourceUnchanged(ctx context.Context, p *part) (bool, error) {
	d, last := &p.digest, p.table.mark(p.digestName())
	if d.compared || last == 0 || m.ignoresLocalWrites() {
		return d.unchanged, nil
	}
	if p.table.Counter && m.o.Counters && m.passes == 0 { // the operator asks for the source's values
		return false, nil
	}
	var now digest
	rows := p.table.want.Range(bounds(p.number))
	for {
		r, err := rows.Next(ctx)
		if err != nil {
			return false, err
		}
		if r == nil {
			d.compared, d.unchanged = true, now.value() == last
			return d.unchanged, nil
		}
		now.sum += hashOf(r)
	}
}

// saveDigest ends a pass over a part.
func (s stateStore) saveDigest(ctx context.Context, p *part) error {
	switch {
	case !p.table.digests || p.digest.unchanged:
		return nil
	case p.digest.partial:
		return s.setMark(ctx, p.table, p.digestName(), 0)
	}
	return s.setMark(ctx, p.table, p.digestName(), p.digest.value())
}

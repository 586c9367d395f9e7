package purge

import (
	"math"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// readMargin is more than clocks differ, and than a statement takes to get its snapshot, in seconds.
const readMargin = 60

// HiddenUpTo returns the time up to which reads hide a table's expired values, when the clock shows now. Both are unix
// seconds. A history needs the values that have expired within its retention. Its time advances in steps, so that
// replicas hide the same values although they read at different moments.
func HiddenUpTo(t *schema.Table, now int64) int64 {
	if t.ReadBack == 0 {
		return now
	}
	step := max(readMargin, t.ReadBack/marksPerGrace)
	return (now - t.ReadBack - readMargin) / step * step
}

// freeUpTo returns the row.Purge.FreeUpTo of a sweep that begins at a steady time.
func (p *Purger) freeUpTo(st *metalog.State, t *schema.Table, steady int64) int64 {
	if !st.Catalog.MayFreeExpired(t) || p.ClockConfirmed == nil || !p.ClockConfirmed() {
		return 0
	}
	// The clock may have been corrected, and then confirmed, since the steady time was read.
	now := time.UnixMicro(min(steady, p.Now())).Unix()
	if t.Transactional() {
		// A snapshot must have all values that are live for its statement, or it would show half of a transaction.
		now -= readMargin
	}
	return HiddenUpTo(t, now)
}

// ShrinkHint is hints.Options.Shrink. It frees what a sweep would, unless the table's change log may still need the write.
func (p *Purger) ShrinkHint(hint []byte) (smaller []byte, again time.Duration) {
	const never = math.MaxInt64
	st := p.Log.State()
	m, rest, err := row.DecodeMutation(hint)
	t, exists := st.Catalog.TableByStorage(m.Storage)
	if err != nil || len(rest) > 0 || !exists || p.Off || !m.ID.IsZero() || !st.Catalog.MayFreeExpired(t) {
		return hint, never
	}
	steady := p.SteadyTime()
	expired := m.Free(p.freeUpTo(st, t, steady))
	if expired.Cells > 0 {
		hint = m.Append(nil)
	}
	if expired.Next == row.Never {
		return hint, never
	}
	return hint, time.Unix(expired.Next, 0).Sub(time.UnixMicro(steady))
}

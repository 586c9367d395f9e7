package transaction

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A Paxos round stamps its writes above what it reads. A large transaction and a logged batch have no round, and take
// their timestamp from this node's clock. So their COMMIT waits until the clock has passed the cells that they replace.
// A timestamp in the future would not do: all their other rows would then resist deletion until that time.

// maxClockWait is how long COMMIT waits for the clock.
const maxClockWait = 2 * clock.DefaultMaxSkew

// pageAhead is a stored page of one partition, with a timestamp that this node's clock had not passed.
type pageAhead struct {
	spec  storeapi.ReadSpec
	page  []byte
	above int64 // the lowest timestamp of a write that replaces all of it
}

// keepIfAhead remembers a stored page that a write with the present timestamp might not replace.
func (d *decision) keepIfAhead(spec *storeapi.ReadSpec, page []byte) error {
	latest, err := row.LatestOf(page)
	if above := latest + 2; err == nil && above > d.now { // deletions get one less
		d.mu.Lock()
		defer d.mu.Unlock()
		d.ahead = append(d.ahead, pageAhead{*spec, page, above})
	}
	return err
}

// noteAhead records the timestamp that a decision's buffered writes require.
func (d *decision) noteAhead(writes []coordinator.Write) error {
	for i := range d.ahead {
		p := &d.ahead[i]
		for j := range writes {
			m := &writes[j].Mutation
			if m.Storage != p.spec.Storage || m.Token != p.spec.Token || !bytes.Equal(m.Key, p.spec.Key) {
				continue
			}
			stamp, err := d.stampFor(p, m)
			if err != nil {
				return err
			}
			if stamp > d.now {
				d.b.ahead.add(writeAhead{d.snapshot + 1, writes[j].Table, stamp})
			}
		}
	}
	return nil
}

// stampFor returns a timestamp at which a write has its whole effect on a page. The page's newest cell may be far ahead
// of those that the write replaces, so it tries leads that double.
func (d *decision) stampFor(p *pageAhead, m *row.Mutation) (int64, error) {
	wanted, err := d.valuesAfter(p, m, p.above)
	if err != nil {
		return 0, err
	}
	for lead := time.Duration(0); lead <= maxClockWait; lead = max(2*lead, maxClockWait/1024) {
		stamp := min(d.now+lead.Microseconds(), p.above)
		if got, err := d.valuesAfter(p, m, stamp); err != nil || got == wanted {
			return stamp, err
		}
	}
	return p.above, nil
}

// valuesAfter returns the digest of a page's values after a write with some timestamp.
func (d *decision) valuesAfter(p *pageAhead, m *row.Mutation, stamp int64) (uint64, error) {
	stamped, err := exec.Restamp(m, stamp)
	if err != nil {
		return 0, err
	}
	pages := [][]byte{p.page, p.spec.PageOf([]row.Mutation{stamped}, nil)}
	merged, err := readrepair.Union(pages, p.spec.Reverse, p.spec.Descending())
	if err != nil {
		return 0, err
	}
	c, err := d.b.validator.partitionContents(&p.spec, merged, schema.ItemChangeColumn)
	return c.ofWindow(allRows)[values], err
}

// writeAhead says that a statement's writes to a table have their effect only from some timestamp on.
type writeAhead struct {
	number int64 // of the statement's first write
	table  *schema.Table
	stamp  int64
}

// writesAhead is those of a transaction. It is safe for concurrent use.
type writesAhead struct {
	mu   sync.Mutex
	list []writeAhead // in the order of the statements
}

func (a *writesAhead) add(w writeAhead) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := len(a.list) - 1; i >= 0 && a.list[i].number == w.number; i-- {
		if known := &a.list[i]; known.table.Storage == w.table.Storage {
			known.stamp = max(known.stamp, w.stamp)
			return
		}
	}
	a.list = append(a.list, w)
}

func (a *writesAhead) forget(goes func(writeAhead) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list = slices.DeleteFunc(a.list, goes)
}

// highest returns the highest timestamp that a write requires, and the write's table. Without one it returns 0.
func (a *writesAhead) highest() (stamp int64, t *schema.Table) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.list {
		if w.stamp > stamp {
			stamp, t = w.stamp, w.table
		}
	}
	return stamp, t
}

// awaitClock returns once this node's timestamps replace all cells that the transaction has read and changed.
func (a *writesAhead) awaitClock(ctx context.Context, c exec.Cluster) error {
	stamp, t := a.highest()
	for left := maxClockWait; ; {
		lead := stamp - c.Timestamp()
		if lead <= 0 {
			return nil
		}
		if lead > left.Microseconds() {
			return wire.Errorf(wire.CodeInvalid, "the transaction changes a row of table %s whose write timestamp is "+
				"in the future (%s). Nothing was written: change each such row by its primary key, in a transaction of its own",
				t.FullName(), time.UnixMicro(stamp).UTC().Format(time.RFC3339),
			).WithState(sqlstate.NotInPrerequisiteState)
		}
		pause := max(time.Duration(lead)*time.Microsecond, time.Millisecond)
		if err := clock.Sleep(ctx, pause); err != nil {
			return err
		}
		left -= pause
	}
}

package purge

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// busyPause is how often SweepNow checks whether other work on its table has ended.
	busyPause = 20 * time.Millisecond
	// expiryChecks is how often in an interval watchExpiry checks the tables.
	expiryChecks = 30
)

// SweepNow sweeps a table, unless purging is off. It first waits for other work on the table: if this node did its part
// of a round during a sweep, that sweep could miss a reopening.
func (p *Purger) SweepNow(ctx context.Context, id row.StorageID) error {
	if p.Off {
		return nil
	}
	t, err := p.claim(ctx, id)
	if t == nil {
		return err
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		t.busy = false
		t.hurried--
	}()
	st := p.Log.State()
	if s, ok := st.Catalog.TableByStorage(id); ok {
		err = p.sweep(ctx, st, s, t)
	}
	if errors.Is(err, storeapi.ErrDropped) {
		return nil
	}
	return err
}

// claim makes a table hurried, waits until it is idle, and makes it busy. It returns nil if there is no such table.
func (p *Purger) claim(ctx context.Context, id row.StorageID) (*table, error) {
	p.watch(p.Log.State()) // the table may be new
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.mu.tables[id]
	if t == nil {
		return nil, ctx.Err()
	}
	t.hurried++
	for t.busy {
		if err := ctx.Err(); err != nil {
			t.hurried--
			return nil, err
		}
		p.mu.Unlock()
		time.Sleep(busyPause)
		p.mu.Lock()
	}
	t.busy = true
	return t, nil
}

// Hurried reports whether a table's sweep runs unthrottled now: SweepNow waits for it, much of the table has expired,
// or the disk is full.
func (p *Purger) Hurried(id row.StorageID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.mu.tables[id]
	return t != nil && (t.hurried > 0 || t.behind) || p.Node.Full()
}

// watchExpiry has a table swept at once, and unthrottled, if much of it has expired. Otherwise dead values would pile up
// if the TTL is shorter than the interval, or if they expire faster than the throttle lets a sweep read.
func (p *Purger) watchExpiry(ctx context.Context) {
	if p.MuchExpired == nil || p.Off {
		return
	}
	step := func(context.Context, *background.Run) error {
		st, steady := p.Log.State(), p.SteadyTime()
		for _, s := range tablesOf(st) {
			if !p.MuchExpired(s.Storage, p.freeUpTo(st, s, steady)) {
				continue
			}
			p.mu.Lock()
			if t := p.mu.tables[s.Storage]; t != nil {
				t.behind = true
			}
			p.mu.Unlock()
			p.Wake()
		}
		return nil
	}
	pause := max(time.Second, p.Interval/expiryChecks)
	background.Loop(ctx, background.Job{Name: "expiry_check", Pause: pause, Step: step})
}

// Backlog is what this node is purging now. It leaves out the tables that wait for their grace or for another node.
type Backlog struct {
	DeadBytes   int64 // uncompressed, as of the last count
	MuchExpired bool  // of some table
}

// Backlog returns the present backlog.
func (p *Purger) Backlog() (b Backlog) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.mu.tables {
		if t.busy {
			b.DeadBytes += t.census.DeadBytes
		}
		b.MuchExpired = b.MuchExpired || t.behind
	}
	return b
}

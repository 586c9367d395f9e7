package migrate

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/client/cells"
)

// pair is a row as it is in the source (want) and here (have); nil: it isn't there.
type pair struct{ want, have *cells.Row }

func (p pair) row() *cells.Row {
	if p.want != nil {
		return p.want
	}
	return p.have
}

// rowSource yields rows in the table's order, and then nil.
type rowSource interface {
	Next(context.Context) (*cells.Row, error)
}

// join goes through a range of tokens on both sides at once.
type join struct {
	t          *cells.Table
	left       rowSource
	right      *cells.Rows
	want, have *cells.Row
	begun      bool
}

func (j *join) next(ctx context.Context) (p pair, err error) {
	if !j.begun {
		j.begun = true
		if j.want, err = j.left.Next(ctx); err == nil {
			j.have, err = j.right.Next(ctx)
		}
		if err != nil {
			return pair{}, err
		}
	}
	if j.want == nil && j.have == nil {
		return pair{}, nil
	}
	order := -1
	switch {
	case j.want == nil:
		order = 1
	case j.have != nil:
		order = j.t.Compare(j.want, j.have)
	}
	if order <= 0 {
		p.want = j.want
		if j.want, err = j.left.Next(ctx); err != nil {
			return pair{}, err
		}
	}
	if order >= 0 {
		p.have = j.have
		j.have, err = j.right.Next(ctx)
	}
	return p, err
}

// bring makes a part here what it is in the source.
func (m *migration) bring(ctx context.Context, p *part) error {
	t := p.table
	watermark, began := p.newest, time.Now()
	known, saved := min(watermark, t.mark(markCap)), began // what is newer than known was brought by nobody
	first, _ := bounds(p.number)
	p.digest.partial = p.after != first
	j := join{t: t.Table, left: t.want.Range(p.after, p.to), right: t.have.Range(p.after, p.to)}
	var chunk []pair
	size := 0
	for {
		both, err := j.next(ctx)
		if err != nil {
			return err
		}
		row := both.row()
		if row != nil {
			m.noticeDual(t, both, watermark)
			same, err := m.see(ctx, p, both, known)
			if err != nil {
				return err
			}
			if same {
				if len(chunk) > 0 || time.Since(saved) < saveEvery {
					continue
				}
			} else {
				chunk, size = append(chunk, both), size+row.Size()
				if len(chunk) < t.inBulk(chunkRows) && size < chunkBytes {
					continue
				}
			}
		}
		if len(chunk) > 0 || row != nil {
			if err := m.writeChunk(ctx, p, chunk, known, began); err != nil {
				return err
			}
		}
		if chunk, size, saved = chunk[:0], 0, time.Now(); row == nil {
			return m.through(ctx, p)
		}
		p.after = row.Token - 1 // its partition may have more rows
	}
}

// writeChunk saves the progress of a part whose scan began at a moment, and writes the rows that differ.
func (m *migration) writeChunk(ctx context.Context, p *part, chunk []pair, known int64, began time.Time) error {
	if err := m.state().stopIfFinished(ctx, p.table); err != nil {
		return err
	}
	if err := m.save(ctx, p); err != nil {
		return err
	}
	if m.o.DualWrites {
		return m.mergeChunk(ctx, p, chunk, began)
	}
	return m.apply(ctx, p, chunk, known)
}

// see accounts for a row of the join, and reports whether it is the same on both sides.
func (m *migration) see(ctx context.Context, p *part, both pair, known int64) (same bool, err error) {
	t := p.table
	same = t.writer.Same(both.want, both.have)
	if both.want != nil {
		m.meter.row(p, both.want.Token)
		p.newest = max(p.newest, watermarkOf(both.want, known, !same))
		if t.digests {
			p.digest.sum += hashOf(both.want)
		}
	}
	if same || m.o.DualWrites {
		return same, nil
	}
	return false, m.noticeLocal(ctx, t, both, known)
}

// through ends a part. One without rows isn't worth a row in the state: it is read again as quickly.
func (m *migration) through(ctx context.Context, p *part) error {
	p.ended, p.after = true, p.to
	m.meter.end(p)
	if m.o.DualWrites {
		return m.save(ctx, p)
	}
	if err := m.state().saveDigest(ctx, p); err != nil || p.newest == 0 {
		return err
	}
	return m.save(ctx, p)
}

// apply writes the rows of a chunk: in batches, and those that rest on what is there one by one.
func (m *migration) apply(ctx context.Context, p *part, chunk []pair, known int64) error {
	var all, confirms []func(context.Context) error
	var writes, plain []*rowWrite
	for _, both := range chunk {
		c := p.table.writer.Change(both.want, both.have, known)
		local, err := m.changedLocally(ctx, p, both, &c)
		if err != nil {
			return err
		}
		if local {
			continue
		}
		if c.Newer > 0 && !p.table.before { // cells from before the first import: the next pass may delete them
			p.digest.partial = true
		}
		w := &rowWrite{row: both.row(), change: c}
		writes = append(writes, w)
		if p.table.before && len(c.Statements) > 0 && (both.want == nil) != (both.have == nil) && !p.table.Counter {
			confirms = append(confirms, func(ctx context.Context) error {
				if w.rejected {
					return nil
				}
				return m.confirm(ctx, p.table, both)
			})
		}
		if c.Fragile {
			all = append(all, func(ctx context.Context) error { return m.reject(p.table, w, m.settle(ctx, p, both, known)) })
			continue
		}
		plain = append(plain, w)
	}
	if err := inParallel(ctx, writers, append(all, m.batchTasks(p.table, plain)...)); err != nil {
		return err
	}
	for _, w := range writes {
		if w.rejected {
			p.rejected, p.digest.partial = true, true
		} else if !w.change.Fragile {
			m.meter.changed(true, len(w.change.Statements) > 0, w.change.Newer)
		}
	}
	return inParallel(ctx, writers, confirms)
}

// inParallel runs the tasks, at most limit at once. The first error cancels the rest.
func inParallel(ctx context.Context, limit int, tasks []func(context.Context) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(limit)
	for _, task := range tasks {
		if running.Err() != nil {
			break
		}
		group.Go(func() error { return task(running) })
	}
	err := group.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// settle makes one row what it is in the source, by what both sides have just now.
func (m *migration) settle(ctx context.Context, p *part, both pair, known int64) error {
	like := both.row()
	out, err := p.table.writer.Bring(ctx, m.to, p.table.have, like, known, func(ctx context.Context) (*cells.Row, error) {
		want, err := p.table.want.Again(ctx, like)
		if err == nil {
			err = m.cover(ctx, p, want, both.want, known)
		}
		return want, err
	})
	m.meter.changed(out.There, out.Changed && err == nil, out.Newer)
	return err
}

// cover raises the watermark over a row that was read again after the join had seen it as scanned.
func (m *migration) cover(ctx context.Context, p *part, want, scanned *cells.Row, known int64) error {
	p.mu.lock()
	defer p.mu.unlock()
	if p.table.digests && hashOf(want) != hashOf(scanned) {
		p.digest.partial = true
	}
	if want == nil || watermarkOf(want, known, true) <= p.newest {
		return nil
	}
	p.newest = watermarkOf(want, known, true)
	return m.save(ctx, p)
}

// again reads a row on both sides.
func again(ctx context.Context, t *source, like *cells.Row) (now pair, err error) {
	if now.want, err = t.want.Again(ctx, like); err == nil {
		now.have, err = t.have.Again(ctx, like)
	}
	return now, err
}

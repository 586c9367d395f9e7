package backup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// each calls visit with a table's changes between its backup and the time. Their order does not matter, because they
// keep their timestamps. All parts of a transaction have one time, so it is replayed whole or not at all.
func (p *pastState) each(ctx context.Context, t *schema.Table, log *pastLog, m *meter, visit func(at int64, m *row.Mutation) error) error {
	_, err := p.read(ctx, t, log.from, p.at, m, func(_ int, b *changes.Block) error {
		for i := range b.Changes {
			c := &b.Changes[i]
			if c.Time <= log.from || c.Time > p.at {
				continue
			}
			mutation, _, err := row.DecodeMutation(c.Mutation)
			if err != nil {
				return fmt.Errorf("the archived change of %s at %s cannot be read: %w", t.FullName(), timeText(c.Time), err)
			}
			if err := visit(c.Time, &mutation); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// survey checks a table's changes, and finds the last TRUNCATE and the backdated writes among them.
func (p *pastState) survey(ctx context.Context, t *schema.Table, log *pastLog, m *meter) error {
	return p.each(ctx, t, log, m, func(_ int64, mutation *row.Mutation) error {
		log.storage, log.backdated = max(log.storage, mutation.Storage), log.backdated.note(mutation)
		return nil
	})
}

// replay writes the archived changes, in pages as the backup's rows were.
func (r *restoring) replay(ctx context.Context) error {
	r.meter.begin("replaying changes", 0)
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(pagesUnderWay)
	for _, t := range r.tables {
		if r.past.logs[t] == nil {
			continue
		}
		if err := r.replayTable(ctx, t, writers); err != nil {
			return cmp.Or(writers.Wait(), err)
		}
		if to := r.targets[t]; to.mayHide {
			r.past.note("%s was not empty. Its newer writes and deletes were kept, and may hide restored rows.", to)
		}
	}
	return writers.Wait()
}

func (r *restoring) replayTable(ctx context.Context, t *schema.Table, writers *errgroup.Group) error {
	log, to := r.past.logs[t], r.targets[t]
	var waiting []*row.Mutation
	size := 0
	send := func() error {
		page, err := pageOf(waiting)
		post := func() error { return to.post(ctx, r.node, "", slices.Concat(to.layout, page), nil) }
		switch {
		case err != nil || len(waiting) == 0:
		case to.needsWholeRows:
			err = r.whole.add(t, page)
		case t.Has(schema.TraitItems): // a stream must get an item's versions in order
			err = post()
		default:
			writers.Go(post)
		}
		waiting, size = nil, 0
		return err
	}
	err := r.past.each(ctx, t, log, r.meter, func(_ int64, m *row.Mutation) error {
		if m.Storage != log.storage || len(m.Header)+len(m.Rows) == 0 {
			return nil
		}
		r.past.replayed++
		if err := log.backdated.add(r.scratch, m); err != nil {
			return err
		}
		if waiting, size = append(waiting, m), size+m.Size(); size >= pageBytes {
			return send()
		}
		return nil
	})
	if err == nil {
		err = send()
	}
	if err != nil {
		return err
	}
	return r.checkBackdated(ctx, t, log)
}

// pageOf merges mutations of one table into a page. It sorts them.
func pageOf(mutations []*row.Mutation) ([]byte, error) {
	order := func(a, b *row.Mutation) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
	}
	slices.SortFunc(mutations, order)
	var pages [][]byte
	for len(mutations) > 0 {
		n := 1
		for n < len(mutations) && order(mutations[0], mutations[n]) == 0 {
			n++
		}
		merged, err := row.MergeMutations(mutations[:n])
		if err != nil {
			return nil, err
		}
		page, err := merged.Page()
		if err != nil {
			return nil, err
		}
		pages, mutations = append(pages, page), mutations[n:]
	}
	if pages == nil {
		return nil, nil
	}
	return row.Concat(pages)
}

// checkArchive reads all changes that can be replayed on the backup's tables, and returns the times that they cover.
func (r *reading) checkArchive(ctx context.Context) (map[string]Period, error) {
	if !slices.ContainsFunc(r.backups(), func(m *manifest) bool { return m.Logs != nil }) {
		return nil, nil
	}
	a, err := loadArchive(ctx, r.store)
	if err != nil {
		return nil, err
	}
	r.meter.begin("checking the archive", 0)
	times := map[string]Period{}
	for _, t := range r.tables {
		m := r.originOf(t)
		period, ok := a.period(m, t)
		if !ok || m.Logs == nil {
			continue
		}
		from, _ := m.replayFrom(t)
		past := pastState{archive: a, at: period.To.UnixMicro()}
		if err := past.survey(ctx, t, &pastLog{from: from}, r.meter); err != nil {
			return nil, err
		}
		times[nameOf(t)] = period
	}
	return times, nil
}

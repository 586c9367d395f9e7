package migrate

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
)

// Difference is a row that isn't here what it is in the source.
type Difference struct {
	Table   string   `json:"table"`
	Row     string   `json:"row"`
	Columns []string `json:"columns"`
}

// String is the line for people.
func (d Difference) String() string { return fmt.Sprintf("%s: %s: %s", d.Table, d.Row, d.Columns) }

// compare counts the rows of a chunk that differ still when both sides are asked once more: the source may have been written to between the first two reads.
func (m *migration) compare(ctx context.Context, p *part, chunk []pair) error {
	t := p.table
	var all []func(context.Context) error
	for _, both := range chunk {
		all = append(all, func(ctx context.Context) error {
			now, err := again(ctx, t, both.row())
			if err != nil || t.writer.Same(now.want, now.have) {
				return err
			}
			m.differs(t, now, both.row())
			return nil
		})
	}
	return inParallel(ctx, writers, all)
}

// differs counts a row that differs.
func (m *migration) differs(t *source, both pair, row *cells.Row) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.summary.ByTable == nil {
		m.summary.ByTable = map[string]int{}
	}
	m.summary.ByTable[t.String()]++
	if m.summary.Different++; len(m.summary.Examples) < mostExamples {
		m.summary.Examples = append(m.summary.Examples, Difference{t.String(), t.RowName(row), t.writer.Differences(both.want, both.have)})
	}
}

// liveRows yields the rows of a table's SSTables that are neither deleted nor expired.
type liveRows struct {
	m     *migration
	files *merger
}

func (l liveRows) Next(ctx context.Context) (*cells.Row, error) {
	for ctx.Err() == nil {
		e, err := l.files.next()
		if e == nil || err != nil {
			return nil, err
		}
		if e.row == nil {
			continue
		}
		if row := l.m.liveRow(l.files.t, e, time.Now().Unix()); row != nil {
			l.m.meter.read(false)
			return row, nil
		}
	}
	return nil, context.Cause(ctx)
}

// verifyFiles compares a table with its SSTables.
func (m *migration) verifyFiles(ctx context.Context, t *source, files *merger) error {
	if t.Ordered != "" {
		return fmt.Errorf("%s is an ordered table, so it cannot be compared with SSTables, whose rows are in the order of a hash", t.Table)
	}
	j := join{t: t.Table, left: liveRows{m, files}, right: t.have.Range(math.MinInt64, math.MaxInt64)}
	for {
		both, err := j.next(ctx)
		row := both.row()
		if row == nil || err != nil {
			return err
		}
		if t.writer.Same(both.want, both.have) {
			continue
		}
		// The two sides were read at different times, and a cell may have expired in between.
		if both.have, err = t.have.Again(ctx, row); err != nil {
			return err
		}
		now := time.Now().Unix()
		if both.have != nil {
			now = both.have.Read
		}
		if both.want = unexpired(both.want, now); !t.writer.Same(both.want, both.have) {
			m.differs(t, both, row)
		}
	}
}

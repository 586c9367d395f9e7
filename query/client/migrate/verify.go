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

// differs counts a row that differs.
func (m *migration) differs(d Difference) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.summary.ByTable == nil {
		m.summary.ByTable = map[string]int{}
	}
	m.summary.ByTable[d.Table]++
	if m.summary.Different++; len(m.summary.Examples) < mostExamples {
		m.summary.Examples = append(m.summary.Examples, d)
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
	began := time.Now()
	j := join{t: t.Table, left: liveRows{m, files}, right: t.have.Range(math.MinInt64, math.MaxInt64)}
	for {
		both, err := j.next(ctx)
		row := both.row()
		if err != nil {
			return err
		}
		if row == nil {
			return m.setFilesVerified(ctx, t, began)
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
			m.differs(Difference{t.String(), t.RowName(row), t.writer.Differences(both.want, both.have)})
		}
	}
}

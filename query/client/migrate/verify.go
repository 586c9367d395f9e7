package migrate

import (
	"context"
	"fmt"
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
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.summary.ByTable == nil {
				m.summary.ByTable = map[string]int{}
			}
			m.summary.ByTable[t.String()]++
			if m.summary.Different++; len(m.summary.Examples) < mostExamples {
				m.summary.Examples = append(m.summary.Examples, Difference{t.String(), t.RowName(both.row()), t.writer.Differences(now.want, now.have)})
			}
			return nil
		})
	}
	return inParallel(ctx, writers, all)
}

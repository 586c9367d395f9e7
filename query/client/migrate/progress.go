package migrate

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Progress is how far a pass is.
type Progress struct {
	Share   float64       // of the source's data, 0 to 1, by its own estimate of its tables' sizes
	Rows    int64         // read
	PerSec  float64       // rows, since the last report
	Left    time.Duration // at this pace; 0: nobody knows
	Table   string        // one that is being read
	Through bool          // the pass has ended

	Comparing bool // the rows are being compared after a copy
	Suspects  int  // rows that are being read again
}

// String is the line for people.
func (p Progress) String() string {
	text := fmt.Sprintf("%3.0f%%  %d rows, %.0f/s", 100*p.Share, p.Rows, p.PerSec)
	if p.Left > 0 {
		text += fmt.Sprintf(", %s left", p.Left.Round(time.Second))
	}
	if p.Comparing {
		text += ", comparing"
	}
	if p.Suspects > 0 {
		text += fmt.Sprintf(", reading %d rows again", p.Suspects)
	}
	return text + "  " + p.Table
}

const (
	reportEvery = time.Second
	leastWeight = 1 << 16 // of a table without an estimate, in bytes
)

// meter counts what is done.
type meter struct {
	mu                            sync.Mutex
	rows, written, deleted, newer int64
	total, done                   float64 // weights of parts
	first                         float64 // what was done when the pass began
	began, told                   time.Time
	toldRows                      int64
	under                         map[*part]float64 // shares of parts that are being read
	report                        func(Progress)
	kept                          int64

	afterCopy bool  // the rows are being read a second time, by a comparison
	reread    int64 // so many of rows
	suspects  int
}

func (m *meter) begin(todo []*part) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total, m.done, m.under, m.began, m.told, m.toldRows = 0, 0, map[*part]float64{}, time.Now(), time.Now(), m.rows
	for _, p := range todo {
		m.total += p.table.weight
		if from, _ := bounds(p.number); p.ended {
			m.done += p.table.weight
		} else {
			m.done += p.table.weight * share(from, p.after, p.to)
			p.from = p.after
		}
	}
	m.first, m.afterCopy, m.suspects = m.done, false, 0
}

// compare says that the parts that were just begun are those of a comparison.
func (m *meter) compare(afterCopy bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.afterCopy = afterCopy
}

// watching reports the progress of a comparison, also while no scan advances.
func (m *meter) watching(suspects int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.suspects = suspects; time.Since(m.told) > reportEvery {
		m.tell("")
	}
}

// share is which part of the tokens after one, up to another, lies before at.
func share(from, at, to int64) float64 {
	return (float64(at) - float64(from)) / (float64(to) - float64(from))
}

// row says that a row was read.
func (m *meter) row(p *part, token int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rows++; m.afterCopy {
		m.reread++
	}
	from, _ := bounds(p.number)
	m.under[p] = p.table.weight * (share(from, token, p.to) - share(from, p.from, p.to))
	if m.rows%64 == 0 && time.Since(m.told) > reportEvery {
		m.tell(p.table.String())
	}
}

func (m *meter) end(p *part) {
	m.mu.Lock()
	defer m.mu.Unlock()
	from, _ := bounds(p.number)
	delete(m.under, p)
	m.done += p.table.weight * (1 - share(from, p.from, p.to))
}

// read counts a row of a file.
func (m *meter) read(written bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rows++
	if written {
		m.written++
	}
}

// REQUIRES: mu is held.
func (m *meter) tell(table string) {
	if m.report == nil || m.total == 0 {
		return
	}
	done := m.done
	for _, share := range m.under {
		done += share
	}
	now := time.Now()
	p := Progress{Share: done / m.total, Rows: m.rows, PerSec: float64(m.rows-m.toldRows) / now.Sub(m.told).Seconds(), Table: table}
	p.Comparing, p.Suspects = m.afterCopy, m.suspects
	if done > m.first {
		p.Left = time.Duration(float64(now.Sub(m.began)) * (m.total - done) / (done - m.first))
	}
	m.told, m.toldRows = now, m.rows
	m.report(p)
}

// changed counts one row that differed.
func (m *meter) changed(there, changed bool, newer int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case changed && there:
		m.written++
	case changed:
		m.deleted++
	}
	m.newer += int64(newer)
}

// keep moves a row from those written (there) or deleted to those kept: the change had no effect.
func (m *meter) keep(there bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept++
	if there {
		m.written = max(m.written-1, 0)
	} else {
		m.deleted = max(m.deleted-1, 0)
	}
}

// keepUntouched counts a row that differs and was left alone.
func (m *meter) keepUntouched() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kept++
}

// total puts what was counted into the summary.
func (m *migration) count() {
	m.meter.mu.Lock()
	defer m.meter.mu.Unlock()
	s := &m.summary
	s.Rows, s.Written, s.Deleted, s.Newer = m.meter.rows, m.meter.written, m.meter.deleted, m.meter.newer
	s.Kept, s.Compared = m.meter.kept, m.meter.reread
	s.Rows -= s.Compared
}

// weigh gives a table's size by the source's estimate, in bytes.
func (m *migration) weigh(ctx context.Context, t *cells.Table) float64 {
	sum := float64(leastWeight)
	rows, err := m.from.Rows(ctx, "SELECT mean_partition_size, partitions_count FROM system.size_estimates WHERE keyspace_name = ? AND table_name = ?", []byte(t.Keyspace), []byte(t.Name))
	for _, r := range rows {
		if err == nil && r[0] != nil && r[1] != nil {
			sum += float64(types.Int64(r[0])) * float64(types.Int64(r[1]))
		}
	}
	return sum
}

package history

import (
	"context"
	"fmt"
	"strconv"
	"sync"
)

// counters: few counters that all sessions add to and take from. An increment can't be repeated, so what holds is an interval: a value has all that was acknowledged before it
// was read, each once, and of the rest nothing, or each once.
type counters struct {
	suite *Suite
	mu    struct {
		sync.Mutex
		tallies [counterCount]tally
	}
}

// counterCount counters lie in a third as many partitions: two rows of each, and its static.
const (
	counterCount   = 9
	counterRows    = 2
	perPartition   = counterRows + 1
	largestAddend  = 9
	counterNothing = "null"
)

// tally is what a counter was told, upwards and downwards by itself.
type tally struct{ up, down span }

// span is the sum of what was acknowledged, and of all that wasn't refused.
type span struct{ done, asked int64 }

func newCounters(s *Suite) *counters { return &counters{suite: s} }

func (w *counters) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("counters") + " (k int, c int, total counter static, n counter, PRIMARY KEY (k, c))"}
}

func (w *counters) prepare(context.Context, *Session) error { return nil }

func counterKey(i int) string { return fmt.Sprintf("counter %d", i) }

func (w *counters) step(ctx context.Context, s *Session) {
	switch i := s.rand.IntN(counterCount); s.rand.IntN(8) {
	case 0, 1:
		w.read(ctx, s, i)
	case 2:
		w.add(ctx, s, i, (i+1+s.rand.IntN(counterCount-1))%counterCount) // of one partition or two
	default:
		w.add(ctx, s, i)
	}
}

// add adds the same to some counters, by one statement or one batch.
func (w *counters) add(ctx context.Context, s *Session, which ...int) {
	by := int64(1 + s.rand.IntN(largestAddend))
	if s.rand.IntN(4) == 0 {
		by = -by
	}
	w.note(which, by, func(p *span, n int64) { p.asked += n })
	cql := w.update(which[0], by)
	if len(which) > 1 {
		cql = "BEGIN COUNTER BATCH"
		for _, i := range which {
			cql += " " + w.update(i, by) + ";"
		}
		cql += " APPLY BATCH"
	}
	switch s.write(ctx, counterKey(which[0]), cql) {
	case Done:
		w.note(which, by, func(p *span, n int64) { p.done += n })
	case Refused:
		w.note(which, by, func(p *span, n int64) { p.asked -= n })
	}
}

// note changes the spans that an addend belongs to.
func (w *counters) note(which []int, by int64, change func(p *span, n int64)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, i := range which {
		if by > 0 {
			change(&w.mu.tallies[i].up, by)
		} else {
			change(&w.mu.tallies[i].down, -by)
		}
	}
}

func (w *counters) update(i int, by int64) string {
	column, where := place(i)
	return fmt.Sprintf("UPDATE %s SET %s = %s + %d WHERE %s", w.suite.table("counters"), column, column, by, where)
}

// place gives a counter's column and row.
func place(i int) (column, where string) {
	if c := i % perPartition; c < counterRows {
		return "n", fmt.Sprintf("k = %d AND c = %d", i/perPartition, c)
	}
	return "total", fmt.Sprintf("k = %d", i/perPartition)
}

func (w *counters) query(i int) string {
	column, where := place(i)
	if column == "total" {
		column = "DISTINCT k, total" // also where no row is there
	}
	return fmt.Sprintf("SELECT %s FROM %s WHERE %s", column, w.suite.table("counters"), where)
}

func (w *counters) tally(i int) tally {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.tallies[i]
}

func (w *counters) read(ctx context.Context, s *Session, i int) {
	before := w.tally(i)
	if rows, ok := s.read(ctx, counterKey(i), w.query(i)); ok {
		w.judge(i, before, rows)
	}
}

// judge holds a value to what was acknowledged before it was asked for, and what was asked for before it came.
func (w *counters) judge(i int, before tally, rows []string) {
	value, after := int64(0), w.tally(i)
	if len(rows) > 0 {
		text := rows[0]
		if column, _ := place(i); column == "total" {
			_, err := fmt.Sscanf(text, fmt.Sprintf("%d|%%s", i/perPartition), &text)
			if err != nil {
				w.suite.violation("counters", "invented", counterKey(i), fmt.Sprintf("%q was read", rows))
				return
			}
		}
		var err error
		if value, err = strconv.ParseInt(text, 10, 64); err != nil && text != counterNothing || len(rows) > 1 {
			w.suite.violation("counters", "invented", counterKey(i), fmt.Sprintf("%q was read", rows))
			return
		}
	}
	low, high := before.up.done-after.down.asked, after.up.asked-before.down.done
	rule := ""
	switch {
	case value < low:
		rule = "lost"
	case value > high:
		rule = "twice"
	default:
		return
	}
	w.suite.violation("counters", rule, counterKey(i), fmt.Sprintf("%d was read; what was acknowledged and what is unknown allow %d to %d", value, low, high))
}

func (w *counters) final(ctx context.Context, s *Session) {
	for i := range counterCount {
		before := w.tally(i)
		if rows, ok := s.readAll(ctx, "counters", w.query(i)); ok {
			w.judge(i, before, rows)
		}
	}
}

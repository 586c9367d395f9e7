package migrate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
)

var suspectEpoch = time.Unix(1_800_000_000, 0)

func oneColumn(kind *types.Type) *cells.Table {
	return &cells.Table{Counter: kind == types.CounterType, Columns: []cells.Column{{Name: "v", Kind: cells.Regular, Type: kind}}}
}

// numbers returns a row whose column has the numbers from first to last, each with a timestamp of its own.
func numbers(first, last int) *cells.Row {
	r := &cells.Row{}
	for n := int64(first); n <= int64(last); n++ {
		r.Cells = append(r.Cells, cells.Cell{Value: types.AppendInt64(nil, n), Time: suspectEpoch.UnixMicro() + n})
	}
	return r
}

func number(n int) *cells.Row { return numbers(n, n) }

func sampleAt(step int, both pair) *sample {
	at := suspectEpoch.Add(time.Duration(step) * DefaultWriteDelay / pausesPerDelay)
	return &sample{pair: both, began: at, ended: at, tolerance: cells.Tolerance{Now: at, Expiry: slack}}
}

func TestSuspectsAreDecided(t *testing.T) {
	const delay, never = pausesPerDelay, patience * pausesPerDelay
	value, counter, list := types.BigintType, types.CounterType, types.NewList(types.BigintType, false)
	expiring := func(seconds int64) *cells.Row {
		r := number(1)
		r.Cells[0].End = suspectEpoch.Unix() + seconds
		return r
	}
	guessed := func(r *cells.Row, step int) *cells.Row {
		for i := range r.Cells {
			r.Cells[i].Guessed, r.Cells[i].Time, r.Cells[i].End = true, int64(step), suspectEpoch.Unix()+9000
		}
		return r
	}
	fastClock := number(1)
	fastClock.Cells[0].Time += 2e6
	for _, c := range []struct {
		name   string
		kind   *types.Type
		rows   func(step int) pair
		result string
		step   int
	}{
		{"slow write", value, func(i int) pair { return pair{number(1), number(i / delay)} }, "equal", delay},
		{"lost write", value, func(int) pair { return pair{number(1), number(0)} }, "fix", delay},
		{"stuck LWTs", value, func(i int) pair { return pair{number(i + 1), number(0)} }, "fix", delay},
		{"always in flight", value, func(i int) pair { return pair{number(i + 1), number(i)} }, "undecided", never},
		{"only the target changes", value, func(i int) pair { return pair{number(0), number(i + 1)} }, "differs", never},
		{"expires", value, func(int) pair { return pair{nil, expiring(slack)} }, "equal", 0},
		{"near expiry", value, func(int) pair { return pair{expiring(99), expiring(99 + slack)} }, "equal", 0},
		{"other expiry", value, func(int) pair { return pair{expiring(99), expiring(100 + slack)} }, "fix", delay},
		{"counter equal by chance", counter, func(i int) pair { return pair{number(5 + min(i, 1)), number(5)} }, "fix", delay + 1},
		{"counter with pauses", counter, func(i int) pair { return pair{number((i + 1) / 3), number(i / 3)} }, "equal", delay + 3},
		{"counter behind", counter, func(i int) pair { return pair{number(i/3 + 1), number(i / 3)} }, "fix", delay + 1},
		{"counter without pauses", counter, func(i int) pair { return pair{number(i), number(i)} }, "undecided", never},
		{"increment in flight", counter, func(i int) pair { return pair{number(i + 1), number(i)} }, "undecided", never},
		{"counter far behind", counter, func(i int) pair { return pair{number(i + 999), number(i)} }, "fix", delay},
		{"guessed times", list, func(i int) pair { return pair{guessed(numbers(0, 2), i), numbers(0, 2)} }, "equal", 0},
		{"guessed and lacking", list, func(i int) pair { return pair{guessed(numbers(0, 2), i), number(1)} }, "fix", delay},
		{"fast clock", list, func(int) pair { return pair{number(1), fastClock} }, "equal", delay},
		{"append in flight", list, func(i int) pair { return pair{numbers(0, i+1), numbers(0, i)} }, "undecided", never},
		{"hot list without its head", list, func(i int) pair { return pair{numbers(0, i+2), numbers(2, i+2)} }, "fix", delay},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, result, step := newSuspect(oneColumn(c.kind), DefaultWriteDelay), "undecided", 0
			for ; step < never; step++ {
				if len(r.observe(sampleAt(step, c.rows(step)))) > 0 {
					result = "fix"
					break
				}
				if r.equal() {
					result = "equal"
					break
				}
				if r.differs() {
					result = "differs"
				}
			}
			if result != c.result || step != c.step {
				t.Errorf("%s at step %d, want %s at step %d", result, step, c.result, c.step)
			}
		})
	}
}

func TestWriteThatRacesWithACorrectionIsNoticed(t *testing.T) {
	r := newSuspect(oneColumn(types.NewList(types.BigintType, false)), DefaultWriteDelay)
	lacking := pair{numbers(0, 2), number(2)}
	r.observe(sampleAt(0, lacking))
	s := sampleAt(pausesPerDelay, lacking)
	r.corrected(r.observe(s), s, s.ended, true)
	if r.observe(sampleAt(pausesPerDelay+1, pair{numbers(0, 2), numbers(0, 2)})); r.equal() {
		t.Error("the row is equal while writes may be in flight")
	}
	if r.observe(sampleAt(2*pausesPerDelay, pair{numbers(0, 2), numbers(0, 3)})); r.equal() {
		t.Error("the row is equal with a surplus element")
	}
}

func TestCorrectionsHideNoLaterWrite(t *testing.T) {
	w, settled := cells.NewWriter(oneColumn(types.BigintType)), suspectEpoch.UnixMicro()+5
	version := number(1)
	version.Cells[0].Time = 1
	for i, c := range []struct {
		both      pair
		timestamp int64 // 0: nothing is written
	}{
		{pair{number(9), number(1)}, settled + 4},
		{pair{number(1), number(4)}, settled},
		{pair{number(1), number(5)}, 0},
		{pair{number(1), nil}, settled},
		{pair{version, nil}, 0},
		{pair{nil, number(5)}, settled},
		{pair{nil, number(6)}, 0},
	} {
		var timestamp int64
		for _, s := range w.Correct(c.both.want, c.both.have, []cells.Fix{{Hidden: true}}, settled).Statements {
			timestamp = types.Int64(s.Values[0])
		}
		if timestamp != c.timestamp {
			t.Errorf("case %d: the timestamp is %d, want %d", i, timestamp, c.timestamp)
		}
	}
}

func TestScansWaitForTheMemoryOfSuspects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, decided := comparison{memory: semaphore.NewWeighted(suspectBytes)}, make(chan struct{})
		spawn := func(weight int64) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			return c.spawn(ctx, nil, weight, func() error { <-decided; return nil })
		}
		huge, next := spawn(2*suspectBytes), spawn(1)
		close(decided)
		if later := spawn(1); huge != nil || !errors.Is(next, context.DeadlineExceeded) || later != nil {
			t.Errorf("a huge row: %v; the next row: %v; after the verdict: %v", huge, next, later)
		}
		c.watchers.Wait()
	})
}

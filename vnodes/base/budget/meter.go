package budget

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"
)

// meterStep is the unit in which a meter charges its account.
const meterStep = step / 2

// Meter is one goroutine's share of a request's account. It sums small charges without synchronization, and can release
// its own charges without touching those of other meters. A nil or zero meter has no limit. Do not copy a meter.
//
// Invariants:
//  1. The account holds used, rounded down to meterStep, for this meter.
//  2. After a charge has failed, all fail until Reset. So code that tries alternatives cannot swallow the error.
type Meter struct {
	account *Account
	own     Account
	used    int64
	err     error
	watched context.Context // nil: see Watch
	until   time.Time       // when watched work has had its time; zero before the first Check
}

// MaxPlanning is how long the work of a watched meter may take. Real statements need milliseconds.
const MaxPlanning = 30 * time.Second

// ErrSlow is the error of planning that has taken MaxPlanning.
var ErrSlow = errors.New("planning the statement took too long")

// Watch makes the meter stop planning: once ctx has ended or MaxPlanning has passed, Check fails, and so does a charge
// that reaches the account. A small statement never gets that far, and pays nothing. Each call begins a new planning.
func (m *Meter) Watch(ctx context.Context) { m.watched, m.until = ctx, time.Time{} }

// Check returns the error that ends the meter's work, if there is one. Loops that take time but no memory call it.
func (m *Meter) Check() error {
	if m == nil || m.err != nil || m.watched == nil {
		return m.Err()
	}
	switch {
	case m.watched.Err() != nil:
		m.err = fmt.Errorf("planning was stopped: %w", m.watched.Err())
	case m.until.IsZero():
		m.until = time.Now().Add(MaxPlanning)
	case time.Until(m.until) < 0:
		m.err = fmt.Errorf("%w (limit: %v); simplify it or split it up", ErrSlow, MaxPlanning)
	}
	return m.err
}

// NewMeter returns a meter as Open prepares it. The caller must call Reset at the end.
func NewMeter(ctx context.Context, p *Pool) *Meter {
	m := new(Meter)
	m.Open(ctx, p)
	return m
}

// Open makes a zero meter charge the context's account or, if there is none, a new account of p. Both may be nil.
func (m *Meter) Open(ctx context.Context, p *Pool) {
	if ctx != nil {
		m.account = From(ctx)
	}
	if m.account == nil {
		m.own.pool = p
		m.account = &m.own
	}
}

// OpenBeside makes a zero meter charge the same account as another.
func (m *Meter) OpenBeside(other *Meter) { m.account = other.account }

// Share returns a context whose work is charged to the meter's account. If the meter has charged nothing yet, a new
// account is as good, and Share saves the allocation.
func (m *Meter) Share(ctx context.Context) context.Context {
	if m.account != &m.own || m.used < meterStep {
		return ctx
	}
	return With(ctx, m.account)
}

// Charge reserves bytes that the caller is about to allocate.
func (m *Meter) Charge(bytes int) error {
	if m == nil {
		return nil
	}
	if m.err != nil {
		return m.err
	}
	n := int64(bytes)
	if n < 0 || n > math.MaxInt64/4 {
		n = math.MaxInt64 / 4
	}
	if more := paid(m.used+n) - paid(m.used); more > 0 {
		if err := m.Check(); err != nil {
			return err
		}
		if m.err = m.account.Charge(more); m.err != nil {
			return m.err
		}
	}
	m.used += n
	return nil
}

func paid(used int64) int64 { return used &^ (meterStep - 1) }

// Used returns the bytes that are charged. It serves as a mark for ReleaseTo.
func (m *Meter) Used() int {
	if m == nil {
		return 0
	}
	return int(m.used)
}

// Limit returns the bytes that the meter's account may hold.
func (m *Meter) Limit() int64 { return m.account.Limit() }

// ReleaseTo releases what was charged since Used returned mark.
func (m *Meter) ReleaseTo(mark int) {
	if m == nil || int64(mark) >= m.used {
		return
	}
	m.account.Release(paid(m.used) - paid(int64(mark)))
	m.used = int64(mark)
}

// Err returns the error of the charge that failed, or nil.
func (m *Meter) Err() error {
	if m == nil {
		return nil
	}
	return m.err
}

// Reset releases everything, and forgets a failure.
func (m *Meter) Reset() {
	if m != nil {
		m.ReleaseTo(0)
		m.err = nil
	}
}

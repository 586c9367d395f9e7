// Package budget keeps one request from taking a node down. Each request has an Account, which it charges before it
// allocates memory whose size a client's data decides. All accounts of a node draw on one Pool. Recover turns a panic
// into the error of the request that caused it. Start reading at Account, then Meter.
//
//	account := pool.Open()
//	defer account.Close()
//	ctx = budget.With(ctx, account)
//	...
//	if err := budget.From(ctx).Charge(size); err != nil {
//		return fmt.Errorf("decompressing a page: %w", err)
//	}
//	defer budget.From(ctx).Release(size)
package budget

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Errors of Charge. Repeating a request that failed with ErrBusy may succeed; with ErrLimit it will not.
var (
	ErrLimit = errors.New("the request exceeds its memory limit")
	ErrBusy  = errors.New("the requests on this node exceed their combined memory limit")
)

// step is the unit in which an account draws on its pool. An account that holds less never touches the pool, so small
// requests share no counter, and still run when large ones have emptied the pool.
const step = 64 << 10

// Pool is the memory that the requests of one node share. Its exported fields don't change after its first use.
type Pool struct {
	Request int64 // bytes that one account may hold
	Total   int64 // bytes that all accounts may hold together

	// RequestSetting and TotalSetting name the two limits in errors.
	RequestSetting, TotalSetting string

	// Reclaim, if not nil, is called when the pool has refused a charge. It may end idle work that holds memory.
	Reclaim func()

	used, refused atomic.Int64
	slow, hungUp  atomic.Int64 // see Client
}

// Open returns an empty account, which the caller must close. A nil pool returns a nil account.
func (p *Pool) Open() *Account {
	if p == nil {
		return nil
	}
	return &Account{pool: p}
}

// Used returns the bytes that accounts have drawn.
func (p *Pool) Used() int64 { return p.used.Load() }

// Crowded reports whether the pool is short of room for one large request. Work that can do with less memory then should.
func (p *Pool) Crowded() bool {
	return p != nil && p.Total-p.used.Load() < min(limits.OneRequest, p.Total/4*3)
}

// Refused returns the number of charges that have failed.
func (p *Pool) Refused() int64 { return p.refused.Load() }

// Account is the memory that one request holds. It is safe for concurrent use. A nil account has no limit.
//
// Invariants:
//  1. 0 <= held <= pool.Request, or held == closed.
//  2. Between calls, pool.used is the sum of drawn(held) over the open accounts, and at most pool.Total.
//  3. A charge that fails changes nothing.
type Account struct {
	pool *Pool
	held atomic.Int64
}

const closed = -1

var errClosed = fmt.Errorf("the request has ended: %w", context.Canceled)

// drawn is how much of the pool an account takes while it holds so many bytes.
func drawn(held int64) int64 { return held &^ (step - 1) }

// Init makes a zero or closed account an empty account of p. It lets a caller embed an account and save an allocation.
func (a *Account) Init(p *Pool) {
	a.pool = p
	a.held.Store(0)
}

// Charge reserves bytes that the caller is about to allocate. A negative size, as from an overflow or a damaged
// length, fails like one that is too large.
func (a *Account) Charge(bytes int64) error {
	if a == nil || a.pool == nil {
		return nil
	}
	p := a.pool
	for {
		held := a.held.Load()
		if held == closed {
			return errClosed
		}
		if bytes < 0 || bytes > p.Request-held {
			p.refused.Add(1)
			return fmt.Errorf("%w (%s); read or write less data per request, or raise the limit",
				ErrLimit, describe(p.RequestSetting, p.Request))
		}
		more := drawn(held+bytes) - drawn(held)
		if more > 0 && p.used.Add(more) > p.Total {
			p.used.Add(-more)
			p.refused.Add(1)
			if p.Reclaim != nil {
				p.Reclaim()
			}
			return fmt.Errorf("%w (%s); try again later", ErrBusy, describe(p.TotalSetting, p.Total))
		}
		if a.held.CompareAndSwap(held, held+bytes) {
			return nil
		}
		p.used.Add(-more)
	}
}

// Release returns bytes that were charged and are no longer in use. Close releases whatever remains.
func (a *Account) Release(bytes int64) {
	for a != nil && bytes > 0 {
		held := a.held.Load()
		if held <= 0 || a.replace(held, max(held-bytes, 0)) {
			return
		}
	}
}

// Close releases everything. Later charges fail, so a goroutine that outlives its request takes nothing from the pool.
func (a *Account) Close() {
	for a != nil {
		held := a.held.Load()
		if held == closed || a.replace(held, closed) {
			return
		}
	}
}

// replace lowers what the account holds, unless another goroutine has changed it meanwhile.
func (a *Account) replace(held, lower int64) bool {
	if !a.held.CompareAndSwap(held, lower) {
		return false
	}
	if less := drawn(held) - drawn(max(lower, 0)); less > 0 {
		a.pool.used.Add(-less)
	}
	return true
}

// Held returns the bytes that are charged and not released.
func (a *Account) Held() int64 {
	if a == nil {
		return 0
	}
	return max(a.held.Load(), 0)
}

// Limit returns the bytes that the account may hold.
func (a *Account) Limit() int64 {
	if a == nil || a.pool == nil {
		return math.MaxInt64
	}
	return a.pool.Request
}

func describe(setting string, bytes int64) string {
	if setting == "" {
		setting = "limit"
	}
	if bytes < 1<<20 {
		return fmt.Sprintf("%s: %d bytes", setting, bytes)
	}
	return fmt.Sprintf("%s: %d MiB", setting, bytes>>20)
}

type key struct{}

// With returns a context that carries the account.
func With(ctx context.Context, a *Account) context.Context { return context.WithValue(ctx, key{}, a) }

// From returns the context's account, or nil.
func From(ctx context.Context) *Account {
	a, _ := ctx.Value(key{}).(*Account)
	return a
}

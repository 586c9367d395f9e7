package sqlsession

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/transaction"
)

// maxBackendWarnings is how many different warnings the functions of a statement may raise for one page.
const maxBackendWarnings = 16

// backend implements settings.Backend. Queries run on goroutines of their own, and may outlive their message, so they
// get a copy of the connection's settings, which the connection takes back after each page.
type backend struct {
	cancel func(pid int32) (found bool, err error) // see Options.Cancel
	locks  *locks.Owner                            // nil: the node has none

	mu       sync.Mutex
	settings sessionSettings
	warnings []string
	drawn    map[string]int64 // see Drawn
}

// lend gives the backend the settings for the next page.
func (b *backend) lend(s sessionSettings) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.settings, b.warnings = s, nil
}

// takeBack returns the settings after a page.
func (b *backend) takeBack() (s sessionSettings, warnings []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.settings, slices.Clone(b.warnings)
}

// warn records a warning for the current page. REQUIRES: mu is held.
func (b *backend) warn(warning string) {
	if warning != "" && len(b.warnings) < maxBackendWarnings && !slices.Contains(b.warnings, warning) {
		b.warnings = append(b.warnings, warning)
	}
}

func (b *backend) Settings() *settings.Session {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.settings.current
}

func (b *backend) Set(name string, value *string, local bool) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change, err := b.settings.set(name, value, local, false)
	b.warn(change.Warning)
	return change.Value, err
}

func (b *backend) Cancel(pid int32) (bool, error) {
	if b.cancel != nil {
		if found, err := b.cancel(pid); found || err != nil {
			return found, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.warn(fmt.Sprintf("PID %d is not a PostgreSQL connection of this node", pid))
	return false, nil
}

func (b *backend) Drew(sequence string, n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.drawn == nil {
		b.drawn = map[string]int64{}
	}
	b.drawn[sequence], b.drawn[""] = n, n
}

func (b *backend) Drawn(sequence string) (n int64, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, ok = b.drawn[sequence]
	return n, ok
}

func (b *backend) forgetDrawn() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drawn = nil
}

// advisory returns the lock of a key. As in PostgreSQL, each database has its own.
func (b *backend) advisory(l *settings.AdvisoryLock) (locks.Lock, locks.Mode) {
	lock := locks.Advisory(l.Key + " of " + b.Settings().Database)
	if l.Shared {
		return lock, locks.Share
	}
	return lock, locks.Exclusive
}

func (b *backend) Lock(ctx context.Context, l settings.AdvisoryLock) (bool, error) {
	if b.locks == nil {
		return false, sqlstate.Errorf(sqlstate.FeatureNotSupported, "this node has no advisory locks")
	}
	lock, mode := b.advisory(&l)
	r := locks.Request{Locks: []locks.Lock{lock}, Mode: mode, Lasting: !l.Transaction, Timeout: b.Settings().Timeout(settings.LockTimeout)}
	if l.Try {
		r.Policy = locks.NoWait
	}
	_, err := b.locks.Acquire(ctx, r)
	if errors.Is(err, locks.ErrTaken) {
		return false, nil
	}
	return err == nil, transaction.LockError(err, "advisory lock "+l.Key)
}

func (b *backend) Unlock(l *settings.AdvisoryLock) bool {
	if b.locks != nil && l == nil {
		b.locks.UnlockAll()
	}
	if l == nil || b.locks != nil && b.locks.Unlock(b.advisory(l)) {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.warn("the session does not have advisory lock " + l.Key)
	return false
}

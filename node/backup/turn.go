package backup

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/backup/destination"
)

// Several nodes may have the same schedule and destination, so that a backup is taken while any of them is up. Their
// commands take turns, and a command that finds the backup done takes none. A turn is a claim that its command renews.
// Turns only save work: if two commands have one at once, there are two backups.
const (
	turnLasts   = 2 * time.Minute
	turnRenewal = 20 * time.Second
	// turnPoll is the longest pause of a command that waits. Pauses are random, so commands don't collide repeatedly.
	turnPoll = 10 * time.Second
)

// holdsTurn ignores a claim from a clock that was far ahead.
func holdsTurn(c claim) bool { return time.Since(c.Turn).Abs() < turnLasts }

// awaitTurn returns once no other command has a turn. The caller then has one until it calls end.
func awaitTurn(ctx context.Context, s destination.Store) (end func(), _ error) {
	for {
		others, err := readClaims(ctx, s, "")
		if err == nil && !slices.ContainsFunc(others, holdsTurn) {
			var release func()
			others, release, err = (&claim{Turn: time.Now()}).announce(ctx, s)
			if err == nil && !slices.ContainsFunc(others, holdsTurn) {
				return keepTurn(ctx, s, release), nil
			}
			release()
		}
		if err == nil {
			err = clock.Sleep(ctx, rand.N(turnPoll))
		}
		if err != nil {
			return nil, err
		}
	}
}

// keepTurn replaces the claim of a turn by a newer one, until end is called.
func keepTurn(ctx context.Context, s destination.Store, release func()) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for clock.Sleep(ctx, turnRenewal) == nil {
			_, spare, err := (&claim{Turn: time.Now()}).announce(ctx, s)
			if err == nil {
				release, spare = spare, release
			}
			spare()
		}
		release()
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

// findSince returns a backup of this cluster that began since a time and has all that t would copy, or nil.
// After a backup that lacks tables, t stores only a complete one: retries would else push older backups out of --keep.
func (t *taking) findSince(ctx context.Context, since time.Time) (*manifest, error) {
	all, err := loadAll(ctx, t.store)
	if err != nil {
		return nil, err
	}
	if _, err := t.hosts(ctx); err != nil {
		return nil, err
	}
	for _, m := range slices.Backward(all) {
		began, _ := time.Parse(idLayout, m.ID) // loadAll has parsed it
		ours := slices.ContainsFunc(m.Nodes, func(p part) bool { return t.members[p.HostID].Host != "" })
		narrower := slices.ContainsFunc(orEverything(t.tables), func(name string) bool { return !m.inScope(name) })
		ofSnapshot := m.Scope == nil // its rows may be much older than its ID
		if !ours || narrower || ofSnapshot || began.Before(since) || time.Until(began) > turnLasts {
			continue
		}
		if len(m.Unsound) == 0 {
			return m, nil
		}
		t.allOrNothing = true
	}
	return nil, nil
}

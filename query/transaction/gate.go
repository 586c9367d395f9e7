package transaction

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"
)

// gate is a readers-writer lock that may be held during requests to replicas. A sync.RWMutex may not: while a goroutine
// waits for one, the virtual time of a simulation stands still, and so no replica answers.
type gate struct{ slots *semaphore.Weighted }

const gateSlots = math.MaxInt32

func newGate() gate { return gate{semaphore.NewWeighted(gateSlots)} }

func (g gate) acquire(slots int64) {
	_ = g.slots.Acquire(context.Background(), slots) // it fails only when its context ends
}

func (g gate) Lock()    { g.acquire(gateSlots) }
func (g gate) Unlock()  { g.slots.Release(gateSlots) }
func (g gate) RLock()   { g.acquire(1) }
func (g gate) RUnlock() { g.slots.Release(1) }

package acceptor

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// OpenWrites is OpenRounds for every proposal that writes something. more says that there may be further ones.
// A round that finishes a write preempts its coordinator, so the writes that this replica watches get time to end.
func (a *Acceptor) OpenWrites(
	ctx context.Context, id row.StorageID, owned func(vnodes.Token, []byte) bool,
) (open []storeapi.ReadSpec, more bool, err error) {
	if a.watchesAllWrites(id) {
		return a.open.lingering(ctx, id, owned), false, nil
	}
	open, err = a.OpenRounds(id, row.Horizon{Closed: row.Never - 1}, owned)
	return open, len(open) >= PagePartitions, err
}

// watchesAllWrites reports whether each open write of a table is among the open votes, as snapshots require too. Then
// the table's stored Paxos state need not be scanned.
func (a *Acceptor) watchesAllWrites(id row.StorageID) bool {
	t, exists := a.Cluster.View().Catalog.TableByStorage(id)
	a.pins.mu.Lock()
	defer a.pins.mu.Unlock()
	return exists && !t.MayGetPlainWrites() && a.pins.ready && !slices.Contains(a.pins.damaged, id)
}

// lingering waits for the open votes on the owned partitions of a table, and returns the partitions that have had an
// open vote ever since the call. It waits until the votes are late, and for at most half of the time that ctx has left.
func (o *openVotes) lingering(
	ctx context.Context, id row.StorageID, owned func(vnodes.Token, []byte) bool,
) (open []storeapi.ReadSpec) {
	prefix, distance := storeapi.TableEntry(id, ""), o.distance()
	o.mu.Lock()
	awaited := maps.Clone(o.byName)
	o.mu.Unlock()
	maps.DeleteFunc(awaited, func(name string, _ openVote) bool {
		place, ok := strings.CutPrefix(name, prefix)
		return !ok || !owned(placeOf(place+acceptedEntry))
	})
	var patience time.Duration
	for _, v := range awaited {
		patience = max(patience, time.Until(v.lateAt(distance)))
	}
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for pause := time.Millisecond; len(awaited) > 0 && ctx.Err() == nil; pause = min(2*pause, votePoll) {
		_ = clock.Sleep(ctx, pause) // the loop checks ctx
		o.mu.Lock()
		maps.DeleteFunc(awaited, func(name string, v openVote) bool { return o.byName[name].opening != v.opening })
		o.mu.Unlock()
	}
	for _, name := range slices.Sorted(maps.Keys(awaited)) {
		token, key := placeOf(name[len(prefix):] + acceptedEntry)
		open = append(open, storeapi.ReadSpec{Storage: id, Token: token, Key: key, RowLimit: 1})
	}
	return open
}

// OpenRounds returns up to PagePartitions owned partitions with an accepted proposal that may yet be committed, and
// that a purge horizon has to wait for.
func (a *Acceptor) OpenRounds(id row.StorageID, h row.Horizon, owned func(vnodes.Token, []byte) bool) (open []storeapi.ReadSpec, err error) {
	prefix := storeapi.TableEntry(id, "")
	var bad error
	err = a.Store.ScanSystemFrom(prefix, "", func(name string, _ []byte) bool {
		if name[len(name)-1:] != acceptedEntry || !owned(placeOf(name[len(prefix):])) {
			return true
		}
		var s round
		if s, bad = a.states.load(name[:len(name)-1]); bad != nil || !s.open() {
			return bad == nil
		}
		var m row.Mutation
		if _, m, bad = message.DecodeProposal(s.acceptor.Accepted.Value); bad == nil && h.Awaits(m.MinTimestamp(), m.Admitted) {
			open = append(open, storeapi.ReadSpec{Storage: id, Token: m.Token, Key: m.Key, RowLimit: 1})
		}
		return bad == nil && len(open) < PagePartitions
	})
	return open, errors.Join(err, bad)
}

// OpenPromises returns up to PagePartitions owned partitions at which a round has got a promise and has not ended.
// Another replica may have accepted its proposal. from is "" or the next of the previous call; an empty next ends the list.
func (a *Acceptor) OpenPromises(
	ctx context.Context, id row.StorageID, from string, owned func(vnodes.Token, []byte) bool,
) (open []storeapi.ReadSpec, next string, err error) {
	task := sched.Begin(ctx)
	defer task.End()
	prefix := storeapi.TableEntry(id, "")
	var bad error
	err = a.Store.ScanSystemFrom(prefix, from, func(name string, value []byte) bool {
		task.Checkpoint()
		partition, isPromise := strings.CutSuffix(name, promisedEntry)
		if !isPromise {
			return true
		}
		var s round
		if s, bad = decodeRound(value, nil); bad != nil || a.settled(partition, &s) {
			return bad == nil
		}
		if token, key := placeOf(name[len(prefix):]); owned(token, key) {
			open = append(open, storeapi.ReadSpec{Storage: id, Token: token, Key: key, RowLimit: 1})
		}
		if len(open) == PagePartitions {
			next = name
		}
		return next == ""
	})
	return open, next, errors.Join(err, bad)
}

// missedClose reports whether a proposal's commit could be ignored, because of a round of purging that its coordinator
// doesn't know of. That round may have looked for open rounds here already.
func missedClose(v *view.View, f *message.Fence, m *row.Mutation) bool {
	h := v.Horizons.At(m.Storage, m.Token)
	if f.Needs >= h.Changed {
		return false
	}
	oldest := m.MinTimestamp()
	return h.Awaits(oldest, m.Admitted) || oldest <= h.Stale(m.Admitted)
}

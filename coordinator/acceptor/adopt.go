package acceptor

import (
	"slices"
	"sort"
	"strings"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// PageBytes bounds the entries in one page of RoundsOf.
var PageBytes = sizes.Vary("acceptor.PageBytes", 256<<10, 256)

// handleRounds sends a page of a range's Paxos state to another replica.
func (a *Acceptor) handleRounds(in *rpc.Inbound, m *message.RoundsMessage) {
	err := a.Enqueue(nil, func() {
		reply, err := a.rounds(m)
		if err != nil {
			in.Reply(nil, message.AsRemote(err))
			return
		}
		message.EncodeRoundsReply(reply, func(body []byte) { in.Reply(body, nil) })
	})
	if err != nil {
		in.Reply(nil, err)
	}
}

func (a *Acceptor) rounds(m *message.RoundsMessage) (*message.RoundsReply, error) {
	if err := a.CheckOwner(a.Cluster.View(), &m.Fence, m.Storage); err != nil {
		return nil, err
	}
	return a.RoundsOf(m)
}

// RoundsOf returns a page of a range's Paxos state.
func (a *Acceptor) RoundsOf(m *message.RoundsMessage) (*message.RoundsReply, error) {
	reply, size := &message.RoundsReply{}, 0
	after, last := m.After, tokenName(m.Storage, m.Range.End)
	if after == "" {
		after = tokenName(m.Storage, m.Range.Start+1) + m.Range.After
	}
	prefix := storeapi.TableEntry(m.Storage, "")
	err := a.Store.ScanSystemFrom(prefix, after, func(name string, value []byte) bool {
		if name[:min(len(name), len(last))] > last {
			return false
		}
		if m.Range.HasKeys() { // no key of an ordered table begins with another, so names sort as their keys do
			if token, key := placeOf(name[len(prefix):]); !m.Range.Holds(token, key) {
				return !m.Range.Upper().Precedes(token, key)
			}
		}
		if size += len(name) + len(value); size > PageBytes && len(reply.Entries) > 0 {
			reply.More = true
			return false
		}
		reply.Entries = append(reply.Entries, storeapi.Pair{Key: name, Value: append([]byte(nil), value...)})
		return true
	})
	return reply, err
}

// PartitionOf returns the partition of an entry that RoundsOf has returned for a table.
func PartitionOf(id row.StorageID, name string) (vnodes.Token, []byte) {
	return placeOf(name[len(storeapi.TableEntry(id, "")):])
}

// byPartition returns the promised and the accepted entry of each partition.
func byPartition(entries []storeapi.Pair) map[string][2][]byte {
	theirs := map[string][2][]byte{}
	for _, p := range entries {
		if isMarker(p.Key) {
			continue
		}
		name, which := p.Key[:len(p.Key)-1], 0
		if strings.HasSuffix(p.Key, acceptedEntry) {
			which = 1
		}
		both := theirs[name]
		both[which] = p.Value
		theirs[name] = both
	}
	return theirs
}

// HasRounds reports whether a range has any Paxos state.
func (a *Acceptor) HasRounds(id row.StorageID, span vnodes.Range) (bool, error) {
	page, err := a.RoundsOf(&message.RoundsMessage{Storage: id, Range: span})
	return len(page.Entries) > 0, err
}

// Redo rewrites the proposals that are committed here, but only accepted in another replica's entries. A rebuild from
// that replica's rows would not restore them.
func (a *Acceptor) Redo(entries []storeapi.Pair) error {
	for name, both := range byPartition(entries) {
		theirs, err := decodeRound(both[0], both[1])
		if err == nil && theirs.open() {
			err = a.redo(name, theirs.acceptor.Accepted.Value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *Acceptor) redo(name string, value []byte) error {
	p, mutation, err := message.DecodeProposal(value)
	if err != nil || !message.WritesSomething(&mutation) {
		return err
	}
	own, err := a.states.load(name)
	if err != nil || !slices.Contains(own.recent, p.Origin) {
		return err
	}
	view, admitted := a.Admission.Enter(a.Cluster)
	defer admitted.Leave()
	written := make(chan error, 1)
	a.Store.ApplyWith(a.TrimCommit(view, []row.Mutation{mutation}), nil, func(err error) { written <- err })
	return <-written
}

// Adopt merges another replica's Paxos state into the stored one, and returns once that is synced. REQUIRES: the rows
// were streamed from that replica after the entries were read, so they include its commits.
func (a *Acceptor) Adopt(entries []storeapi.Pair) error {
	if err := a.adoptMarkers(entries); err != nil { // before the commits that they belong to
		return err
	}
	theirs := byPartition(entries)
	failed := make(chan error, len(theirs))
	finish := func(err error) {
		<-a.adopting
		failed <- err
	}
	for name, both := range theirs {
		a.adopting <- struct{}{}
		a.turns.take(name, turn{refuse: finish, run: func() {
			err := a.adopt(name, both)
			a.turns.end(name)
			finish(err)
		}})
	}
	var first error
	for range theirs {
		if err := <-failed; first == nil {
			first = err
		}
	}
	return first
}

func (a *Acceptor) adoptMarkers(entries []storeapi.Pair) error {
	markers := slices.DeleteFunc(slices.Clone(entries), func(p storeapi.Pair) bool {
		return !isMarker(p.Key)
	})
	for page := range slices.Chunk(markers, PagePartitions) {
		if err := a.Store.PutSystem(page...); err != nil {
			return err
		}
	}
	return nil
}

func (a *Acceptor) adopt(name string, both [2][]byte) error {
	own, err := a.states.load(name)
	if err != nil {
		return err
	}
	theirs, err := decodeRound(both[0], both[1])
	if err != nil {
		return err
	}
	if own.acceptor.Promised.Less(theirs.acceptor.Promised) {
		own.acceptor.Promised = theirs.acceptor.Promised
	}
	if own.committed.Less(theirs.committed) {
		own.committed, own.stamp = theirs.committed, theirs.stamp
	}
	own.recent = mergeRecent(own.recent, theirs.recent)
	pairs := []storeapi.Pair{own.promised(name)}
	if accepted := theirs.acceptor.Accepted; accepted != nil && (own.acceptor.Accepted == nil || own.acceptor.Accepted.Ballot.Less(accepted.Ballot)) {
		own.acceptor.Accepted = accepted
		pairs = append(pairs, own.accepted(name))
	}
	a.open.watchIfVote(name, &own)
	a.Outbox.NoteStored(name, own.acceptor.Promised, own.committed, 0)
	return a.states.save(name, &own, pairs...)
}

// mergeRecent joins this replica's list of recent commits with a stored one. A proposer takes a commit that no replica
// of a quorum lists for one that never happened, so the result reaches back only as far as both lists do.
func mergeRecent(own, stored []paxos.Ballot) []paxos.Ballot {
	if len(stored) < message.RecentCommits {
		stored = append(stored, paxos.Ballot{}) // there was none before
	}
	oldest := stored[len(stored)-1]
	if len(own) > 0 && oldest.Less(own[len(own)-1]) {
		oldest = own[len(own)-1]
	}
	both := slices.DeleteFunc(slices.Concat(own, stored), func(b paxos.Ballot) bool { return b.Less(oldest) })
	sort.Slice(both, func(i, j int) bool { return both[j].Less(both[i]) })
	both = slices.Compact(both)
	return both[:min(len(both), maxRecent)]
}

// DropRounds deletes a page of a range's Paxos state, after a name. next starts the following page, and is "" at the
// end. REQUIRES: this node is no longer a replica of the range, and no request for it is in flight.
func (a *Acceptor) DropRounds(id row.StorageID, span vnodes.Range, after string) (next string, err error) {
	page, err := a.RoundsOf(&message.RoundsMessage{Storage: id, Range: span, After: after})
	if err != nil || len(page.Entries) == 0 {
		return "", err
	}
	var gone []storeapi.Pair
	for _, p := range page.Entries {
		if next = p.Key; isMarker(p.Key) {
			gone = append(gone, storeapi.Pair{Key: p.Key})
			continue
		}
		name := p.Key[:len(p.Key)-1] // both entries at once, wherever the page ends
		gone = append(gone, storeapi.Pair{Key: name + promisedEntry}, storeapi.Pair{Key: name + acceptedEntry})
		a.states.cache.forget(name)
		a.open.forget(name)
	}
	if !page.More {
		next = ""
	}
	return next, a.Store.PutSystem(gone...)
}

package acceptor

import (
	"bytes"
	"strings"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A commit marker is a system entry beside its partition's Paxos state:
//
//	name                                                      value
//	| token 8, sign flipped | key | transaction id 24 | 2 |   message.Vote's bytes
//
// It sorts after the entry with the committed ballot. A node that copies the state page by page therefore gets the
// marker of every commit that it learns of.
const (
	markerEntry  = "\x02"
	markerSuffix = 24 + len(markerEntry)
)

func markerName(round string, id paxos.Ballot) string {
	var room [24]byte
	return round + string(id.Append(room[:0])) + markerEntry
}

func isMarker(name string) bool { return strings.HasSuffix(name, markerEntry) }

// marker answers recovery's question about a transaction. A zero id asks nothing.
func (a *Acceptor) marker(name string, id paxos.Ballot) (message.MarkerState, error) {
	if id == (paxos.Ballot{}) {
		return message.MarkerAbsent, nil
	}
	value, err := a.Store.GetSystem(markerName(name, id))
	switch {
	case value != nil:
		return message.MarkerPresent, nil
	case int64(id.Time) < a.since(a.RoundsKept/2):
		return message.MarkerExpired, message.AsRemote(err)
	}
	return message.MarkerAbsent, message.AsRemote(err)
}

// DropMarkers deletes commit markers. It doesn't block.
func (a *Acceptor) DropMarkers(markers []message.Marker, done func(error)) {
	gone := make([]storeapi.Pair, len(markers))
	for i, m := range markers {
		gone[i].Key = markerName(roundName(m.Storage, int64(m.Token), m.Key), m.ID)
	}
	if err := a.EnqueueQuietly(func() { done(a.Store.PutSystem(gone...)) }); err != nil {
		done(err)
	}
}

func (a *Acceptor) handleMarkers(in *rpc.Inbound) {
	markers, err := message.DecodeMarkers(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	a.DropMarkers(markers, func(err error) { in.Reply(nil, message.AsRemote(err)) })
}

// OldMarker is a marker that has outlived RoundsKept.
type OldMarker struct {
	message.Marker
	Vote *message.Vote
}

// OldMarkers returns a page of a table's old markers, after a name. next starts the following page, and is "" at the end.
func (a *Acceptor) OldMarkers(id row.StorageID, after string) (old []OldMarker, next string, err error) {
	since, prefix := a.since(a.RoundsKept), storeapi.TableEntry(id, "")
	err = a.Store.ScanSystemFrom(prefix, after, func(name string, value []byte) bool {
		if !isMarker(name) {
			return true
		}
		if v, err := message.DecodeVote(bytes.Clone(value)); err == nil && int64(v.ID.Time) < since {
			at := message.Participant{Storage: id, Token: tokenOf(name[len(prefix):]),
				Key: []byte(name[len(prefix)+8 : len(name)-markerSuffix])}
			old, next = append(old, OldMarker{message.Marker{Participant: at, ID: v.ID}, v}), name
		}
		return len(old) < PagePartitions
	})
	if len(old) < PagePartitions {
		next = ""
	}
	return old, next, err
}

package acceptor

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Each partition of a table has its own sequence of Paxos rounds. What the acceptor has promised, accepted and
// committed is stored in two system entries of the table. A promise or an accept is synced before its reply leaves,
// whatever commitlog_sync says. The exception is a sole replica's promise to itself (promisesItself).
//
//	name                                       value
//	| token 8, sign flipped | key | 0 |        | version 1 | ballot promised 24 | ballot committed 24 | timestamp of its cells 8 | recent origins, 24 each |
//	| token 8, sign flipped | key | 1 |        | version 1 | ballot accepted 24 | message.Proposal's bytes |
//
// Invariant: the mutation of the committed ballot is in the store: both are written in one batch.
const roundVersion = 1

// round is the Paxos state of one partition.
type round struct {
	acceptor  paxos.Acceptor
	committed paxos.Ballot
	stamp     int64
	unsettled bool // see message.PrepareReply
	// recent has the origins of the latest commits, newest first. It ends with a zero ballot if there was no earlier
	// commit. The store has the first message.RecentCommits of them.
	recent []paxos.Ballot
}

// open reports whether an accepted proposal may be decided, and is not committed here.
func (s *round) open() bool {
	return s.acceptor.Accepted != nil && s.committed.Less(s.acceptor.Accepted.Ballot)
}

// dropSuperseded forgets the value of a proposal below the committed ballot. A proposer needs only the newest committed
// value and later ones. A sole replica commits without accepting, so no later proposal may ever replace that one.
func (s *round) dropSuperseded() {
	if old := s.acceptor.Accepted; old != nil && old.Value != nil && old.Ballot.Less(s.committed) {
		s.acceptor.Accepted = &paxos.Accepted{Ballot: old.Ballot}
	}
}

// roundName returns the name of a partition's entries, without their last byte.
func roundName(id row.StorageID, token int64, key []byte) string {
	return strings.TrimSuffix(promisedKey(id, token, key), promisedEntry)
}

// promisedKey returns the name of the storeapi.TableEntry with a partition's ballots.
func promisedKey(id row.StorageID, token int64, key []byte) string {
	var place [12]byte
	binary.BigEndian.PutUint32(place[:], uint32(id))
	binary.BigEndian.PutUint64(place[4:], uint64(token)^(1<<63))
	return storeapi.TableEntries + string(place[:]) + string(key) + promisedEntry
}

const (
	promisedEntry = "\x00"
	acceptedEntry = "\x01"
)

// decodeRound decodes a partition's two entries. Either is nil if it doesn't exist.
func decodeRound(promised, accepted []byte) (s round, err error) {
	if promised != nil {
		if s.acceptor.Promised, promised, err = roundBallot(promised); err == nil {
			s.committed, promised, err = paxos.DecodeBallot(promised)
		}
		if err != nil || len(promised) < 8 {
			return s, fmt.Errorf("the Paxos state of a partition: %w (%v)", row.ErrCorrupt, err)
		}
		s.stamp, promised = int64(binary.BigEndian.Uint64(promised)), promised[8:]
	}
	if len(promised) > 0 {
		s.recent = make([]paxos.Ballot, 0, message.RecentCommits)
	}
	for len(promised) > 0 {
		var b paxos.Ballot
		if b, promised, err = paxos.DecodeBallot(promised); err != nil {
			return s, err
		}
		s.recent = append(s.recent, b)
	}
	if accepted != nil {
		s.acceptor.Accepted = &paxos.Accepted{}
		s.acceptor.Accepted.Ballot, s.acceptor.Accepted.Value, err = roundBallot(accepted)
	}
	return s, err
}

func roundBallot(raw []byte) (b paxos.Ballot, rest []byte, err error) {
	if len(raw) == 0 || raw[0] != roundVersion {
		return b, nil, fmt.Errorf("the Paxos state of a partition has an unknown version: %w", row.ErrCorrupt)
	}
	return paxos.DecodeBallot(raw[1:])
}

// promised returns the entry with the promise, which changes with every round.
func (s *round) promised(name string) storeapi.Pair {
	return storeapi.Pair{Key: name + promisedEntry, Value: s.appendPromised(nil)}
}

func (s *round) appendPromised(raw []byte) []byte {
	raw = s.committed.Append(s.acceptor.Promised.Append(append(raw, roundVersion)))
	raw = binary.BigEndian.AppendUint64(raw, uint64(s.stamp))
	for _, b := range s.recent[:min(len(s.recent), message.RecentCommits)] {
		if b != (paxos.Ballot{}) {
			raw = b.Append(raw)
		}
	}
	return raw
}

// accepted returns the entry with the proposal that was accepted last.
func (s *round) accepted(name string) storeapi.Pair {
	return storeapi.Pair{Key: name + acceptedEntry, Value: s.appendAccepted(nil)}
}

func (s *round) appendAccepted(raw []byte) []byte {
	return append(s.acceptor.Accepted.Ballot.Append(append(raw, roundVersion)), s.acceptor.Accepted.Value...)
}

// maxRecent bounds the commits that a cached state lists. Fewer happen while a proposer waits for its turn.
const maxRecent = 256

// commits returns the recent commits to report to a proposer. lost is the proposal that it asks about, or zero.
func (s *round) commits(lost paxos.Ballot) []paxos.Ballot {
	if lost != (paxos.Ballot{}) {
		for i, b := range s.recent {
			if b == lost {
				return s.recent[i : i+1]
			}
			if b.Less(lost) {
				return nil
			}
		}
	}
	return s.recent[:min(len(s.recent), message.RecentCommits)]
}

// tokenName returns the prefix of the names of a token's partitions.
func tokenName(id row.StorageID, t vnodes.Token) string {
	return storeapi.TableEntry(id, string(binary.BigEndian.AppendUint64(nil, uint64(t)^(1<<63))))
}

// placeOf reads the token and key in the name of an entry of a partition's rounds.
func placeOf(name string) (vnodes.Token, []byte) {
	suffix := len(acceptedEntry)
	if isMarker(name) {
		suffix = markerSuffix
	}
	return tokenOf(name), []byte(name[8:max(8, len(name)-suffix)])
}

// tokenOf reads the token with which the name of a partition's rounds begins.
func tokenOf(name string) vnodes.Token {
	return vnodes.Token(binary.BigEndian.Uint64([]byte(name)) ^ 1<<63)
}

// partitionOf is the inverse of roundName.
func partitionOf(name string) (id row.StorageID, token vnodes.Token, key string) {
	rest := name[len(storeapi.TableEntries):]
	id = row.StorageID(rest[0])<<24 | row.StorageID(rest[1])<<16 | row.StorageID(rest[2])<<8 | row.StorageID(rest[3])
	return id, tokenOf(rest[4:]), rest[12:]
}

// stateStore reads and writes the Paxos state of partitions. Its cache and its filter spare most lookups on disk.
type stateStore struct {
	store  Store
	cache  stateCache
	filter stateFilter
}

// noCommits is round.recent of a partition without Paxos state.
var noCommits = []paxos.Ballot{{}}

// load returns a copy of a partition's state, which the caller may change.
func (st *stateStore) load(name string) (round, error) {
	if s, ok := st.cache.state(name); ok {
		return s, nil
	}
	if !st.filter.mayHave(name) {
		return round{recent: noCommits}, nil
	}
	promised, err := st.store.GetSystem(name + promisedEntry)
	if err != nil {
		return round{}, err
	}
	var accepted []byte
	if promised != nil {
		if accepted, err = st.store.GetSystem(name + acceptedEntry); err != nil {
			return round{}, err
		}
	}
	s, err := decodeRound(promised, accepted)
	if err == nil && len(s.recent) < message.RecentCommits {
		s.recent = append(s.recent, paxos.Ballot{})
	}
	s.dropSuperseded()
	return s, err
}

// save stores the entries of a partition's new state, and syncs them. REQUIRES: the caller has the partition's turn.
func (st *stateStore) save(name string, s *round, pairs ...storeapi.Pair) error {
	err := st.store.PutSystem(pairs...)
	st.wrote(name, s, err)
	return err
}

// wrote must follow every write of a partition's state, also a failed one.
func (st *stateStore) wrote(name string, s *round, err error) {
	st.filter.add(name)
	s.dropSuperseded() // a large value would keep the state out of the cache
	st.cache.wrote(name, s, err)
}

// PartitionOf implements outbox.PaxosState.
func (*stateStore) PartitionOf(name string) (row.StorageID, vnodes.Token, string) {
	return partitionOf(name)
}

// Committed returns the highest ballot that is committed on a partition.
func (st *stateStore) Committed(name string) (paxos.Ballot, error) {
	s, err := st.load(name)
	if err != nil {
		return paxos.Ballot{}, err
	}
	return s.committed, nil
}

// ScanPromises calls f with the stored ballots of each partition in a token range.
func (st *stateStore) ScanPromises(id row.StorageID, tokens vnodes.Range,
	f func(name string, promised, committed paxos.Ballot)) error {
	end := storeapi.TableEntry(id+1, "")
	if tokens.End != vnodes.MaxToken {
		end = tokenName(id, tokens.End+1)
	}
	return st.store.ScanSystemRange(tokenName(id, tokens.Start+1), end, func(name string, value []byte) bool {
		if partition, ok := strings.CutSuffix(name, promisedEntry); ok {
			if s, err := decodeRound(value, nil); err == nil {
				f(partition, s.acceptor.Promised, s.committed)
			}
		}
		return true
	})
}

package node

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Keys in the system key space; packages topology and peers have more. Only append to this list: they are on disk.
const (
	keyHostID  = admin.KeyHostID
	keyCeiling = "node/clock_ceiling"
	keyPeers   = "gossip/peers"

	keyLastBackup     = "node/last_backup"
	keyLastFullBackup = "node/last_full_backup"

	keyOrigin = "node/origin"
)

// copiedEntries are the prefixes of the system entries that survive damage to the store (storage.Rescue). Those that
// requests wait for are left out, because the copy costs a sync: Paxos state, the outbox, the batch log and keyCeiling.
var copiedEntries = []string{
	keyHostID, "leases", "metalog/", "node/bookmarks/", "node/init_scripts", "node/mark", "node/old_copy", "node/protections",
	keyOrigin, "node/replaces", "purge", "recheck-task/", "security/",
}

// system is the store's system key space as the clock, gossip and the metadata log want it. Identity lies in the store itself, so that a
// wiped directory is a new node.
type system struct{ engine *storage.Engine }

// GetSystem and ScanSystem read it.
func (s system) GetSystem(key string) ([]byte, error) { return s.engine.GetSystem(key) }

// ScanSystem calls f for the entries with a prefix, in key order, until it returns false.
func (s system) ScanSystem(prefix string, f func(key string, value []byte) bool) error {
	return s.engine.ScanSystem(prefix, f)
}

// PutSystemMeta stores the metadata log's entries, synced and atomic.
func (s system) PutSystemMeta(pairs map[string][]byte) error {
	list := make([]storeapi.Pair, 0, len(pairs))
	for _, k := range slices.Sorted(maps.Keys(pairs)) { // the same bytes each time, for who repeats a run
		list = append(list, storeapi.Pair{Key: k, Value: pairs[k]})
	}
	return s.engine.PutSystem(list...)
}

// PutPeers stores gossip's peer list.
func (s system) PutPeers(value []byte) error {
	return s.engine.PutSystem(storeapi.Pair{Key: keyPeers, Value: value})
}

// hostID reads this node's id, or makes one.
func (s system) hostID(newID func() [16]byte) (vnodes.HostID, error) {
	raw, err := s.engine.GetSystem(keyHostID)
	if err != nil {
		return vnodes.HostID{}, err
	}
	if raw == nil {
		id := vnodes.HostID(newID())
		return id, s.engine.PutSystem(storeapi.Pair{Key: keyHostID, Value: id[:]})
	}
	if len(raw) != len(vnodes.HostID{}) {
		return vnodes.HostID{}, fmt.Errorf("stored host id has %d bytes: %w", len(raw), storeapi.ErrCorrupt)
	}
	return vnodes.HostID(raw), nil
}

// ceiling reads what the clock stored last, in µs.
func (s system) ceiling() (int64, error) {
	raw, err := s.engine.GetSystem(keyCeiling)
	if err != nil || raw == nil {
		return 0, err
	}
	if len(raw) != 8 {
		return 0, fmt.Errorf("stored clock ceiling has %d bytes: %w", len(raw), storeapi.ErrCorrupt)
	}
	return int64(binary.BigEndian.Uint64(raw)), nil
}

func (s system) putCeiling(us int64) error {
	return s.engine.PutSystem(storeapi.Pair{Key: keyCeiling, Value: binary.BigEndian.AppendUint64(nil, uint64(us))})
}

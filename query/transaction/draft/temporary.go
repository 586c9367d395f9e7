package draft

import (
	"context"
	"encoding/hex"
	"math/rand/v2"
	"strings"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// NewTemporary returns the name for the keyspace of a session's temporary tables. The keeper drops that keyspace after release
// is called, or after the node has restarted or was removed.
func (k *Keeper) NewTemporary() (keyspace string, release func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for keyspace == "" || k.open[keyspace] || k.cluster.Catalog().Keyspaces[keyspace] != nil {
		keyspace = dbname.NewTemporary(k.cluster.Topology().Self, rand.Uint32())
	}
	k.open[keyspace] = true
	return keyspace, func() { k.release(keyspace) }
}

// dropTemporary drops the keyspaces of this node's sessions that have ended, and those of nodes that are no longer members.
func (k *Keeper) dropTemporary(ctx context.Context, self vnodes.HostID) error {
	prefix := dbname.TemporaryPrefix(self)
	for name := range k.cluster.Catalog().Keyspaces {
		if !strings.HasPrefix(name, prefix) && !k.isOrphan(name) || k.isOpen(name) {
			continue
		}
		if _, _, err := k.cluster.ChangeSchema(ctx, &schema.Change{Op: schema.DropKeyspace, Keyspace: name, IfExists: true}); err != nil {
			return err
		}
	}
	return nil
}

// isOrphan reports whether a keyspace has the temporary tables of a node that is not a member.
func (k *Keeper) isOrphan(keyspace string) bool {
	if !dbname.IsTemporary(keyspace) {
		return false
	}
	digits, _, _ := strings.Cut(strings.TrimPrefix(keyspace, dbname.Temporary+"_"), "_")
	id, err := hex.DecodeString(digits)
	return err == nil && len(id) == len(vnodes.HostID{}) && !vnodes.Includes(k.cluster.Topology().Ring.Nodes(), vnodes.HostID(id))
}

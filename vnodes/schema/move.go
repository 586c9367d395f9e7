package schema

import (
	"github.com/nodedb/nodedb/vnodes"
)

// MoveFrom gives the catalog in which a keyspace's replicas have yet to move to where its replication puts them, from where before put them; a move that is under way
// already goes on from where it began. c itself if nothing has to move.
func (c *Catalog) MoveFrom(before *Keyspace, epoch uint64) *Catalog {
	now, ok := c.Keyspaces[before.Name]
	if !ok || now.Tables.Len() == 0 && before.Former == nil {
		return c
	}
	former := before.Former
	if former == nil {
		former = &Strategy{before.Class, before.Options}
	}
	if rep, err := replication(now.Name, former.Class, former.Options); err != nil || rep.Alike(now.Replication) {
		former = nil // back to where it began
	}
	return c.with(map[string]*Strategy{now.Name: former}, epoch)
}

// Moved gives the catalog in which all replicas are where they belong.
func (c *Catalog) Moved(epoch uint64) *Catalog {
	ended := map[string]*Strategy{}
	for name, k := range c.Keyspaces {
		if k.Former != nil {
			ended[name] = nil
		}
	}
	return c.with(ended, epoch)
}

// Moving reports whether replicas of any keyspace move because its replication was changed.
func (c *Catalog) Moving() bool {
	for _, k := range c.Keyspaces {
		if k.Former != nil {
			return true
		}
	}
	return false
}

// with gives keyspaces other former strategies.
func (c *Catalog) with(former map[string]*Strategy, epoch uint64) *Catalog {
	next := c.successor(epoch)
	changed := false
	for name, f := range former {
		k := *next.Keyspaces[name]
		if k.Former == nil && f == nil {
			continue
		}
		changed = true
		k.Former = f
		k.place()
		next.Keyspaces[name] = &k
	}
	if !changed {
		return c
	}
	next.seal()
	return next
}

// place computes Replication.From. The former strategy was valid when it was the keyspace's.
func (k *Keyspace) place() {
	k.Replication.From = nil
	if k.Former != nil {
		if from, err := replication(k.Name, k.Former.Class, k.Former.Options); err == nil {
			k.Replication.From = &vnodes.Replication{Factor: from.Factor, Datacenters: from.Datacenters}
		}
	}
}

package schema

import (
	"maps"
	"slices"
	"strconv"
)

// A keyspace with automatic replication has ordinary replication options, so drivers and placement know nothing of it.
// The metadata log calls FollowOwners with each entry, which keeps these invariants:
//
//  1. In each datacenter that the options name, the factor is the number of nodes that own tokens on the new ring, and
//     at most AutoReplicas. An internal keyspace names all datacenters. SimpleStrategy counts the whole cluster.
//  2. A datacenter whose last node is leaving has the factor 0, so that a cancellation brings its replicas back.
//  3. A keyspace that would have no replica stays as it is. The metadata log refuses to strand it.
//  4. Tables keep their epochs, so that no transaction fails. The ring's new epoch fences requests instead.

const (
	// AutoReplicationOption is the option of a keyspace that sets Keyspace.Factors.
	AutoReplicationOption = "auto_replication"
	// AutoReplicationClause follows the replication in the definition of a keyspace with automatic replication.
	AutoReplicationClause = " AND " + AutoReplicationOption + " = true"
	// AutoReplicas is the automatic replication factor in a datacenter with enough nodes.
	AutoReplicas = 3
)

// FactorMode says who chooses a keyspace's replication factors. The values are stored.
type FactorMode uint8

// Only automatic factors change by themselves.
const (
	FactorsUnmarked  FactorMode = iota // chosen by a user, or by an earlier release
	FactorsAutomatic                   // they follow the number of nodes
	FactorsStated                      // a user has overruled nodedb's choice
)

// Owners has the number of nodes that own tokens in each datacenter, before and after the moves that are under way.
type Owners struct{ Old, New map[string]int }

// Automatic reports whether the keyspace's replication factors follow the number of nodes.
func (k *Keyspace) Automatic() bool { return k.Factors == FactorsAutomatic }

// HasDefaultFactors reports whether an earlier release may have chosen the replication: nothing shows a user's choice.
func (k *Keyspace) HasDefaultFactors() bool {
	for _, factor := range k.Replication.Datacenters {
		if factor == 0 || factor > AutoReplicas {
			return false
		}
	}
	return k.Factors == FactorsUnmarked && k.Class == topologyStrategy
}

// AwaitsAutomatic reports whether the keyspace is an internal one that the nodes will make automatic.
func (k *Keyspace) AwaitsAutomatic() bool { return IsInternalKeyspace(k.Name) && k.HasDefaultFactors() }

// AutoOptions returns the options that automatic replication gives the keyspace for so many nodes in each datacenter.
// They are empty if none of its datacenters has a node.
func (k *Keyspace) AutoOptions(nodes map[string]int) map[string]string {
	options, all := map[string]string{}, 0
	for dc, count := range nodes {
		all += count
		replicated := k.Replication.Datacenters[dc] > 0 || k.Automatic() && k.Options[dc] != ""
		switch {
		case k.Class == simpleStrategy:
			options[factorOption] = strconv.Itoa(min(all, AutoReplicas))
		case replicated || IsInternalKeyspace(k.Name):
			options[dc] = strconv.Itoa(min(count, AutoReplicas))
		}
	}
	return options
}

// FollowOwners returns the catalog with the invariants of this file, which is c itself if they hold. moves reports
// whether the replication of any table has changed.
func (c *Catalog) FollowOwners(owners Owners, epoch uint64) (next *Catalog, moves bool) {
	next = c
	for name, k := range c.Keyspaces {
		if !k.Automatic() {
			continue
		}
		fitted := k.fitted(owners)
		if fitted.placedLike(k) {
			continue
		}
		if next == c {
			next = c.successor(epoch)
		}
		fitted.Epoch = epoch
		next.Keyspaces[name] = fitted
		moves = moves || k.Tables.Len() > 0
	}
	if next != c {
		next.seal()
	}
	return next, moves
}

// fitted returns an automatic keyspace with the replication for some owners.
func (k *Keyspace) fitted(owners Owners) *Keyspace {
	before, after := k.AutoOptions(owners.Old), k.AutoOptions(owners.New)
	n := *k
	switch {
	case k.Former != nil: // the move goes on from where it began
	case k.Tables.Len() > 0:
		n.Former = &Strategy{k.Class, withoutZeros(k.Options)}
	case len(before) > 0: // a table that is created during the move needs a quorum on the old ring too
		n.Former = &Strategy{k.Class, before}
	}
	if n.Former != nil && n.Former.Class == k.Class && maps.Equal(withoutZeros(n.Former.Options), after) {
		n.Former = nil
	}
	for dc := range before {
		if after[dc] == "" {
			after[dc] = "0"
		}
	}
	rep, err := replication(k.Name, k.Class, after)
	if err != nil { // invariant 3
		return k
	}
	n.Options, n.Replication = after, rep
	n.place()
	return &n
}

func withoutZeros(options map[string]string) map[string]string {
	kept := maps.Clone(options)
	maps.DeleteFunc(kept, func(_, text string) bool {
		factor, err := strconv.Atoi(text)
		return err == nil && factor == 0
	})
	return kept
}

// factorsAfter returns the mode and the options of a keyspace after CREATE or ALTER KEYSPACE. options are those of the
// statement, or else of the keyspace. A datacenter that a user has given the factor 0 gets no automatic replicas.
func (c *Change) factorsAfter(was FactorMode, options map[string]string) (FactorMode, map[string]string) {
	mode, stated := c.More.Factors, c.Class != ""
	switch {
	case mode == FactorsAutomatic && c.Op != ChangeDraft && (stated || was != mode):
		return mode, withoutZeros(options)
	case mode != FactorsUnmarked:
		return mode, options
	case stated && was == FactorsAutomatic:
		return FactorsStated, options
	}
	return was, options
}

// mayTakePlacement reports whether an automatic keyspace without tables differs from a draft's keyspace only in its
// factors. That happens to a keyspace that the draft creates when it commits, and that has not followed the owners yet.
func (k *Keyspace) mayTakePlacement(staging *Keyspace) bool {
	return k.Automatic() && staging.Automatic() && k.Tables.Len() == 0 &&
		slices.Equal(slices.Sorted(maps.Keys(k.Options)), slices.Sorted(maps.Keys(staging.Options)))
}

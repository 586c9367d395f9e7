package healing

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// These functions decide what a node may give up. They are pure.

// errNotYet marks a reason that passes without an operator's decision, such as a node that is down.
var errNotYet = errors.New("waiting")

// IsOnlyCopy reports whether a node is the only replica of a part of a span. Indexes and memory tables don't count,
// because they need no file.
func IsOnlyCopy(st *metalog.State, self vnodes.HostID, s lostspan.Span) bool {
	t, ok := st.Catalog.TableByStorage(s.Storage)
	if !ok || t.Options.Memory || st.Catalog.IsDerived(s.Storage) {
		return false
	}
	return slices.ContainsFunc(st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges(), func(r vnodes.RangeReplicas) bool {
		return isAlone(self, r.Replicas) && len(s.Within(r.Range)) > 0
	})
}

func isAlone(self vnodes.HostID, r *vnodes.Replicas) bool {
	other := func(n *vnodes.Node) bool { return n.ID != self && n.State != vnodes.StateRemoving }
	return vnodes.Includes(r.Old, self) && !slices.ContainsFunc(r.Old, other)
}

// mayCutOut returns why the damaged rows of a file must stay in place.
func mayCutOut(st *metalog.State, self vnodes.HostID, d integrity.Damage) error {
	for _, s := range d.Missing {
		if IsOnlyCopy(st, self, s) {
			t, _ := st.Catalog.TableByStorage(s.Storage)
			return fmt.Errorf("no other node has these rows of %s", t.FullName())
		}
	}
	return nil
}

// mayReplace returns why a member must not give up its whole store. It requires every other replica of the member's
// ranges, because any of them may be the only other one that has a write or a Paxos vote. faultOf says what is wrong
// with another member, or returns "".
func mayReplace(st *metalog.State, self vnodes.HostID, faultOf func(vnodes.HostID) string) error {
	switch m, ok := st.Member(self); {
	case !ok:
		return errors.New("this node is no longer a member of the cluster")
	case m.State != vnodes.StateNormal:
		return fmt.Errorf("this node is %s", m.State)
	case m.Weight == 0:
		return errors.New("this node has weight 0, and only a node with tokens can be replaced")
	}
	var needed []*vnodes.Node
	for _, ks := range st.Catalog.Placed(st.Ring) {
		for _, r := range rangesOf(st, ks, self) {
			if isAlone(self, r.Replicas) {
				return fmt.Errorf("this node has the only replica of a part of keyspace %s", ks.Name)
			}
			needed = append(needed, r.Replicas.Old...)
		}
	}
	voters := slices.DeleteFunc(slices.Clone(st.Voters), func(id vnodes.HostID) bool { return id == self })
	if 2*len(voters) <= len(st.Voters) {
		return errors.New("the other nodes are no majority of the metadata voters")
	}
	for _, n := range needed {
		fault := faultOf(n.ID)
		if n.State == vnodes.StateRemoving {
			fault = "is being removed"
		} else if fault == isDown && !st.Ring.Awaited(n) {
			continue
		}
		if n.ID != self && fault != "" {
			return fmt.Errorf("%w for %s, which shares ranges with this node and %s", errNotYet, n.Address, fault)
		}
	}
	if 2*len(slices.DeleteFunc(voters, func(id vnodes.HostID) bool { return faultOf(id) == isDown })) <= len(st.Voters) {
		return fmt.Errorf("%w for a majority of the metadata voters", errNotYet)
	}
	return nil
}

// rangesOf returns the ranges in which a node holds rows of a keyspace.
func rangesOf(st *metalog.State, ks *schema.Keyspace, self vnodes.HostID) []vnodes.RangeReplicas {
	if ks.Tables.Len() == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(st.Ring.Place(ks.Replication).Ranges()), func(r vnodes.RangeReplicas) bool {
		return !vnodes.Includes(r.Replicas.Old, self)
	})
}

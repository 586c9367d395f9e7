package metalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides whether a change may begin. A keyspace is stranded if a node that is not permanently lost is an old
// replica of its tables, and the tables have no new replica: the end of the move would delete the last copy.
//
//	A1  No entry strands a keyspace, whatever its kind.
//	A2  No move ends while a keyspace is stranded. Only older releases and a recovery can bring that state about.
//	A3  No member is removed that the guarantee of a failover still rests on, unless an operator has accepted the loss.
//
// The proposer checks these at the state that its entry would follow, and offers the entry for that epoch alone. If
// another entry wins the epoch, it checks again. So concurrent changes can't combine into what neither may do.
// Rejected: a check in Apply. Old logs are replayed, so that would take a new version of every kind of entry, and give
// no protection until all members are upgraded.

// StrandedError refuses a change that would leave a keyspace without a replica. It is an ErrInvalid for operators'
// commands, and a schema.ErrInvalid for statements.
type StrandedError struct {
	Keyspace string // an internal keyspace only if the change strands no other
	message  string
}

func (e *StrandedError) Error() string { return e.message }

// Unwrap returns both kinds of error.
func (e *StrandedError) Unwrap() []error {
	return []error{ErrInvalid, &schema.Error{Kind: schema.ErrInvalid, Msg: e.message}}
}

// admit refuses an entry that takes st to next if it breaks one of these rules.
func admit(st, next *State, e *Entry) error {
	if err := keepsReplicas(st, next, e); err != nil {
		return err
	}
	if err := keepsGuarantee(st, next); err != nil {
		return err
	}
	if st.hasNewRing() && !next.hasNewRing() { // the replacement of the only node with tokens is given up
		return invalid("no node would own tokens any more: start another new node first")
	}
	return nil
}

// keepsReplicas checks A1 and A2. It is pure.
func keepsReplicas(st, next *State, e *Entry) error {
	const wayOut = "Add a node there, change the replication with ALTER KEYSPACE, " +
		"or cancel the change that is under way: alter the keyspace back, or run nodedb ring cancel for a join or decommission"
	before := stranded(st)
	if e.Kind == EntrySettle && len(before) > 0 {
		return &StrandedError{before[0], fmt.Sprintf("The topology change cannot finish, because keyspace %s would lose "+
			"its last replica: no node would own tokens in its datacenters. %s", before[0], wayOut)}
	}
	for _, name := range stranded(next) {
		if !slices.Contains(before, name) {
			return &StrandedError{name, fmt.Sprintf("This change would leave keyspace %s without a replica: "+
				"no node would own tokens in its datacenters %v. %s", name, datacentersOf(next.Catalog.Keyspaces[name]), wayOut)}
		}
	}
	return nil
}

// keepsGuarantee checks A3. It is pure.
func keepsGuarantee(st, next *State) error {
	i := slices.IndexFunc(st.Datacenters, func(d vnodes.Datacenter) bool { return d.Status == vnodes.Withdrawing && !d.AcceptedLoss })
	if i < 0 {
		return nil
	}
	removed, begins := map[vnodes.HostID]bool{}, false
	for _, n := range st.Ring.Nodes() {
		m, member := next.Member(n.ID)
		removed[n.ID] = member && m.State == vnodes.StateRemoving
		begins = begins || removed[n.ID] && n.State != vnodes.StateRemoving && st.Ring.Status(n.DC) == vnodes.Active
	}
	for _, ks := range st.Catalog.Placed(st.Ring) {
		needed := func(r vnodes.RangeReplicas) bool { return vnodes.RangeMerge{Replicas: r.Replicas}.Needs(removed) }
		if begins && ks.Tables.Len() > 0 && slices.ContainsFunc(st.Ring.Place(ks.Replication).Ranges(), needed) {
			from := st.Datacenters[i].Name
			return invalid("the failover from %s has not finished, and this node may be the only survivor with some "+
				"acknowledged writes of keyspace %s. Start the node. If it is permanently lost, first run: "+
				"nodedb failover --from %s --accept-data-loss", from, ks.Name, from)
		}
	}
	return nil
}

func datacentersOf(ks *schema.Keyspace) []string {
	names := slices.Sorted(maps.Keys(ks.Replication.Datacenters))
	return slices.DeleteFunc(names, func(dc string) bool { return ks.Replication.Datacenters[dc] == 0 })
}

// stranded returns the names of the stranded keyspaces, sorted, the internal ones last. It needs no placement: every range
// of a keyspace has a replica as soon as one node owns a token in a datacenter with a replication factor above zero.
func stranded(s *State) (names []string) {
	if !s.Moving() {
		return nil
	}
	before, after := map[string]bool{}, map[string]bool{} // datacenters that own tokens
	for i := range s.Members {
		m := &s.Members[i]
		if m.OnOldRing() && m.State != vnodes.StateRemoving {
			before[m.DC] = true
		}
		if m.OnNewRing() {
			after[m.DC] = true
		}
	}
	var internal []string
	for _, name := range slices.Sorted(maps.Keys(s.Catalog.Keyspaces)) {
		ks := s.Catalog.Keyspaces[name]
		switch {
		case !hasReplicas(ks.Replication.Former(), before) || hasReplicas(ks.Replication, after) || !FollowsReplication(ks):
		case schema.IsInternalKeyspace(name):
			internal = append(internal, name)
		default:
			names = append(names, name)
		}
	}
	return append(names, internal...)
}

func hasReplicas(rep vnodes.Replication, datacenters map[string]bool) bool {
	for dc := range datacenters {
		if rep.Datacenters[dc] > 0 || len(rep.Datacenters) == 0 && rep.Factor > 0 {
			return true
		}
	}
	return false
}

// FollowsReplication reports whether the keyspace's replication places any table. Lookup tables are on every node.
func FollowsReplication(ks *schema.Keyspace) bool {
	for t := range ks.Tables.All() {
		if !t.Options.Everywhere() {
			return true
		}
	}
	return false
}

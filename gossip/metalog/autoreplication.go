package metalog

import "github.com/nodedb/nodedb/vnodes/schema"

// Owners counts the members that own tokens, whether they are up or down.
func (s *State) Owners() schema.Owners {
	owners := schema.Owners{Old: map[string]int{}, New: map[string]int{}}
	for i := range s.Members {
		m := &s.Members[i]
		if m.OnOldRing() {
			owners.Old[m.DC]++
		}
		if m.OnNewRing() {
			owners.New[m.DC]++
		}
	}
	return owners
}

// followOwners fits the keyspaces with automatic replication to the members of a state that is being made. So the
// entry that begins or cancels a join also changes their factors, and both are one move. No keyspace is automatic
// before cluster version 17, so older entries keep their effect.
func (s *State) followOwners() {
	var moves bool
	if s.Catalog, moves = s.Catalog.FollowOwners(s.Owners(), s.Epoch+1); moves {
		s.Ring, s.RingEpoch = nil, s.Epoch+1
	}
}

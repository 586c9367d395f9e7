package metalog

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Member of the cluster.
type Member struct {
	vnodes.Node
	Joined  uint64 // epoch
	Applied uint64 // reserved
}

// State is the cluster's metadata after entry Epoch. Immutable.
type State struct {
	Generation uint64 // recovery generation
	Epoch      uint64
	ClusterID  [16]byte
	Name       string
	Members    []Member // by host id
	Voters     []vnodes.HostID
	RingEpoch  uint64 // last entry that changed members, addresses, states, tokens or Datacenters
	Ring       *vnodes.Ring
	Catalog    *schema.Catalog
	Removed    []vnodes.HostID // never admitted again
	Horizons   row.Horizons
	Attendance map[row.StorageID]Attendance // see LastAgreement
	Version    byte                         // the cluster version (version.go); 0 in a cluster of releases that don't record it

	Datacenters vnodes.Datacenters // those that are not active, or are paused
	Lineage     []Fork             // one for each recovery, oldest first (lineage.go)
	Absences    row.Absences       // the members that moves go on without (absence.go)
	Secret      Secret
	Settings    Settings

	// Purging uses these while members are absent (clearance.go, turns.go).
	Confirmed  uint64 // epoch of the last EntryConfirm
	Clearances map[vnodes.HostID]Clearance
	Deferred   []row.StorageID // the tables that have had deferred writes, ascending
	Turns      map[row.StorageID]row.Spans[Turns]

	recent []proposal // the last keepEntries, oldest first: by this a duplicate is known
}

// proposal is an entry that was decided, and whether it changed something.
type proposal struct {
	id [16]byte
	ok bool
}

// Member finds a member.
func (s *State) Member(id vnodes.HostID) (*Member, bool) {
	i, ok := s.search(id)
	if !ok {
		return nil, false
	}
	return &s.Members[i], true
}

func (s *State) search(id vnodes.HostID) (int, bool) {
	return slices.BinarySearchFunc(s.Members, id, func(m Member, id vnodes.HostID) int { return bytes.Compare(m.ID[:], id[:]) })
}

// IsVoter reports whether id is a voter.
func (s *State) IsVoter(id vnodes.HostID) bool { return slices.Contains(s.Voters, id) }

// seen finds a proposal among the recent ones.
func (s *State) seen(id [16]byte) (ok, found bool) {
	for i := range s.recent {
		if s.recent[i].id == id {
			return s.recent[i].ok, true
		}
	}
	return false, false
}

// withRing completes a state whose topology changed. The ring is built here, and not for each of many entries that are
// replayed.
func (s *State) withRing() *State {
	if s.Ring == nil {
		nodes := make([]vnodes.Node, len(s.Members))
		for i := range s.Members {
			nodes[i] = s.Members[i].Node
		}
		s.Ring = vnodes.NewRing(s.RingEpoch, nodes, s.Datacenters...)
	}
	return s
}

// stateVersion is the newest version of a snapshot, its first byte.
//
//	offset  bytes  what
//	     0      1  version: 11 after an EntrySetting, 10 after an EntrySecret, 9 where there are Absences, 8 after an EntryConfirm, 7 where there are split horizons or an Attendance, 6 where there are Datacenters or a Lineage, 5 where there is a cluster version, 4 where there are horizons, 3 where a member gets another place, 2 where one is removing, which older nodes don't know, else 1
//	     1         generation, epoch, ring epoch (uvarints)
//	     …     16  cluster id
//	     …         name
//	     …         count of members, then for each: node (as in an entry), joined, applied (uvarints), from version 3 then its next place (as in an entry)
//	     …         count of voters, 16 bytes each
//	     …         count of removed host ids, 16 bytes each
//	     …         count of recent proposals, for each: id (16), 1 if it changed something else 0
//	     …         from version 4: the epoch of the horizons, their count, each (horizon.go)
//	     …      1  from version 5: the cluster version
//	     …         from version 6: count of datacenters, each (datacenters.go); the lineage (lineage.go)
//	     …         from version 7: split horizons and attendance (horizon_spans.go)
//	     …         from version 8: clearances (clearance.go) and turns (turns.go)
//	     …         from version 9: absences (absence.go)
//	     …         from version 10: the secret (secret.go)
//	     …         from version 11: the settings (settings.go)
//	     …         length and bytes of the catalog (vnodes/schema has their diagram)
const stateVersion = 11

// Append writes the whole state, canonical: equal states have equal bytes. DecodeState reads it.
func (s *State) Append(dst []byte) []byte {
	dst = append(dst, s.version())
	dst = appendNumber(appendNumber(appendNumber(dst, s.Generation), s.Epoch), s.RingEpoch)
	dst = appendText(append(dst, s.ClusterID[:]...), s.Name)
	dst = appendNumber(dst, uint64(len(s.Members)))
	for i := range s.Members {
		m := &s.Members[i]
		dst = appendNumber(appendNumber(appendNode(dst, &m.Node), m.Joined), m.Applied)
		if s.version() >= 3 {
			dst = appendPlace(dst, m.Next)
		}
	}
	for _, list := range [][]vnodes.HostID{s.Voters, s.Removed} {
		dst = appendNumber(dst, uint64(len(list)))
		for _, id := range list {
			dst = append(dst, id[:]...)
		}
	}
	dst = appendNumber(dst, uint64(len(s.recent)))
	for i := range s.recent {
		dst = appendBool(append(dst, s.recent[i].id[:]...), s.recent[i].ok)
	}
	if s.version() >= 4 {
		dst = appendHorizons(dst, s.Horizons)
	}
	if s.version() >= 5 {
		dst = append(dst, s.Version)
	}
	if s.version() >= 6 {
		dst = appendLineage(appendDatacenters(dst, s.Datacenters), s.Lineage)
	}
	if s.version() >= 7 {
		dst = appendSplitHorizons(dst, s)
	}
	if s.version() >= 8 {
		dst = appendSpansByID(appendClearances(dst, s), s.Turns, appendTurns)
	}
	if s.version() >= 9 {
		dst = appendAbsences(dst, s.Absences)
	}
	if s.version() >= 10 {
		dst = appendSecret(dst, s.Secret)
	}
	if s.version() >= 11 {
		dst = appendSettings(dst, s.Settings)
	}
	return appendText(dst, string(s.Catalog.Append(nil)))
}

func (s *State) version() byte {
	if s.Settings.Epoch > 0 {
		return 11
	}
	if s.Secret.Epoch > 0 {
		return 10
	}
	if len(s.Absences) > 0 {
		return 9
	}
	if s.Confirmed > 0 {
		return 8
	}
	if len(s.Horizons.Split)+len(s.Attendance) > 0 {
		return 7
	}
	if len(s.Datacenters) > 0 || len(s.Lineage) > 0 {
		return 6
	}
	if s.Version > 0 {
		return 5
	}
	if s.Horizons.Epoch > 0 {
		return 4
	}
	if slices.ContainsFunc(s.Members, func(m Member) bool { return m.Next != nil }) {
		return 3
	}
	if slices.ContainsFunc(s.Members, func(m Member) bool { return m.State == vnodes.StateRemoving }) {
		return 2
	}
	return 1
}

// DecodeState reads a snapshot, and builds the ring. Errors wrap ErrUnknown or ErrCorrupt.
func DecodeState(b []byte) (*State, error) {
	const anyNumber = 1<<64 - 1
	r := newReader(b)
	v := r.byte()
	if r.Err == nil && (v < 1 || v > stateVersion) {
		return nil, fmt.Errorf("%w: snapshot of version %d, this nodedb knows %d", ErrUnknown, v, stateVersion)
	}
	s := &State{Generation: r.number(anyNumber), Epoch: r.number(anyNumber), RingEpoch: r.number(anyNumber), ClusterID: r.id(), Name: r.text()}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		m := Member{Node: r.node(), Joined: r.number(anyNumber), Applied: r.number(anyNumber)}
		if v >= 3 {
			m.Next = r.place()
		}
		if k := len(s.Members); k > 0 && bytes.Compare(s.Members[k-1].ID[:], m.ID[:]) >= 0 {
			r.fail("order of members")
		}
		s.Members = append(s.Members, m)
	}
	for _, list := range []*[]vnodes.HostID{&s.Voters, &s.Removed} {
		for n := r.count(); n > 0 && r.Err == nil; n-- {
			*list = append(*list, r.id())
		}
	}
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		s.recent = append(s.recent, proposal{r.id(), r.bool()})
	}
	if v >= 4 {
		s.Horizons = r.horizons()
	}
	if v >= 5 {
		if s.Version = r.byte(); s.Version > EntryVersion {
			return nil, fmt.Errorf("%w: the cluster is at version %d, this nodedb knows %d", ErrUnknown, s.Version, EntryVersion)
		}
	}
	if v >= 6 {
		s.Datacenters, s.Lineage = r.datacenters(), r.lineage()
	}
	if v >= 7 {
		r.splitHorizons(s)
	}
	if v >= 8 {
		r.clearances(s)
		s.Turns = readSpansByID(&r, r.turns)
	}
	if v >= 9 {
		s.Absences = r.absences()
	}
	if v >= 10 {
		s.Secret = r.secret()
	}
	if v >= 11 {
		s.Settings = r.settings()
	}
	catalog := r.text()
	if err := r.end("snapshot"); err != nil {
		return nil, err
	}
	if v != s.version() {
		return nil, fmt.Errorf("%w: snapshot of version %d that has what is of version %d", ErrUnknown, v, s.version())
	}
	var err error
	if s.Catalog, err = schema.DecodeCatalog([]byte(catalog)); err != nil {
		return nil, fmt.Errorf("%w: snapshot of epoch %d: %w", ErrUnknown, s.Epoch, err)
	}
	return s.withRing(), nil
}

package metalog

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
)

// EntryKind. Only append to this list: it is stored.
type EntryKind uint8

const (
	// EntryFound is epoch 1: the cluster's id, name, first members with tokens, voters.
	EntryFound EntryKind = iota + 1
	// EntryAddMember adds a member in StateWaiting; refused for a used address or removed id.
	EntryAddMember
	// EntrySetState moves a member to its next state. Going to StateJoining it carries the tokens; Propose chooses them
	// (ChooseTokens) if there are none. Only one member may be in a moving state at a time; others wait.
	EntrySetState
	// EntryRemoveMember removes it for good (its id goes to Removed).
	EntryRemoveMember
	// EntryVoters adds or drops one voter.
	EntryVoters
	// EntrySchema is a schema.Change.
	EntrySchema
	// EntryAddress records that a member (Host) restarted at another address (Node.Address).
	EntryAddress
	// EntryMove begins moves of ranges, or gives them up: Steps of members, and Change of a keyspace's replication. Any number may be under way.
	EntryMove
	// EntrySettle ends all that are under way at the ring of epoch Ring: new owners own their ranges alone.
	EntrySettle
	// EntryHorizons raises the horizons of tables, below which tombstones are purged, at the ring of epoch Ring.
	EntryHorizons
	// EntryUpgrade raises the cluster version to Upgrade (version.go).
	EntryUpgrade
	// EntryReopen takes the horizon of Table back, so that it accepts every timestamp again (horizon.go).
	EntryReopen
	// EntryDatacenter sets the status of Datacenter (datacenters.go), at the ring of epoch Ring unless that is 0.
	EntryDatacenter
	// EntryRaiseSpans is EntryHorizons for some tokens, and without the Absent members (horizon_spans.go).
	EntryRaiseSpans
	// EntryReopenToken is EntryReopen for Token. After a few of them, it reopens the whole table.
	EntryReopenToken
	// EntryConfirm records Confirmations of members, and tables with Deferred writes (clearance.go).
	EntryConfirm
	// EntryTurn has the fields of EntryRaiseSpans, and records a turn towards its raises (turns.go).
	EntryTurn
	// EntryAbsent lets moves go on without the members in Absences (absence.go), at the ring of epoch Ring.
	EntryAbsent
	// EntryCaughtUp replaces the debts of the member in Absences by those that are left, unless its record has changed.
	EntryCaughtUp
	// EntrySecret replaces the cluster's secret by Secret, unless it has changed (secret.go).
	EntrySecret
	// EntrySetting sets or resets a setting of the cluster (settings.go).
	EntrySetting
)

var kindNames = [...]string{"", "found", "add member", "set state", "remove member", "voters", "schema", "address", "move", "settle", "horizons", "upgrade", "reopen", "datacenter",
	"raise spans", "reopen token", "confirm", "turn", "absent", "caught up", "secret", "setting"}

// String is the kind's name in logs.
func (k EntryKind) String() string {
	if int(k) < len(kindNames) && k != 0 {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Entry is one step of the state machine, as proposed.
type Entry struct {
	Kind   EntryKind
	ID     [16]byte    // proposal id: a duplicate is a no-op. Propose gives one if it is zero
	Node   vnodes.Node // AddMember; SetState: ID, State, Tokens, expected former state in From; Address: Address
	From   vnodes.NodeState
	Host   vnodes.HostID // RemoveMember, Voters, Address; AddMember: the member that it replaces, whose address it may have
	Drop   bool          // Voters
	Change []byte        // Schema, Move: schema.Change bytes
	Found  *Founding
	Steps  []Step        // Move
	Ring   uint64        // Settle, Horizons, Datacenter
	Raises []Raise       // Horizons
	Table  row.StorageID // Reopen
	Token  vnodes.Token  // ReopenToken, with Table
	// Witnessed is the Agreement.Round that all members but the Absent have recorded for an EntryRaiseSpans.
	Witnessed uint64
	Absent    []vnodes.HostID
	// Confirmations and Deferred are what an EntryConfirm records.
	Confirmations []Confirmation
	Deferred      []row.StorageID
	// Upgrade is the cluster version that an EntryUpgrade or an EntryFound sets. Older seed nodes found with 0.
	Upgrade byte
	// Datacenter is what an EntryDatacenter records.
	Datacenter vnodes.Datacenter
	// Absences are the members of an EntryAbsent or EntryCaughtUp, or the debts that an EntrySettle adds.
	Absences row.Absences
	// Secret is what an EntrySecret sets.
	Secret Secret
	// Setting is what an EntrySetting does.
	Setting SettingChange

	// byOperator marks the EntryUpgrade of HoldUpgrade or FinishUpgrade for its proposer, and is not encoded. A hold
	// doesn't stop such an entry, and it is written even if it changes nothing.
	byOperator bool
}

// Step is a member's in a move. Tokens are those that a joining member gets; Propose chooses them if there are none.
type Step struct {
	Host     vnodes.HostID
	From, To vnodes.NodeState
	Tokens   []vnodes.Token
	// Place is where the member is to be on the ring; nil: as it is, or was asked for. Its tokens are chosen as above.
	Place *vnodes.Place
}

// Founding is the first entry. The voters are its first nodes, up to MaxVoters.
type Founding struct {
	ClusterID [16]byte
	Name      string
	Nodes     []vnodes.Node // with tokens
}

// EntryVersion is the newest version of an entry, its first byte: who knows an older one stops at it, rather than take it otherwise than the others do.
//
//	offset  bytes  what
//	     0      1  version: 2 of a "set state" from joining to normal, 3 of a schema change about indexes, 4 of "move", "settle" and an "add member" that replaces one, 5 of a schema change about roles, 6 of "horizons", 7 of a schema change with schema.More, 8 of an index of words or a view of SQL, 9 of the options replicated and column_blocks, 10 of later kinds, 11 of a DROP with its timestamp, 12 of schema.SQLChange, 13 of a schema change of version 9, 14 of one of version 10, 15 of one of version 11, 16 of one of version 12 and of "datacenter", 17 of later changes and kinds, 19 of "secret", 20 of "setting" and of a schema change of version 15, the cluster version of "found" and "upgrade", else 1
//	     1      1  kind
//	     2     16  proposal id
//	    18         by kind:
//	               found          cluster id (16), name, count of nodes, nodes
//	               add member     node; in version 4 then the host id (16) that it replaces
//	               set state      host id (16), from (1), to (1), tokens
//	               remove member  host id (16)
//	               voters         host id (16), drop (1: 0 or 1)
//	               schema         length, bytes of the change (vnodes/schema has their diagram)
//	               address        host id (16), address
//	               move           count of steps, for each: host id (16), from (1), to (1), tokens, in version 5 then place; length, bytes of the change, 0 if there is none
//	               settle         ring epoch (uvarint); in version 17 then absences (absence.go)
//	               horizons       ring epoch, count of raises, for each: the horizon before (horizon.go), the timestamp
//	               upgrade        nothing
//	               reopen         storage id (uvarint)
//	               datacenter     ring epoch (uvarint), the datacenter (datacenters.go)
//	               raise spans    as horizons, then the tokens and the absent members (horizon_spans.go)
//	               reopen token   storage id, token in two's complement (uvarints)
//	               confirm        ring epoch, tables and confirmations (clearance.go)
//	               turn           as raise spans
//	               absent         as settle
//	               caught up      as settle, with ring epoch 0
//	               secret         the secret (secret.go)
//	               setting        the change (settings.go)
//
//	node:    host id (16), address, DC, rack, weight, state (1), tokens
//	place:   1, rack, weight, tokens; or 0 if there is none
//	tokens:  count, then 8 bytes each, big-endian
//	Texts are their length and their bytes; counts, lengths and the weight are uvarints.
const EntryVersion = rpc.Version

// Version is the entry's first byte: nobody proposes what a live member doesn't know.
func (e *Entry) Version() byte {
	switch {
	case e.Kind == EntryUpgrade, e.Kind == EntryFound && e.Upgrade > 0:
		return max(e.Upgrade, firstClusterVersion)
	case e.Kind > EntrySecret, len(e.Change) > 0 && e.Change[0] > 14:
		return 20
	case e.Kind > EntryCaughtUp: // all that version 18 lacks
		return 19
	case len(e.Change) > 0 && e.Change[0] > 13:
		return 18
	case e.Kind > EntryDatacenter, len(e.Absences) > 0, len(e.Change) > 0 && e.Change[0] > 12: // all that version 16 lacks
		return 17
	case e.Kind == EntryDatacenter:
		return 16
	case len(e.Change) > 0 && e.Change[0] > 11:
		return 16
	case len(e.Change) > 0 && e.Change[0] > 10:
		return 15
	case len(e.Change) > 0 && e.Change[0] > 9:
		return 14
	case len(e.Change) > 0 && e.Change[0] > 8:
		return 13
	case len(e.Change) > 0 && e.Change[0] > 7:
		return 12
	case len(e.Change) > 0 && e.Change[0] > 6:
		return 11
	case e.Kind > EntryHorizons: // all that version 9 lacks
		return 10
	case e.raisesReopened():
		return 10
	case e.Kind == EntryHorizons:
		return 6
	case e.Kind == EntrySetState && e.From == vnodes.StateJoining && e.Node.State == vnodes.StateNormal:
		return 2
	case e.Kind == EntryMove && slices.ContainsFunc(e.Steps, func(s Step) bool { return s.Place != nil }):
		return 5
	case e.Kind == EntryMove, e.Kind == EntrySettle, e.Kind == EntryAddMember && !e.Host.IsZero():
		return 4
	case e.Kind == EntrySchema && len(e.Change) > 0 && e.Change[0] == 5:
		return 8
	case e.Kind == EntrySchema && len(e.Change) > 0 && e.Change[0] >= 6:
		return 9
	case e.Kind == EntrySchema && len(e.Change) > 0 && e.Change[0] == 4:
		return 7
	case e.Kind == EntrySchema && len(e.Change) > 0 && e.Change[0] >= 3: // schema.Change.Version
		return 5
	case e.Kind == EntrySchema && len(e.Change) > 0 && e.Change[0] == 2:
		return 3
	}
	return 1
}

// Append writes the entry's bytes; DecodeEntry reads them.
func (e *Entry) Append(dst []byte) []byte {
	dst = append(dst, e.Version(), byte(e.Kind))
	dst = append(dst, e.ID[:]...)
	switch e.Kind {
	case EntryFound:
		dst = append(dst, e.Found.ClusterID[:]...)
		dst = appendText(dst, e.Found.Name)
		dst = appendNumber(dst, uint64(len(e.Found.Nodes)))
		for i := range e.Found.Nodes {
			dst = appendNode(dst, &e.Found.Nodes[i])
		}
	case EntryAddMember:
		if dst = appendNode(dst, &e.Node); !e.Host.IsZero() {
			dst = append(dst, e.Host[:]...)
		}
	case EntrySetState:
		dst = append(append(dst, e.Node.ID[:]...), byte(e.From), byte(e.Node.State))
		dst = appendTokens(dst, e.Node.Tokens)
	case EntryRemoveMember:
		dst = append(dst, e.Host[:]...)
	case EntryVoters:
		dst = appendBool(append(dst, e.Host[:]...), e.Drop)
	case EntrySchema:
		dst = appendText(dst, string(e.Change))
	case EntryAddress:
		dst = appendText(append(dst, e.Host[:]...), e.Node.Address)
	case EntryMove:
		dst = appendNumber(dst, uint64(len(e.Steps)))
		for i := range e.Steps {
			s := &e.Steps[i]
			dst = appendTokens(append(append(dst, s.Host[:]...), byte(s.From), byte(s.To)), s.Tokens)
			if e.Version() >= 5 {
				dst = appendPlace(dst, s.Place)
			}
		}
		dst = appendText(dst, string(e.Change))
	case EntrySettle, EntryAbsent, EntryCaughtUp:
		if dst = appendNumber(dst, e.Ring); feature.Absences.In(e.Version()) {
			dst = appendAbsences(dst, e.Absences)
		}
	case EntryHorizons:
		dst = appendRaises(appendNumber(dst, e.Ring), e.Raises)
	case EntryReopen:
		dst = appendNumber(dst, uint64(e.Table))
	case EntryConfirm:
		dst = appendConfirmations(dst, e)
	case EntryRaiseSpans, EntryTurn:
		dst = appendRaisedSpans(appendRaises(appendNumber(dst, e.Ring), e.Raises), e)
	case EntryReopenToken:
		dst = appendNumber(appendNumber(dst, uint64(e.Table)), uint64(e.Token))
	case EntryDatacenter:
		dst = appendDatacenter(appendNumber(dst, e.Ring), e.Datacenter)
	case EntrySecret:
		dst = appendSecret(dst, e.Secret)
	case EntrySetting:
		dst = appendSettingChange(dst, e.Setting)
	}
	return dst
}

// DecodeEntry reads an entry. Errors wrap ErrUnknown (a newer nodedb wrote it) or ErrCorrupt.
func DecodeEntry(b []byte) (*Entry, error) {
	r := newReader(b)
	v := r.byte()
	if v > EntryVersion {
		return nil, fmt.Errorf("%w: entry of version %d, this nodedb knows %d", ErrUnknown, v, EntryVersion)
	}
	e := &Entry{Kind: EntryKind(r.byte()), ID: r.id()}
	switch e.Kind {
	case EntryFound:
		e.Found = &Founding{ClusterID: r.id(), Name: r.text()}
		for n := r.count(); n > 0 && r.Err == nil; n-- {
			e.Found.Nodes = append(e.Found.Nodes, r.node())
		}
		if v >= firstClusterVersion {
			e.Upgrade = v
		}
	case EntryUpgrade:
		e.Upgrade = v
	case EntryAddMember:
		if e.Node = r.node(); v >= 4 {
			e.Host = r.id()
		}
	case EntrySetState:
		e.Node.ID, e.From, e.Node.State = r.id(), r.state(), r.state()
		e.Node.Tokens = r.tokens()
	case EntryRemoveMember:
		e.Host = r.id()
	case EntryVoters:
		e.Host, e.Drop = r.id(), r.bool()
	case EntrySchema:
		e.Change = []byte(r.text())
	case EntryAddress:
		e.Host, e.Node.Address = r.id(), r.text()
	case EntryMove:
		e.Steps = r.steps(v)
		if e.Change = []byte(r.text()); len(e.Change) == 0 {
			e.Change = nil
		}
	case EntrySettle, EntryAbsent, EntryCaughtUp:
		if e.Ring = r.number(1<<64 - 1); feature.Absences.In(v) {
			e.Absences = r.absences()
		}
	case EntryHorizons, EntryRaiseSpans, EntryReopen, EntryReopenToken, EntryConfirm, EntryTurn:
		r.horizonEntry(e)
	case EntryDatacenter:
		e.Ring, e.Datacenter = r.number(1<<64-1), r.datacenter()
	case EntrySecret:
		e.Secret = r.secret()
	case EntrySetting:
		e.Setting = r.settingChange()
	default:
		if r.Err == nil {
			return nil, fmt.Errorf("%w: entry of %s", ErrUnknown, e.Kind)
		}
	}
	if err := r.end("entry"); err != nil {
		return e, err
	}
	if v != e.Version() {
		return nil, fmt.Errorf("%w: %s of version %d, this nodedb knows %d", ErrUnknown, e.Kind, v, e.Version())
	}
	return e, nil
}

func (r *reader) steps(version byte) (steps []Step) {
	for n := r.count(); n > 0 && r.Err == nil; n-- {
		s := Step{Host: r.id(), From: r.state(), To: r.state(), Tokens: r.tokens()}
		if version >= 5 {
			s.Place = r.place()
		}
		steps = append(steps, s)
	}
	return steps
}

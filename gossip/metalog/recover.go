package metalog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ErrQuorate says that there is nothing to recover from.
var ErrQuorate = errors.New("metadata log: a majority of the metadata voters is reachable, so there is nothing to recover: " +
	"remove or replace the lost nodes. If a whole datacenter is lost, run nodedb failover first")

// ErrIncomplete says that a recovery could lose decided entries, and that nobody has accepted that.
var ErrIncomplete = errors.New("metadata log: fewer than half of the metadata voters are reachable, " +
	"so the others may have decided changes that these nodes don't know")

// recoveredEpochs is by how much a recovery numbers its epoch higher than the newest that a survivor knows: those that are gone may have decided some since, and no number is given twice.
const recoveredEpochs = 1 << 20

// generationBits is the size of the random amount that a recovery adds to the generation (G1).
const generationBits = 40

// intent is what an operator asked of a recovery. The survivors store it, so that any of them can finish the recovery.
type intent struct {
	Survivors []vnodes.HostID // all of them must take part
	Remove    []vnodes.HostID
	Force     bool // go on although the survey is not complete
}

// Recovery is what a recovery would do.
type Recovery struct {
	Survivors, Lost []vnodes.Node // by host id; the lost ones are removed
	Before, Next    *State
	// Abandoned are the datacenters that lose all their members. Keyspaces with replicas elsewhere no longer name them.
	Abandoned []string

	intent intent
}

// PlanRecovery asks all members for what they know, and says what it comes to when those that don't answer are given
// up. If a majority of the voters answers, only unreachable datacenters that are not active are given up; without one,
// the error is ErrQuorate.
func (l *Log) PlanRecovery(ctx context.Context) (*Recovery, error) {
	s, err := l.Survey(ctx)
	if err != nil {
		return nil, err
	}
	in := s.intent(true)
	for i := range s.State.Members {
		m := &s.State.Members[i]
		standby := !s.State.Ring.Awaited(&m.Node) && m.State != vnodes.StateRemoving
		if !s.Answered[m.ID] && (!s.Quorate || standby && !s.Reaches(m.DC)) {
			in.Remove = append(in.Remove, m.ID)
		}
	}
	if s.Quorate && len(in.Remove) == 0 {
		return nil, ErrQuorate
	}
	return s.recovery(in, l.o.NewID())
}

// Recover carries out a plan. Members that are not reached learn of it as soon as they hear of the new generation.
func (l *Log) Recover(ctx context.Context, r *Recovery) error {
	if err := l.agree(ctx, r.Before.Generation, r.intent); err != nil {
		return err
	}
	for _, id := range r.intent.Remove {
		if m, ok := l.state.Load().Member(id); ok && m.State != vnodes.StateRemoving {
			return invalid("another failover or recovery finished first, and kept %s: review the plan again", m.Address)
		}
	}
	return nil
}

// RegainMajority makes the members that answered a survey the voters, and removes nobody. Unless force is set, it
// returns ErrIncomplete rather than risk a decided entry.
func (l *Log) RegainMajority(ctx context.Context, s *MemberSurvey, force bool) error {
	in := s.intent(force)
	if _, err := s.recovery(in, [16]byte{}); err != nil { // before anybody is fenced
		return err
	}
	return l.agree(ctx, s.State.Generation, in)
}

func (s *MemberSurvey) intent(force bool) intent {
	in := intent{Force: force}
	for i := range s.State.Members {
		if m := &s.State.Members[i]; s.Answered[m.ID] && m.State != vnodes.StateRemoving {
			in.Survivors = append(in.Survivors, m.ID)
		}
	}
	return in
}

// recovery makes the state after a recovery: the survivors vote, and the ranges of the removed members move.
func (s *MemberSurvey) recovery(in intent, random [16]byte) (*Recovery, error) {
	if !s.Complete && !in.Force {
		return nil, ErrIncomplete
	}
	r := &Recovery{Before: s.State, intent: in}
	next := s.State.topology()
	next.Generation += 1 + binary.BigEndian.Uint64(random[:])>>(64-generationBits)
	next.Lineage = append(slices.Clip(next.Lineage), s.fork)
	next.Epoch += recoveredEpochs - 1 // what follows acts as one entry
	r.remove(next)
	next.updateAbsences(nil)
	next = r.dropAbandoned(next)
	next.followOwners()
	next.Epoch++
	next.Ring, next.RingEpoch = nil, next.Epoch
	next.Clearances, next.Turns = nil, nil // lost entries may have moved ranges
	if next.elect(s.Health); len(next.Voters) == 0 {
		return nil, fmt.Errorf("%w: none of the reachable nodes has finished joining", ErrInvalid)
	}
	r.Next = next.withRing()
	return r, nil
}

// remove begins the removal of the lost members, and notes the datacenters that are left without any.
func (r *Recovery) remove(next *State) {
	abandoned := map[string]bool{}
	next.Removed = slices.Clip(next.Removed)
	members := next.Members
	next.Members = nil
	for _, m := range members {
		if slices.Contains(r.intent.Survivors, m.ID) {
			r.Survivors = append(r.Survivors, m.Node)
		}
		if slices.Contains(r.intent.Remove, m.ID) {
			r.Lost, abandoned[m.DC] = append(r.Lost, m.Node), true
			if m.State == vnodes.StateWaiting || m.State == vnodes.StateJoining || m.State == vnodes.StateJoiningRead {
				next.Removed = append(next.Removed, m.ID) // it never owned anything
				continue
			}
			m.State, m.Next = vnodes.StateRemoving, nil
		}
		next.Members = append(next.Members, m)
	}
	for _, n := range next.others() {
		delete(abandoned, n.DC)
	}
	r.Abandoned = slices.Sorted(maps.Keys(abandoned))
}

// dropAbandoned takes the abandoned datacenters out of the replication of keyspaces, whose quorums would count them
// forever. A keyspace without a replica elsewhere stays as it is, so that it fails instead of appearing empty.
func (r *Recovery) dropAbandoned(s *State) *State {
	for _, name := range slices.Sorted(maps.Keys(s.Catalog.Keyspaces)) {
		factors := s.Catalog.Keyspaces[name].Replication.Datacenters
		kept, replicas := map[string]string{}, 0
		for dc, factor := range factors {
			if !slices.Contains(r.Abandoned, dc) {
				kept[dc] = strconv.Itoa(factor)
				replicas += factor
			}
		}
		if len(kept) == len(factors) || replicas == 0 || s.Catalog.Keyspaces[name].Automatic() {
			continue
		}
		alter := schema.Change{Op: schema.AlterKeyspace, Keyspace: name, Class: "NetworkTopologyStrategy", Replication: kept}
		if next, _, err := move(s, &Entry{Change: alter.Append(nil)}); err == nil { // else the plan shows that it stays
			s = next
		}
	}
	return s
}

// proclaim installs a recovered state here and on the survivors.
func (l *Log) proclaim(ctx context.Context, raw []byte, survivors []vnodes.HostID) error {
	if err := l.own(func() error { return l.install(raw) }); err != nil {
		return err
	}
	st := l.state.Load()
	body := encode(&learn{Generation: st.Generation, Epoch: st.Epoch, Recovered: raw})
	var all sync.WaitGroup
	for _, n := range st.others(l.o.Self) {
		if !slices.Contains(survivors, n.ID) {
			continue
		}
		all.Go(func() {
			if err := call(ctx, l.o.Transport, l.peer(n), rpc.VerbMetaLearn, callTimeout, body, nil); err != nil {
				l.logger.Warn("cannot notify a node of the recovery; it will find out on its own", "address", n.Address, "why", err)
			}
		})
	}
	all.Wait()
	return nil
}

package metalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// ErrQuorate says that there is nothing to recover from.
var ErrQuorate = errors.New("metadata log: a majority of the metadata voters is reachable, so there is nothing to recover: " +
	"remove or replace the lost nodes")

// recoveredEpochs is by how much a recovery numbers its epoch higher than the newest that a survivor knows: those that are gone may have decided some since, and no number is given twice.
const recoveredEpochs = 1 << 20

// Recovery is what a recovery would do.
type Recovery struct {
	Survivors, Lost []vnodes.Node // by host id
	Next            *State        // after it
	newest          *State
}

// PlanRecovery asks all members for what they know, and says what it comes to when those that don't answer are given up. ErrQuorate: a majority of the voters answers.
func (l *Log) PlanRecovery(ctx context.Context) (*Recovery, error) {
	st := l.state.Load()
	if st == nil {
		return nil, ErrNoCluster
	}
	type answer struct {
		of  *Member
		raw []byte
	}
	answers := make(chan answer, len(st.Members))
	for i := range st.Members {
		m := &st.Members[i]
		if m.ID == l.o.Self {
			answers <- answer{m, st.Append(nil)}
			continue
		}
		l.o.Transport.Send(&rpc.Call{To: l.peer(&m.Node), Verb: rpc.VerbMetaPull, Body: encode(&pull{Whole: true}), Timeout: callTimeout, Done: func(b []byte, err error) {
			p := &page{}
			if err == nil {
				err = decode(b, p)
			}
			if err != nil {
				p.Snapshot = nil
			}
			answers <- answer{m, p.Snapshot}
		}})
	}
	r, here := &Recovery{newest: st}, map[vnodes.HostID]bool{}
	for range st.Members {
		select {
		case a := <-answers:
			known, err := DecodeState(a.raw)
			if len(a.raw) == 0 || err != nil || known.ClusterID != st.ClusterID {
				continue
			}
			here[a.of.ID] = true
			if known.Generation > r.newest.Generation || known.Generation == r.newest.Generation && known.Epoch > r.newest.Epoch {
				r.newest = known
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	voters := 0
	for _, id := range r.newest.Voters {
		if here[id] {
			voters++
		}
	}
	if voters > len(r.newest.Voters)/2 {
		return nil, ErrQuorate
	}
	return r, r.plan(here)
}

// plan makes the state after the recovery: of those who answer the normal members vote, and the ranges of the others move.
func (r *Recovery) plan(here map[vnodes.HostID]bool) error {
	next := r.newest.topology()
	next.Generation++
	next.Epoch += recoveredEpochs
	next.RingEpoch, next.Voters = next.Epoch, nil
	for i := range next.Members {
		m := &next.Members[i]
		if here[m.ID] {
			r.Survivors = append(r.Survivors, m.Node)
			continue
		}
		r.Lost = append(r.Lost, m.Node)
		m.Next = nil
		switch m.State {
		case vnodes.StateNormal, vnodes.StateLeaving, vnodes.StateLeavingRead:
			m.State = vnodes.StateRemoving
		}
	}
	next.Removed = slices.Clip(next.Removed)
	next.Members = slices.DeleteFunc(next.Members, func(m Member) bool { // who had not joined yet never owned anything
		gone := !here[m.ID] && m.State != vnodes.StateRemoving
		if gone {
			next.Removed = append(next.Removed, m.ID)
		}
		return gone
	})
	for len(next.Voters) < MaxVoters {
		e, more := NextVoter(next, nil)
		if !more || e.Drop {
			break
		}
		next.Voters = append(next.Voters, e.Host)
	}
	if len(next.Voters) == 0 {
		return fmt.Errorf("%w: none of the reachable nodes has finished joining", ErrInvalid)
	}
	r.Next = next.withRing()
	return nil
}

// Recover gives up the nodes that a plan names and goes on with the others. They are told one after the other; who is not reached learns it as soon as it hears of the new epoch. Where two
// groups of survivors that can't see each other both recover there are two clusters.
func (l *Log) Recover(ctx context.Context, r *Recovery) error {
	raw := r.Next.Append(nil)
	if err := l.own(func() error { return l.install(raw) }); err != nil {
		return err
	}
	body := encode(&learn{Generation: r.Next.Generation, Epoch: r.Next.Epoch, Recovered: raw})
	for i := range r.Survivors {
		if n := &r.Survivors[i]; n.ID != l.o.Self {
			answered := make(chan error, 1)
			l.o.Transport.Send(&rpc.Call{To: l.peer(n), Verb: rpc.VerbMetaLearn, Body: body, Timeout: callTimeout, Done: func(_ []byte, err error) { answered <- err }})
			select {
			case err := <-answered:
				if err != nil {
					l.logger.Warn("cannot notify a node of the recovery; "+
						"it will find out on its own", "address", n.Address, "why", err)
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

package metalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// MemberSurvey is what the members that answer know together. It requires no majority.
type MemberSurvey struct {
	// State is the newest state that one of them has applied, followed by the entries that they have only accepted.
	State *State
	// Answered has the members that answered, and share this node's history.
	Answered map[vnodes.HostID]bool
	// Quorate says that entries can be decided: a majority of the voters answered, and no recovery is unfinished.
	Quorate bool
	// Complete says that State has every entry that was decided: at least half of the voters answered, so every
	// majority includes one of them.
	Complete bool

	fork Fork
}

// Survey asks all members for their states and votes.
func (l *Log) Survey(ctx context.Context) (*MemberSurvey, error) { return l.SurveyWithout(ctx, nil) }

// SurveyWithout is Survey as if some datacenters were unreachable.
func (l *Log) SurveyWithout(ctx context.Context, datacenters []string) (*MemberSurvey, error) {
	for caughtUp := false; ; caughtUp = true {
		st := l.state.Load()
		if st == nil {
			return nil, ErrNoCluster
		}
		pages := make([]page, len(st.Members))
		var all sync.WaitGroup
		for i := range st.Members {
			if !slices.Contains(datacenters, st.Members[i].DC) {
				all.Go(func() { pages[i] = l.askWhole(ctx, &st.Members[i].Node) })
			}
		}
		all.Wait()
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		reports := map[vnodes.HostID]*report{}
		again := false
		for i := range st.Members {
			r, err := readReport(&pages[i])
			switch m := &st.Members[i].Node; {
			case err != nil || r.state.ClusterID != st.ClusterID:
			case r.state.Generation == st.Generation && r.state.RingEpoch > st.Epoch && !caughtUp: // there may be new members
				again = l.own(func() error { return l.take(&pages[i]) }) == nil || again
				reports[m.ID] = r
			case r.state.Generation == st.Generation:
				reports[m.ID] = r
			case !caughtUp: // one of the two has missed a recovery, unless they have diverged
				again = l.compare(ctx, l.peer(m)) == nil || again
			}
		}
		if !again {
			return combine(st, reports)
		}
	}
}

// askWhole returns a member's state and votes, or an empty page.
func (l *Log) askWhole(ctx context.Context, n *vnodes.Node) page {
	p := &page{}
	var err error
	if n.ID == l.o.Self {
		err = l.own(func() (err error) {
			p, err = l.whole()
			return err
		})
	} else {
		err = call(ctx, l.o.Transport, l.peer(n), rpc.VerbMetaPull, callTimeout, encode(&pull{Whole: true}), p)
	}
	if err != nil {
		return page{}
	}
	return *p
}

// whole returns the state, and the values that this node has accepted for later epochs. Run by the log's goroutine.
func (l *Log) whole() (*page, error) {
	st := l.state.Load()
	p := &page{Newest: st.Epoch, Snapshot: st.Append(nil), Fenced: l.fenced()}
	var bad error
	err := l.o.Store.ScanSystem(prefixAcceptor, func(key string, value []byte) bool {
		var epoch uint64
		var a *paxos.Acceptor
		if epoch, bad = strconv.ParseUint(strings.TrimPrefix(key, prefixAcceptor), 16, 64); bad == nil {
			a, bad = paxos.DecodeAcceptor(value)
		}
		if bad == nil && a.Accepted != nil && epoch > st.Epoch {
			p.Undecided = append(p.Undecided, undecided{epoch, *toWire(a.Accepted)})
		}
		return bad == nil
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return nil, fmt.Errorf("metadata log: read the votes: %w", err)
	}
	return p, nil
}

// report is one member's answer to a survey.
type report struct {
	state     *State
	undecided []undecided
	fenced    bool
}

func readReport(p *page) (*report, error) {
	st, err := DecodeState(p.Snapshot)
	return &report{st, p.Undecided, p.Fenced}, err
}

// combine takes over what the members have accepted, as a Paxos proposer does: for each epoch the value with the
// highest ballot. If that epoch was decided and half of its voters have reported, the value is the decided one.
func combine(newest *State, reports map[vnodes.HostID]*report) (*MemberSurvey, error) {
	s := &MemberSurvey{Answered: map[vnodes.HostID]bool{}, Complete: true}
	fenced := false
	for id, r := range reports {
		s.Answered[id], fenced = true, fenced || r.fenced
		if r.state.Generation > newest.Generation || r.state.Generation == newest.Generation && r.state.Epoch > newest.Epoch {
			newest = r.state
		}
	}
	s.State, s.fork = newest, Fork{Generation: newest.Generation, Decided: newest.Epoch}
	s.Quorate = 2*s.VotersAnswered() > len(newest.Voters) && !fenced
	for {
		s.Complete = s.Complete && 2*s.VotersAnswered() >= len(s.State.Voters)
		value := highestAccepted(reports, s.State.Epoch+1)
		if value == nil {
			return s, nil
		}
		e, err := DecodeEntry(value)
		if err != nil {
			return nil, err
		}
		next, _, err := Apply(s.State, e)
		if next == nil {
			return nil, err
		}
		s.State, s.fork.TakenOver = next.withRing(), append(s.fork.TakenOver, e.ID)
	}
}

// VotersAnswered returns how many of State's voters answered.
func (s *MemberSurvey) VotersAnswered() int {
	return len(slices.DeleteFunc(slices.Clone(s.State.Voters), func(id vnodes.HostID) bool { return !s.Answered[id] }))
}

// Health is for NextVoter: the members that answered are up.
func (s *MemberSurvey) Health(id vnodes.HostID) Health {
	if s.Answered[id] {
		return Up
	}
	return Down
}

// Reaches reports whether any member of a datacenter answered.
func (s *MemberSurvey) Reaches(datacenter string) bool {
	return slices.ContainsFunc(s.State.Members, func(m Member) bool { return m.DC == datacenter && s.Answered[m.ID] })
}

func highestAccepted(reports map[vnodes.HostID]*report, epoch uint64) (value []byte) {
	var highest paxos.Ballot
	for _, r := range reports {
		for _, u := range r.undecided {
			if b := u.Accepted.Ballot.ballot(); u.Epoch == epoch && highest.Less(b) {
				highest, value = b, u.Accepted.Value
			}
		}
	}
	return value
}

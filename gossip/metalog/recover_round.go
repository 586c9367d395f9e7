package metalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// The survivors decide the state after a recovery by one Paxos instance, whose quorum is all of them. So two recoveries
// that have a survivor in common decide the same state.
//
//	R1  A promise in this instance fences a node: it casts no further vote in its generation, also after a restart. With
//	    the promise, it reports all that it has accepted.
//	R2  A fenced node plays rounds with the intent that fenced it, until its generation has ended.

var (
	errFenced = errors.New("metadata log: a failover or recovery has begun on this node; " +
		"it ends when the nodes that began it are up, or when the command is run again")
	errOutbid = errors.New("metadata log: another node is running a recovery")
)

// storedRecovery is the value of keyRecovery, a msgpack map. It is void at another generation.
type storedRecovery struct {
	Version    byte // 1
	Generation uint64
	Intent     intent
	Promised   ballot
	Accepted   *accept
}

func (l *Log) loadRecovery() error {
	raw, err := l.o.Store.GetSystem(keyRecovery)
	if err == nil && raw != nil {
		l.core.recovery = &storedRecovery{}
		if err = decode(raw, l.core.recovery); err == nil && l.core.recovery.Version != 1 {
			err = fmt.Errorf("%w: version %d", ErrUnknown, l.core.recovery.Version)
		}
	}
	if err != nil {
		return fmt.Errorf("metadata log: read the unfinished recovery: %w", err)
	}
	return nil
}

// fenced is R1. Run by the log's goroutine.
func (l *Log) fenced() bool {
	return l.core.recovery != nil && l.core.recovery.Generation == l.state.Load().Generation
}

// voteOnRecovery is the acceptor's side. A request without a value is a prepare. Run by the log's goroutine.
func (l *Log) voteOnRecovery(m *ask) (*vote, error) {
	a := &paxos.Acceptor{}
	if l.fenced() {
		a.Promised, a.Accepted = l.core.recovery.Promised.ballot(), l.core.recovery.Accepted.accepted()
	}
	v, changed := &vote{}, false
	if len(m.Value) > 0 {
		v.OK, _, changed = a.Accept(m.Ballot.ballot(), m.Value)
	} else {
		_, changed = a.Prepare(m.Ballot.ballot())
		v.OK, v.Accepted = a.Promised == m.Ballot.ballot(), toWire(a.Accepted)
	}
	if v.Promised = toBallot(a.Promised); changed {
		next := &storedRecovery{1, m.Generation, *m.Recovery, v.Promised, toWire(a.Accepted)}
		if err := l.o.Store.PutSystemMeta(map[string][]byte{keyRecovery: encode(next)}); err != nil {
			return nil, fmt.Errorf("metadata log: store vote for a recovery: %w", err)
		}
		l.core.recovery = next
		l.wakeFinisher()
	}
	var err error
	if v.OK && len(m.Value) == 0 {
		v.Known, err = l.whole()
	}
	return v, err
}

// agree plays rounds until a generation has ended on this node.
func (l *Log) agree(ctx context.Context, generation uint64, in intent) error {
	r := &recoveryRound{log: l, generation: generation, intent: in}
	pauses := &proposer{log: l}
	for began := time.Now(); ; {
		err := r.play(ctx)
		switch {
		case err == nil || l.state.Load().Generation != generation:
			return nil
		case errors.Is(err, ErrIncomplete), errors.Is(err, ErrInvalid), errors.Is(err, ErrClosed):
			return err
		case !errors.Is(err, errOutbid) && time.Since(began) > quorumPatience, !l.sleep(ctx, pauses.backoff()):
			return fmt.Errorf("the recovery of the metadata is not finished; run the command again: %w", err)
		}
	}
}

// finishRecovery is R2. It returns when this node is not fenced.
func (l *Log) finishRecovery() {
	r := &recoveryRound{log: l}
	for pause := 2 * minFinishPause; ; pause = maxFinishPause {
		before := l.unfinishedRecovery()
		if before == nil || !l.sleep(l.ctx, pause/2+time.Duration(l.o.Jitter(int64(pause/2)))) {
			return
		}
		if l.unfinishedRecovery() != before {
			continue // it has ended, or another node is at work on it
		}
		r.generation, r.intent = before.Generation, before.Intent
		r.highest = maxBallot(r.highest, before.Promised.ballot())
		if err := r.play(l.ctx); err != nil {
			l.logger.Warn("a failover or recovery was interrupted, and can't be finished yet", "why", err)
		}
	}
}

func (l *Log) unfinishedRecovery() (r *storedRecovery) {
	_ = l.own(func() error { // it fails only if the log has stopped, and then nothing is to be finished
		if l.fenced() {
			r = l.core.recovery
		}
		return nil
	})
	return r
}

// recoveryRound is the proposer's side.
type recoveryRound struct {
	log        *Log
	generation uint64
	intent     intent
	highest    paxos.Ballot
}

func (r *recoveryRound) play(ctx context.Context) error {
	st := r.log.state.Load()
	if st.Generation != r.generation {
		return nil
	}
	r.highest = r.log.ballotAbove(r.highest)
	m := &ask{Generation: r.generation, Ballot: toBallot(r.highest), Recovery: &r.intent}
	promises, err := r.askAll(ctx, st, rpc.VerbMetaPrepare, m)
	if err != nil {
		return err
	}
	if m.Value, err = r.choose(st, promises); err != nil {
		return err
	}
	if _, err := r.askAll(ctx, st, rpc.VerbMetaAccept, m); err != nil {
		return err
	}
	return r.log.proclaim(ctx, m.Value, r.intent.Survivors)
}

// choose returns the state that an earlier round may have decided, or else makes one from the survivors' reports.
func (r *recoveryRound) choose(st *State, promises map[vnodes.HostID]*vote) ([]byte, error) {
	var earlier *accept
	reports := map[vnodes.HostID]*report{}
	for id, v := range promises {
		if v.Accepted != nil && (earlier == nil || earlier.Ballot.ballot().Less(v.Accepted.Ballot.ballot())) {
			earlier = v.Accepted
		}
		if v.Known == nil {
			return nil, fmt.Errorf("%w: a promise without a state", ErrCorrupt)
		}
		var err error
		if reports[id], err = readReport(v.Known); err != nil {
			return nil, err
		}
	}
	if earlier != nil {
		return earlier.Value, nil
	}
	s, err := combine(st, reports)
	if err != nil {
		return nil, err
	}
	plan, err := s.recovery(r.intent, r.log.o.NewID())
	if err != nil {
		return nil, err
	}
	return plan.Next.Append(nil), nil
}

// askAll returns the votes of the survivors, if all of them agree. It leaves out those that are no members any more.
func (r *recoveryRound) askAll(ctx context.Context, st *State, verb rpc.Verb, m *ask) (map[vnodes.HostID]*vote, error) {
	nodes := slices.DeleteFunc(st.others(), func(n *vnodes.Node) bool { return !slices.Contains(r.intent.Survivors, n.ID) })
	votes, failures := make([]*vote, len(nodes)), make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { votes[i], failures[i] = r.ask(ctx, n, verb, m) })
	}
	all.Wait()
	byHost := map[vnodes.HostID]*vote{}
	for i, n := range nodes {
		switch {
		case failures[i] != nil:
			failures[i] = fmt.Errorf("%s: %w", n.Address, failures[i])
		case !votes[i].OK:
			r.highest, failures[i] = maxBallot(r.highest, votes[i].Promised.ballot()), errOutbid
		}
		byHost[n.ID] = votes[i]
	}
	return byHost, errors.Join(failures...)
}

func (r *recoveryRound) ask(ctx context.Context, n *vnodes.Node, verb rpc.Verb, m *ask) (v *vote, err error) {
	l := r.log
	if n.ID == l.o.Self {
		err = l.own(func() (err error) {
			if err = l.sameGeneration(m.Generation); err == nil {
				v, err = l.voteOnRecovery(m)
			}
			return err
		})
		return v, err
	}
	v = &vote{}
	err = call(ctx, l.o.Transport, l.peer(n), verb, callTimeout, encode(m), v)
	if _, refused := errors.AsType[*rpc.RemoteError](err); refused { // its generation may have ended already
		err = errors.Join(err, l.compare(ctx, l.peer(n)))
	}
	return v, err
}

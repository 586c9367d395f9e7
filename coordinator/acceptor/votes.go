package acceptor

import (
	"context"
	"maps"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/coordinator/latency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// A replica recovers a vote that has been open for VoteAge, plus up to voteSpread so that not all do it at once.
	VoteAge    = time.Second
	voteSpread = 400 * time.Millisecond
	// voteTrips adds so many round trips, for the vote's commit or its coordinator's recovery. A round trip is that to the
	// farthest datacenter, or the vote's pace if that is longer.
	voteTrips = 6
	// votePoll is how often it looks at its open votes, while there are any.
	votePoll = 50 * time.Millisecond
	// maxRecoveries bounds those that one replica runs at a time.
	maxRecoveries = 64
	// ClosedFor is how long a replica refuses new transactions on a table that is about to be dropped or truncated.
	ClosedFor = 5 * time.Second
)

// openVotes are the votes that this replica has accepted and not seen committed or replaced. A write to one partition
// of a transactional table counts as a vote too (message.Vote.Lone).
type openVotes struct {
	self    vnodes.HostID
	cluster view.Cluster
	network latency.Network // nil until Register

	count atomic.Int64  // of byName, which lightweight transactions check without the lock
	wake  chan struct{} // count is no longer 0

	mu         sync.Mutex
	byName     map[string]openVote // by partition
	openings   uint64              // how often a partition has entered byName
	deciding   map[*decision]struct{}
	recovering map[paxos.Ballot]bool
	closed     map[row.StorageID]time.Time // until when
}

type openVote struct {
	vote   *message.Vote
	weight int
	due    time.Time
	pace   time.Duration // of its round: the time from this replica's promise to its accept, or 0 if that is unknown
	stamp  int64         // the proposal's
	doomed bool          // one of its tables is about to be dropped or truncated
	taken  bool          // the recovery under way includes this partition

	opening uint64 // openings when the partition entered byName; a vote that replaces another keeps it
}

// lateAt returns when the replica stops waiting for the vote's coordinator.
func (v openVote) lateAt(distance time.Duration) time.Time {
	return v.due.Add(voteTrips * max(distance, v.pace))
}

func (o *openVotes) init(self vnodes.HostID, cluster view.Cluster) {
	o.self, o.cluster = self, cluster
	o.wake, o.deciding = make(chan struct{}, 1), map[*decision]struct{}{}
	o.byName, o.recovering, o.closed = map[string]openVote{}, map[paxos.Ballot]bool{}, map[row.StorageID]time.Time{}
}

// OpenVotes is the number of partitions at which this replica waits for a transaction to end.
func (a *Acceptor) OpenVotes() int64 { return a.open.count.Load() }

func (o *openVotes) deadline(id paxos.Ballot, weight int) time.Time {
	age := VoteAge + time.Duration(weight)*message.GracePerWeight
	return time.Now().Add(age + time.Duration(xxhash.Sum64(id.Append(append(make([]byte, 0, 40), o.self[:]...)))%uint64(voteSpread)))
}

// watch starts watching the vote in a proposal of some size. It refuses a first proposal that names a closed table.
func (o *openVotes) watch(name string, v *message.Vote, stamp int64, size int, pace time.Duration, first bool) bool {
	if !v.Lone {
		v, _ = message.DecodeVote(v.Append(make([]byte, 0, v.Size()))) // a copy that doesn't keep the mutation in memory
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if first && len(o.closed) > 0 {
		now := time.Now()
		maps.DeleteFunc(o.closed, func(_ row.StorageID, until time.Time) bool { return now.After(until) })
		if slices.ContainsFunc(v.Participants, func(p message.Participant) bool { return !o.closed[p.Storage].IsZero() }) {
			return false
		}
	}
	weight, opening := v.Weight(size), o.byName[name].opening
	if opening == 0 {
		o.openings++
		opening = o.openings
	}
	o.byName[name] = openVote{vote: v, weight: weight, due: o.deadline(v.ID, weight), pace: pace, stamp: stamp,
		opening: opening}
	if o.count.Swap(int64(len(o.byName))) == 0 {
		background.Signal(o.wake)
	}
	return true
}

// forget stops watching a partition.
func (o *openVotes) forget(name string) {
	if o.count.Load() == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.byName, name)
	o.count.Store(int64(len(o.byName)))
}

// watchIfVote watches a partition whose state came from the disk or from another node. REQUIRES: its turn.
func (o *openVotes) watchIfVote(name string, s *round) {
	if s.open() {
		switch p, m, err := message.DecodeProposal(s.acceptor.Accepted.Value); {
		case err != nil:
		case p.Vote != nil:
			o.watch(name, p.Vote, p.Stamp, len(s.acceptor.Accepted.Value), 0, false)
			return
		default:
			o.watchIfLone(o.cluster.View(), name, m.Storage, s, 0)
			return
		}
	}
	o.forget(name)
}

// RecoversWrites reports whether replicas finish a table's open writes by themselves. After a timeout or a failover,
// such a write would otherwise stay invisible until the partition's next round, and take effect then.
func RecoversWrites(t *schema.Table) bool { return t.Transactional() || t.Has(schema.TraitBucket) }

// watchIfLone watches a proposal without a vote, if RecoversWrites is true of its table. REQUIRES: its turn.
func (o *openVotes) watchIfLone(view *view.View, name string, id row.StorageID, s *round, pace time.Duration) {
	if t, ok := view.Catalog.TableByStorage(id); ok && s.open() && RecoversWrites(t) {
		value := s.acceptor.Accepted.Value
		if p, m, err := message.DecodeProposal(value); err == nil && message.WritesSomething(&m) {
			at := message.Participant{Storage: id, Token: m.Token, Key: slices.Clone(m.Key)}
			v := &message.Vote{ID: p.Origin, Epoch: view.Epoch, Participants: []message.Participant{at}, Lone: true}
			o.watch(name, v, p.Stamp, len(value), pace, false)
			return
		}
	}
	o.forget(name)
}

// OpenVotesOf returns the ids of the open votes on the partitions of some tables.
func (a *Acceptor) OpenVotesOf(tables []row.StorageID) (open []paxos.Ballot) {
	o := &a.open
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range tables {
		prefix := storeapi.TableEntry(id, "")
		for name, v := range o.byName {
			if strings.HasPrefix(name, prefix) {
				open = append(open, v.vote.ID)
			}
		}
		for d := range o.deciding {
			if slices.Contains(d.tables, id) {
				open = append(open, d.id)
			}
		}
	}
	sort.Slice(open, func(i, j int) bool { return open[i].Less(open[j]) })
	return slices.Compact(open)
}

func (a *Acceptor) handleOpenWrites(in *rpc.Inbound) {
	tables, err := message.DecodeTables(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	var reply []byte
	for _, id := range a.OpenVotesOf(tables) {
		reply = id.Append(reply)
	}
	in.Reply(reply, nil)
}

// FindVotes watches the open votes that a table had on disk when the node started.
func (a *Acceptor) FindVotes(ctx context.Context, id row.StorageID) error {
	var names []string
	var promised string
	var committed paxos.Ballot
	err := a.Store.ScanSystemFrom(storeapi.TableEntry(id, ""), "", func(name string, value []byte) bool {
		partition := name[:len(name)-1]
		if strings.HasSuffix(name, promisedEntry) {
			if s, err := decodeRound(value, nil); err == nil {
				promised, committed = partition, s.committed
			}
		} else if strings.HasSuffix(name, acceptedEntry) {
			if accepted, _, err := roundBallot(value); err == nil && (promised != partition || committed.Less(accepted)) {
				names = append(names, partition)
			}
		}
		return ctx.Err() == nil
	})
	for _, name := range names {
		if err != nil {
			break
		}
		loaded := make(chan error, 1)
		a.turns.take(name, turn{refuse: func(err error) { loaded <- err }, run: func() {
			s, err := a.states.load(name)
			if err == nil {
				a.open.watchIfVote(name, &s)
			}
			a.turns.end(name)
			loaded <- err
		}})
		err = <-loaded
	}
	return err
}

// WatchVotes calls finish for each transaction whose vote stays open here, until ctx ends. It tries again after errors.
func (a *Acceptor) WatchVotes(ctx context.Context, finish func(_ context.Context, _ *message.Vote, weight int) error) {
	polling, asleep := false, false
	step := func(ctx context.Context, run *background.Run) error {
		run.Skip() // each recovery is a run
		if polling {
			for _, v := range a.open.due() {
				run.Go(func() (err error) {
					defer func() { a.recovered(v.vote, err) }()
					defer budget.Recover(&err, "recovering a transaction")
					return finish(ctx, v.vote, v.weight)
				})
			}
		}
		if asleep = !asleep && a.open.count.Load() == 0; asleep { // a poll follows every wake, so short votes wake it seldom
			run.Drained()
			run.WakeOn(a.open.wake)
		} else {
			run.After(votePoll)
		}
		polling = !asleep
		return nil
	}
	background.Loop(ctx, background.Job{Name: "transaction_recovery", Control: true, AtStart: true, Step: step})
}

// due returns the transactions to recover now, oldest first, and notes that their recovery runs. A transaction is left
// alone until all its votes are late, because the votes of a large one arrive over a long time.
func (o *openVotes) due() (list []openVote) {
	now, distance := time.Now(), o.distance()
	isLate := func(v openVote) bool { return !v.lateAt(distance).After(now) }
	o.mu.Lock()
	defer o.mu.Unlock()
	var late []openVote
	for _, v := range o.byName {
		if isLate(v) {
			late = append(late, v)
		}
	}
	if late == nil {
		return nil
	}
	active := map[paxos.Ballot]bool{}
	for _, v := range o.byName {
		active[v.vote.ID] = active[v.vote.ID] || !isLate(v)
	}
	late = slices.DeleteFunc(late, func(v openVote) bool { return active[v.vote.ID] && !v.doomed })
	slices.SortFunc(late, func(a, b openVote) int { return a.due.Compare(b.due) })
	for _, v := range late {
		if !o.recovering[v.vote.ID] && len(o.recovering) < maxRecoveries {
			o.recovering[v.vote.ID] = true
			v.vote = o.take(v.vote)
			list = append(list, v)
		}
	}
	return list
}

// take returns the vote by which a transaction is recovered. If its votes name only their own partition and the primary,
// that is one vote for all that are open here. REQUIRES: mu is held.
func (o *openVotes) take(due *message.Vote) *message.Vote {
	var names []string
	for name, v := range o.byName {
		if v.vote.SameRound(due) {
			v.taken = true
			o.byName[name], names = v, append(names, name)
		}
	}
	if due.Of == 0 {
		return due
	}
	slices.Sort(names)
	all := &message.Vote{ID: due.ID, Epoch: due.Epoch, Of: due.Of}
	for _, name := range names {
		v := o.byName[name].vote
		if len(v.Participants) == v.Of {
			return v
		}
		all.Participants = append(all.Participants, v.Participants[0])
	}
	all.Participants = append(all.Participants, due.Primary())
	return all
}

// stamps returns the lowest and the highest stamp of the open votes on some tables. Without any, they are math.MaxInt64 and 0.
func (o *openVotes) stamps(of func(row.StorageID) bool) (lowest, highest int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	lowest = math.MaxInt64
	for name, v := range o.byName {
		if id, _, _ := partitionOf(name); of(id) {
			lowest, highest = min(lowest, v.stamp), max(highest, v.stamp)
		}
	}
	for d := range o.deciding {
		if slices.ContainsFunc(d.tables, of) {
			lowest, highest = min(lowest, d.stamp), max(highest, d.stamp)
		}
	}
	return lowest, highest
}

// distance returns the round-trip time to the farthest datacenter.
func (o *openVotes) distance() time.Duration {
	if o.network == nil {
		return 0
	}
	ring := o.cluster.View().Ring
	self, ok := ring.Node(o.self)
	if !ok {
		return 0
	}
	return (&latency.Links{Self: o.self, DC: self.DC, Network: o.network}).Farthest(ring, ring.Nodes())
}

func (a *Acceptor) recovered(vote *message.Vote, err error) {
	o := &a.open
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.recovering, vote.ID)
	for name, v := range o.byName {
		if !v.vote.SameRound(vote) {
			continue
		}
		if err == nil && (v.taken || v.vote.Of == 0) {
			delete(o.byName, name)
		} else {
			v.due, v.taken = a.open.deadline(vote.ID, v.weight), false
			o.byName[name] = v
		}
	}
	o.count.Store(int64(len(o.byName)))
}

// FinishVotes refuses new transactions on some tables for a while, and has those with open votes recovered now. It
// reports whether there are any.
func (a *Acceptor) FinishVotes(tables []row.StorageID) (open bool) {
	o, now := &a.open, time.Now()
	due := now.Add(-voteTrips * o.distance())
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, id := range tables {
		o.closed[id] = now.Add(ClosedFor)
	}
	doomed := func(p message.Participant) bool { return slices.Contains(tables, p.Storage) }
	for name, v := range o.byName {
		if !v.vote.Lone && slices.ContainsFunc(v.vote.Participants, doomed) {
			v.due, v.pace, v.doomed = due, 0, true
			o.byName[name], open = v, true
		}
	}
	return open
}

func (a *Acceptor) handleFinishVotes(in *rpc.Inbound) {
	tables, err := message.DecodeTables(in.Body)
	switch {
	case err != nil:
		in.Reply(nil, message.Malformed(err))
	case a.FinishVotes(tables):
		in.Reply([]byte{1}, nil)
	default:
		in.Reply(nil, nil)
	}
}

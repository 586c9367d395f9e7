package acceptor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// batch is one step of a round on some partitions, with one write to the store. It takes the partitions' turns in the
// order of their names, so two batches never wait for each other.
//
// One goroutine at a time owns a batch. end returns it to the pool, so nothing may use a batch after calling end, or
// after passing on one of its callbacks.
type batch struct {
	a     *Acceptor
	body  func(*batch) // runs once the batch has all turns, and sees to it that end is called
	steps []step       // by name
	done  func(error)

	ctx   context.Context    // of its reads; nil until it is on a goroutine that may run body
	reads *storeapi.ReadSpec // the read by which a reader reserves memory; nil if all rows are small
	held  int                // turns

	view     *view.View // nil until body runs
	admitted view.Admitted

	// What it writes.
	rows   []row.Mutation
	pairs  []storeapi.Pair
	values []byte // the memory of the pairs' values

	on batchCallbacks
}

// batchCallbacks are a batch's methods as functions, which are allocated once.
type batchCallbacks struct {
	turn                  func()
	end, saved, committed func(error)
}

// step is a batch's part on one partition.
type step struct {
	*message.Step
	name, promisedKey string

	// Of an accept or a commit.
	proposal message.Proposal
	mutation row.Mutation

	state   round
	changed bool // state is among the batch's pairs
	owed    bool // see owesCommit
}

// A batch with more room than this is not kept for reuse.
const (
	maxPooledSteps = 16
	maxPooledBytes = 64 << 10
)

var batches sync.Pool

func newBatch() *batch {
	b, ok := batches.Get().(*batch)
	if !ok {
		b = &batch{values: make([]byte, 0, 4<<10)}
		b.on = batchCallbacks{turn: b.gotTurn, end: b.end, saved: b.saved, committed: b.committed}
	}
	return b
}

// Run runs a prepare, an accept or a commit on distinct partitions, and fills in the answers. One error stands for all.
// The messages must stay as they are until done, which must not block.
//
// With a nil context, Run doesn't block. Otherwise it may read and write on the caller's goroutine, but it waits for
// neither a turn nor the sync of its write.
func (a *Acceptor) Run(here context.Context, verb rpc.Verb, steps []message.Step, done func(error)) {
	switch verb {
	case rpc.VerbPaxosPrepare:
		a.start(here, (*batch).prepare, steps, done)
	case rpc.VerbPaxosAccept:
		a.start(here, (*batch).accept, steps, done)
	default:
		if origin, _, _ := paxos.DecodeBallot(steps[0].Propose.Value); origin == (paxos.Ballot{}) && len(steps) == 1 {
			done(a.noteEnded(steps[0].Propose))
			return
		}
		a.start(here, (*batch).commit, steps, done)
	}
}

// start is Run for any body.
func (a *Acceptor) start(here context.Context, body func(*batch), steps []message.Step, done func(error)) {
	b := newBatch()
	b.a, b.body, b.done = a, body, done
	if err := b.add(steps); err != nil {
		b.end(message.Malformed(err))
		return
	}
	if here != nil && b.reads == nil {
		b.ctx = here
		a.Served()
	}
	b.takeTurns()
}

func (b *batch) add(steps []message.Step) (err error) {
	b.steps = slices.Grow(b.steps, len(steps))[:len(steps)]
	largest := 0
	for i := range steps {
		s := &b.steps[i]
		if s.Step = &steps[i]; s.Propose != nil {
			if s.proposal, s.mutation, err = message.DecodeProposal(s.Propose.Value); err != nil {
				return err
			}
			s.promisedKey = promisedKey(s.mutation.Storage, int64(s.mutation.Token), s.mutation.Key)
		} else {
			spec := &s.Prepare.Read.Spec
			s.promisedKey = promisedKey(spec.Storage, int64(spec.Token), spec.Key)
			if size := b.a.LargestRow(spec); size > largest {
				b.reads, largest = spec, size
			}
		}
		s.name = strings.TrimSuffix(s.promisedKey, promisedEntry)
	}
	slices.SortFunc(b.steps, func(x, y step) int { return strings.Compare(x.name, y.name) })
	for i := 1; i < len(b.steps); i++ {
		if b.steps[i].name == b.steps[i-1].name {
			return errors.New("a bundle names a partition twice")
		}
	}
	return nil
}

// takeTurns takes the remaining turns, and then runs the body. Waiting for a turn moves the batch to a reader.
func (b *batch) takeTurns() {
	for ; b.held < len(b.steps); b.held++ {
		name, needsReader := b.steps[b.held].name, b.ctx == nil && b.held == len(b.steps)-1
		if needsReader || !b.a.turns.takeIfFree(name) {
			b.a.turns.take(name, turn{reads: b.reads, run: b.on.turn, refuse: b.on.end})
			return
		}
	}
	b.view, b.admitted = b.a.Admission.Enter(b.a.Cluster)
	b.body(b)
}

func (b *batch) gotTurn() {
	b.ctx = context.Background()
	b.held++
	b.takeTurns()
}

// put adds an entry to the batch's write. values is b.values with the entry's value appended.
func (b *batch) put(key string, values []byte) {
	b.pairs = append(b.pairs, storeapi.Pair{Key: key, Value: values[len(b.values):]})
	if b.values = values; len(values) > maxPooledBytes { // growing would copy it again and again
		b.values = nil
	}
}

// putPromised adds the entry with a partition's ballots to the batch's write.
func (b *batch) putPromised(s *step) {
	s.changed = true
	b.put(s.promisedKey, s.state.appendPromised(b.values))
}

// save stores the batch's entries, syncs them, and ends the batch.
func (b *batch) save() {
	if len(b.pairs) == 0 {
		b.end(nil)
		return
	}
	b.a.Store.StartPutSystem(b.pairs, b.on.saved)
}

func (b *batch) saved(err error) {
	for i := range b.steps {
		if s := &b.steps[i]; s.changed {
			b.a.states.wrote(s.name, &s.state, err)
		}
	}
	b.end(err)
}

// end gives up the batch's turns, and answers.
func (b *batch) end(err error) {
	if b.view != nil {
		b.admitted.Leave()
	}
	for i := range b.held {
		b.a.turns.end(b.steps[i].name)
	}
	done, err := b.done, errorOfAll(err, len(b.steps))
	if cap(b.steps) <= maxPooledSteps {
		clear(b.steps)
		clear(b.rows)
		clear(b.pairs)
		*b = batch{steps: b.steps[:0], rows: b.rows[:0], pairs: b.pairs[:0], values: buffers.Reuse(b.values), on: b.on}
		batches.Put(b)
	}
	done(err)
}

package transactional

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// barrierStep is what a member is asked to do. Only append to this list: it is on the wire.
type barrierStep uint8

const (
	stepDrain          barrierStep = iota + 1 // end the writes that began under older schemas
	stepRounds                                // and finish the Paxos rounds that they left open
	stepDeliver                               // that, and have no hints or logged batches left
	stepRepair                                // repair the ranges whose first replica the member is
	stepSettle                                // end the writes whose entries of global indexes are not above a floor
	stepSeal                                  // refuse the writes of coordinators that lack the epoch
	stepDeliverAwaited                        // stepDeliver, but for the hints of members that are not awaited
	stepNotePass                              // remember that a pass has ended
	stepVersion                               // report the version of a table
)

// question is the body of VerbBarrier. The answer is empty, or says in words why the step is not done yet.
//
//	| version u8 = 1 | step u8 | metadata epoch u64 | ring epoch u64 | storage id u32 | host ids, 16 each |
//
// Numbers are big-endian. For stepSettle, the floor takes the place of the ring epoch, and for stepNotePass the layout.
// The host ids name the absent members.
type question struct {
	Version uint8
	Step    barrierStep
	Epoch   uint64
	Ring    uint64
	Table   row.StorageID
}

// wantsClock, as the ring epoch of stepRounds, asks for this answer instead of an empty one.
//
//	| 0 | a timestamp of the member's clock u64 |
const (
	wantsClock       = math.MaxUint64
	clockAnswerBytes = 9
)

// versionAnswer begins the answer to stepVersion, which is as long as that with a clock.
//
//	| 1 | Keeper.localVersion u64 |
const versionAnswer = 1

const (
	// askTimeout bounds a question: more than the writes take that its answer waits for.
	askTimeout = 15 * time.Second
	// repairWait is how long an answer waits for a repair. The repair goes on, and is asked for again.
	repairWait = 5 * time.Second
	// maxAsked bounds the questions that wait for an answer, and those that are being answered.
	maxAsked = 64
)

// barrier has the members that are not absent do each step, one step after the other.
func (k *Keeper) barrier(ctx context.Context, t *schema.Table, who attendance, absent absentees, steps ...barrierStep) error {
	return k.barrierAt(ctx, t, who, absent, 0, steps...)
}

// Working returns the age of the oldest barrier that this node is running, or 0. A ring change would fail it.
func (k *Keeper) Working() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.mu.barriers) == 0 {
		return 0
	}
	return time.Since(k.mu.barriers[0])
}

func (k *Keeper) noteBarrier() (end func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	begun := time.Now()
	k.mu.barriers = append(k.mu.barriers, begun)
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		i := slices.IndexFunc(k.mu.barriers, begun.Equal)
		k.mu.barriers = slices.Delete(k.mu.barriers, i, i+1)
	}
}

// barrierAt is barrier with the floor of a stepSettle.
func (k *Keeper) barrierAt(
	ctx context.Context, t *schema.Table, who attendance, absent absentees, floor int64, steps ...barrierStep,
) error {
	view := k.Node.View()
	defer k.noteBarrier()()
	if standby := leavesOut(view, t, who); standby || len(absent) > 0 {
		if standby && mustMark(view, t) {
			return errRingChanged
		}
		steps = partialSteps(steps, standby)
	}
	for _, step := range steps {
		if err := k.missing(view, t, who, absent); err != nil {
			return err
		}
		q := question{Version: 1, Step: step, Epoch: view.Epoch, Ring: view.Ring.Epoch(), Table: t.Storage}
		switch step {
		case stepSettle:
			q.Ring = uint64(floor)
		case stepSeal:
			q.Epoch = t.Epoch
		}
		if err := k.askAll(ctx, &q, absent, absent.removeFrom(k.attending(view, t, who))); err != nil {
			return err
		}
	}
	if k.Node.View().Ring.Epoch() != view.Ring.Epoch() {
		return errRingChanged
	}
	return nil
}

// partialSteps returns the steps for a barrier that leaves members out. A seal keeps their older plans away. There is
// no repair: only transactional tables come here with that step, and their writes have reached a quorum.
func partialSteps(steps []barrierStep, standby bool) (changed []barrierStep) {
	for _, step := range steps {
		switch {
		case step == stepDrain:
			changed = append(changed, stepDrain, stepSeal)
		case step == stepDeliver && standby:
			changed = append(changed, stepDeliverAwaited)
		case step == stepRepair:
		default:
			changed = append(changed, step)
		}
	}
	return changed
}

var errRingChanged = errors.New("the token ring has changed")

func (k *Keeper) askAll(ctx context.Context, q *question, absent absentees, members []metalog.Member) error {
	answers := k.send(q, absent, members)
	for range members {
		select {
		case a := <-answers:
			if a.err != nil {
				return a.err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// memberAnswer is what came of a question to one member.
type memberAnswer struct {
	from    vnodes.HostID
	err     error
	version uint64 // for stepVersion
}

// notDone is a member's reason why it has not done a step yet.
type notDone string

func (e notDone) Error() string { return string(e) }

// send puts a question to members. The channel has room for the answer of each.
func (k *Keeper) send(q *question, absent absentees, members []metalog.Member) <-chan memberAnswer {
	body, _ := binary.Append(nil, binary.BigEndian, q) // of fixed size
	for _, id := range absent {
		body = append(body, id[:]...)
	}
	answers := make(chan memberAnswer, len(members))
	for i := range members {
		m := &members[i].Node
		done := func(answer []byte, err error) {
			var version uint64
			if err == nil && len(answer) == clockAnswerBytes && answer[0] == 0 {
				_ = k.Clock.Update(int64(binary.BigEndian.Uint64(answer[1:]))) // replicas refuse the writes of a clock too far ahead
			} else if err == nil && len(answer) == clockAnswerBytes && answer[0] == versionAnswer {
				version = binary.BigEndian.Uint64(answer[1:])
			} else if err == nil && len(answer) > 0 {
				err = notDone(answer)
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", m.Address, err)
			}
			answers <- memberAnswer{m.ID, err, version}
		}
		if m.ID != k.Self {
			k.Transport.Send(&rpc.Call{To: k.Node.Peer(m), Verb: rpc.VerbBarrier, Body: body, Timeout: askTimeout, Done: done})
			continue
		}
		k.enqueue(asked{question: *q, absent: absent, until: time.Now().Add(askTimeout), reply: done})
	}
	return answers
}

// asked is a question that waits for its answer.
type asked struct {
	question
	absent absentees
	from   rpc.Peer
	until  time.Time
	reply  func([]byte, error)
}

func (k *Keeper) handle(in *rpc.Inbound) {
	a := asked{from: in.From, until: in.Deadline, reply: in.Reply}
	const idBytes = len(vnodes.HostID{})
	size, err := binary.Decode(in.Body, binary.BigEndian, &a.question)
	if err != nil || a.Version != 1 || (len(in.Body)-size)%idBytes != 0 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "invalid barrier request: expected version 1"})
		return
	}
	for id := range slices.Chunk(in.Body[size:], idBytes) {
		a.absent = append(a.absent, vnodes.HostID(id))
	}
	k.enqueue(a)
}

func (k *Keeper) enqueue(a asked) {
	select {
	case k.asked <- a:
	default:
		a.reply(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many barrier requests are waiting"})
	}
}

// serve answers questions until ctx ends. Its goroutines belong to running.
func (k *Keeper) serve(ctx context.Context, running *sync.WaitGroup) {
	slots := make(chan struct{}, maxAsked)
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-k.asked:
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				if err := k.answer(ctx, running, &a); err != nil {
					a.reply([]byte(err.Error()), nil)
					return
				}
				var done []byte
				if a.Step == stepRounds && a.Ring == wantsClock {
					done = binary.BigEndian.AppendUint64([]byte{0}, uint64(k.Clock.Tentative()))
				}
				if a.Step == stepVersion {
					done = binary.BigEndian.AppendUint64([]byte{versionAnswer}, k.localVersion(a.Table))
				}
				a.reply(done, nil)
			})
		}
	}
}

func (k *Keeper) answer(life context.Context, running *sync.WaitGroup, a *asked) error {
	ctx, cancel := context.WithDeadline(life, a.until)
	defer cancel()
	if err := k.Node.DrainSchema(ctx, a.from, a.Epoch); err != nil {
		return err
	}
	t, ok := k.Node.View().Catalog.TableByStorage(a.Table)
	if !ok {
		return nil
	}
	switch a.Step {
	case stepDrain, stepVersion:
		return nil
	case stepRounds:
		return k.Node.FinishRounds(ctx, t, len(a.absent) > 0)
	case stepDeliver, stepDeliverAwaited:
		if own := k.Node.View().Absences.Of(k.Self); t.MayGetPlainWrites() && own.Meets(row.Owes, t.Storage, wholeRing) {
			return errors.New("ranges that moved while the node was down are being handed over")
		}
		counts := func(id vnodes.HostID) bool { return !a.absent.has(id) && (a.Step == stepDeliver || k.awaited(id)) }
		if err := k.Node.Undelivered(ctx, t, counts); err != nil {
			return err
		}
		return k.Node.FinishRounds(ctx, t, len(a.absent) > 0)
	case stepSettle:
		if !k.Entries.EntriesSettled(int64(a.Ring)) {
			return errors.New("writes with old entries of a global index are in progress")
		}
		return nil
	case stepNotePass:
		k.notePass(t, a)
		return nil
	case stepSeal:
		return k.seal(ctx, t, a)
	case stepRepair:
		return k.repaired(life, running, t, a.Ring)
	}
	return fmt.Errorf("unknown barrier step %d", a.Step)
}

// repair is this node's part of the one repair that a migration waits for.
type repair struct {
	since, ring uint64 // what it is for
	done        chan struct{}
	err         error // set before done is closed
}

// repaired starts the repair for a table's migration unless that was done, and waits a while for it.
func (k *Keeper) repaired(life context.Context, running *sync.WaitGroup, t *schema.Table, ring uint64) error {
	k.mu.Lock()
	r, since := k.mu.repairs[t.Storage], t.MigratingSince
	if since == 0 && t.Log != nil {
		since = t.Log.Epoch
	}
	if r == nil || r.since != since || r.ring != ring {
		r = &repair{since: since, ring: ring, done: make(chan struct{})}
		k.mu.repairs[t.Storage] = r
		running.Go(func() {
			defer close(r.done)
			if r.err = k.repairRanges(life, t, ring); r.err != nil {
				k.forgetRepairs(func(other *repair, _ row.StorageID) bool { return other == r })
			}
		})
	}
	k.mu.Unlock()
	select {
	case <-r.done:
		return r.err
	case <-time.After(repairWait):
		return errors.New("the table is being repaired")
	}
}

func (k *Keeper) forgetRepairs(which func(*repair, row.StorageID) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, r := range k.mu.repairs {
		if which(r, id) {
			delete(k.mu.repairs, id)
		}
	}
}

func (k *Keeper) repairRanges(ctx context.Context, t *schema.Table, ring uint64) error {
	view := k.Node.View()
	place, _, ok := view.PlacementOf(t)
	if !ok || view.Ring.Epoch() != ring {
		return errRingChanged
	}
	var led []vnodes.Range
	for _, r := range place.Ranges() {
		if r.Replicas.Moving() {
			return errors.New("ranges are being streamed to other nodes")
		}
		if replicas := r.Replicas.Old; len(replicas) > 1 && replicas[0].ID == k.Self {
			led = append(led, r.Range)
		}
	}
	_, err := k.Node.Agree(ctx, t.Storage, led)
	return err
}

package txn

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"sync"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// participant is one partition of a transaction, or of its recovery. Its proposer runs the steps of the rounds.
type participant struct {
	proposer
	request ConditionalRequest
	reads   []*sliceRead
	first   sliceRead // the memory of reads[0]

	// Of the round under way.
	prepared bool
	promises promises // nil unless a quorum has promised
	timely   bool     // see proposer's invariant 4
	missed   []byte   // the newest committed value, if a replica of the quorum lacks it
	written  []*row.Mutation
	stamp    int64  // the newest timestamp that the promises show
	open     []byte // the proposal that is accepted and not committed; nil if there is none
	value    []byte // the transaction's vote
	settled  bool   // no replica of the quorum has promised an earlier round that may still take effect
	lost     bool   // another round was in the way
}

// spareParticipants has zeroed participants. Messages and callbacks may outlive a transaction, so they must not point
// into a participant.
var spareParticipants = sync.Pool{New: func() any { return new(participant) }}

// releaseParticipants follows the last use of the transactor.
func (t *transactor) releaseParticipants() {
	for _, p := range t.parts[:min(len(t.parts), fewParticipants)] {
		*p = participant{}
		spareParticipants.Put(p)
	}
}

func (c *Coordinator) newParticipant(base *proposer, at Partition, trace [16]byte) *participant {
	p := spareParticipants.Get().(*participant)
	p.proposer = *base
	p.request = ConditionalRequest{Serial: consistency.Serial, Level: consistency.Quorum, Table: at.Table, Trace: trace,
		Spec: storeapi.ReadSpec{Storage: at.Table.Storage, Token: at.Token, Key: at.Key, Slices: noRows}}
	p.request.Spec.Now = storeapi.EvenIfSuspended // nothing is decided by this page, and a rebuild waits for recoveries
	p.c, p.r, p.name = c, &p.request, message.PartitionName(at.Table.Storage, at.Key)
	p.distance = c.distanceOf(p.r)
	return p
}

// address returns the participant's name in votes and markers.
func (p *participant) address() message.Participant {
	return message.Participant{Storage: p.r.Spec.Storage, Token: p.r.Spec.Token, Key: p.r.Spec.Key}
}

// noRows selects at most the one row of a table without clustering columns. A partition's header is always read.
var noRows = []storeapi.Slice{{End: []byte{0}}}

// enter starts a round under a view.
func (p *participant) enter(view *view.View) error {
	place, rep, ok := view.PlacementOf(p.r.Table)
	if !ok || !view.Has(p.r.Spec.Storage) {
		return ErrTableGone
	}
	p.view, p.owners, p.rep, p.quorum = view, place.Replicas(p.r.Spec.Token, p.r.Spec.Key), rep, nil
	p.prepared = false
	return nil
}

// errAgain says that a round has made progress, and that the next one can follow at once.
var errAgain = errors.New("the transaction has to be evaluated again")

// beginRounds gets a quorum's promises on each participant, and brings the newest committed value to a quorum.
func beginRounds(parts []*participant, ballot paxos.Ballot) error {
	err := together(parts, func(p *participant) { p.startPrepare(p.prepareOf(ballot)) })
	for _, p := range parts {
		p.prepared, p.promises, p.missed = true, nil, nil
		if p.noteLoss(); p.call.err == nil {
			err = graver(err, p.readPromises(p.call.promises))
		}
	}
	return graver(err, together(parts, func(p *participant) {
		if p.missed != nil {
			p.startCommit(p.known, p.missed, p.r.Serial)
		}
	}))
}

// noteLoss records whether the last call has lost to another round.
func (p *participant) noteLoss() {
	p.lost = p.lost || errors.Is(p.call.err, errContended) && !p.call.tooOld()
}

func (p *participant) prepareOf(ballot paxos.Ballot) *message.PrepareMessage {
	m := &message.PrepareMessage{Ballot: ballot, Whole: p.whole, Read: message.ReadMessage{Fence: p.fence(), Spec: p.r.Spec}, Asks: p.asks}
	for i, r := range p.reads {
		if i == 0 {
			m.Read.Spec = r.spec
		} else {
			m.More = append(m.More, r.spec)
		}
	}
	return m
}

// readPromises notes what the promises of a quorum say about earlier rounds.
func (p *participant) readPromises(list promises) error {
	for i, reply := range list {
		if reply.Epoch > p.view.Epoch { // only recovery is told
			return &ringMoved{p.quorum[i], reply.Epoch}
		}
	}
	newest, stamp := list.newest()
	p.timely = !p.known.Less(newest) || list.allHave(newest)
	p.known, p.stamp, p.open = newest, stamp, nil
	p.settled = !slices.ContainsFunc(list, func(r *message.PrepareReply) bool { return r.Unsettled })
	var ok bool
	if p.missed, ok = p.missedCommit(list, newest); !ok {
		return errAgain
	}
	if open := list.open(newest); open != nil {
		p.open = open.Value
	}
	p.promises = list
	return nil
}

// takePages merges the replicas' answers to each read.
func (p *participant) takePages(list promises) (err error) {
	pages := make([][]byte, len(list))
	for i, r := range p.reads {
		for j, reply := range list {
			if len(reply.More) != len(p.reads)-1 {
				return row.ErrCorrupt
			}
			if pages[j] = reply.Page; i > 0 {
				pages[j] = reply.More[i-1]
			}
			if pages[j] == nil {
				return errReadsTooLarge
			}
		}
		page := pages[0]
		if slices.ContainsFunc(pages[1:], func(other []byte) bool { return !bytes.Equal(other, page) }) {
			merged, failed := readrepair.Merge(r.spec.Storage, slices.Clone(pages), r.spec.Reverse)
			if failed != nil {
				return failed
			}
			page = merged.Page
		}
		latest, failed := row.LatestOf(page)
		if failed != nil {
			return failed
		}
		p.stamp = max(p.stamp, latest)
		err = cmp.Or(r.take(page), err)
	}
	return err
}

// sliceRead is one Read.
type sliceRead struct {
	of   *participant
	spec storeapi.ReadSpec // its limits grow while the page is short
	rows int               // the RowLimit that was asked for
	page []byte            // nil until this attempt has read it
}

// firstWorkLimit is storage's default for ReadSpec.WorkLimit.
const firstWorkLimit = 100_000

// take keeps a page. If the page stops too early, it raises the limits and returns errAgain.
func (r *sliceRead) take(page []byte) error {
	var reader row.PageReader
	reader.Reset(page)
	live := 0
	for {
		event, err := reader.Next()
		if err != nil {
			return err
		}
		if event == row.PageEnd {
			break
		}
		if event == row.PageRow && reader.Row.LiveAt(r.spec.Now) {
			live++
		}
	}
	if reader.Stop() == nil || r.rows > 0 && live >= r.rows {
		r.page = page
		return nil
	}
	if len(page) >= message.MaxTransactionBytes {
		return errReadsTooLarge
	}
	r.spec.ByteLimit = min(max(r.spec.ByteLimit, 8*len(page)), message.MaxTransactionBytes)
	r.spec.WorkLimit = min(8*max(r.spec.WorkLimit, firstWorkLimit), 1<<30)
	if r.rows > 0 { // one replica's live rows are deleted on another
		r.spec.RowLimit = min(2*r.spec.RowLimit+8, 1<<30)
	}
	return errAgain
}

var errReadsTooLarge = &TooLarge{What: "bytes read", Limit: message.MaxTransactionBytes}

// eachAtOnce calls step for all items, waits for them, and returns the error that matters most.
func eachAtOnce[T any](items []T, step func(T) error) error {
	if len(items) == 0 {
		return nil
	}
	errs := make([]error, len(items))
	run := func(i int) {
		defer budget.Recover(&errs[i], "running a step of a transaction")
		errs[i] = step(items[i])
	}
	var others sync.WaitGroup
	for i := 1; i < len(items); i++ {
		others.Go(func() { run(i) })
	}
	run(0)
	others.Wait()
	return slices.MaxFunc(errs, func(a, b error) int { return gravity(a) - gravity(b) })
}

// graver returns the error that matters more.
func graver(a, b error) error {
	if b != nil && gravity(b) > gravity(a) {
		return b
	}
	return a
}

// gravity orders the errors of one step. A newer ring comes first, because it may explain the others.
func gravity(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errAgain):
		return 1
	case errors.Is(err, errContended):
		return 2
	case errors.As(err, new(*ringMoved)):
		return 4
	}
	return 3
}

// A guard is a partition without rows that a transaction joins in order to meet others. Its vote is committed after the
// transaction's other votes. So a round that finds no open vote on a guard knows that all transactions which joined the
// guard before are visible to reads at their commit's level. SQL's SERIALIZABLE validates scans that way.

const guardPrefix = "\x00nodedb guard "

// GuardKey returns the partition key of one of a table's guards.
func GuardKey(number int) []byte { return strconv.AppendInt([]byte(guardPrefix), int64(number), 10) }

func (p *participant) isGuard() bool { return bytes.HasPrefix(p.r.Spec.Key, []byte(guardPrefix)) }

// guardsLast is together in two waves: the guards follow once the step has succeeded on all other participants.
func guardsLast(parts []*participant, step func(*participant)) error {
	if !slices.ContainsFunc(parts, (*participant).isGuard) {
		return together(parts, step)
	}
	if err := together(slices.DeleteFunc(slices.Clone(parts), (*participant).isGuard), step); err != nil {
		return err
	}
	return together(slices.DeleteFunc(slices.Clone(parts), func(p *participant) bool { return !p.isGuard() }), step)
}

package acceptor

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// bundled is one message of a bundle, and what becomes of it.
type bundled struct {
	name     string
	prepare  *message.PrepareMessage
	message  *message.ProposalMessage // of an accept or a commit, with its proposal and mutation
	proposal message.Proposal
	mutation row.Mutation

	changed *round // the partition's new state; nil if it keeps the old one
	reply   []byte
}

// Bundle runs one step of a round on several partitions, with one sync. It takes their turns in the order of their
// names, so two bundles never wait for each other. It doesn't block.
func (a *Acceptor) Bundle(in *rpc.Inbound) {
	verb, steps, fence, err := decodeBundle(in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	ordered := make([]*bundled, len(steps))
	for i := range steps {
		ordered[i] = &steps[i]
	}
	slices.SortFunc(ordered, func(a, b *bundled) int { return strings.Compare(a.name, b.name) })
	if len(slices.CompactFunc(ordered, func(a, b *bundled) bool { return a.name == b.name })) < len(steps) {
		in.Reply(nil, message.Malformed(errors.New("a bundle names a partition twice")))
		return
	}
	if in.From.ID.IsZero() { // this node's own: admitting a tentative timestamp would make it binding
		fence.Clock = 0
	}
	answer := func(err error) { answerBundle(in, steps, err) }
	a.Admit(in.From, in.Deadline, &fence, func(err error) {
		if err != nil {
			answer(err)
			return
		}
		a.takeAll(ordered, a.largestRead(steps), answer, func(done func(error)) {
			view, admitted := a.Admission.Enter(a.Cluster)
			end := func(err error) {
				admitted.Leave()
				done(message.AsRemote(err))
			}
			switch verb {
			case rpc.VerbPaxosPrepare:
				end(a.prepareAll(view, &admitted, steps))
			case rpc.VerbPaxosAccept:
				end(a.acceptAll(view, &admitted, steps))
			default:
				a.commitAll(view, steps, end)
			}
		})
	})
}

// decodeBundle also returns a fence that covers the epochs and clocks of all messages.
func decodeBundle(body []byte) (verb rpc.Verb, steps []bundled, all message.Fence, err error) {
	verb, bodies, err := message.DecodeBundle(body)
	if err != nil {
		return 0, nil, all, err
	}
	steps = make([]bundled, len(bodies))
	for i, body := range bodies {
		fence, err := steps[i].decode(verb, body)
		if err != nil {
			return 0, nil, all, err
		}
		all.Needs, all.Clock = max(all.Needs, fence.Needs), max(all.Clock, fence.Clock)
	}
	return verb, steps, all, nil
}

func (b *bundled) decode(verb rpc.Verb, body []byte) (_ *message.Fence, err error) {
	switch verb {
	case rpc.VerbPaxosPrepare:
		if b.prepare, err = message.DecodePrepare(body); err != nil {
			return nil, err
		}
		spec := &b.prepare.Read.Spec
		b.name = roundName(spec.Storage, int64(spec.Token), spec.Key)
		return &b.prepare.Read.Fence, nil
	case rpc.VerbPaxosAccept, rpc.VerbPaxosCommit:
		if b.message, err = message.DecodeProposalMessage(body); err != nil {
			return nil, err
		}
		b.proposal, b.mutation, err = message.DecodeProposal(b.message.Value)
		b.name = roundName(b.mutation.Storage, int64(b.mutation.Token), b.mutation.Key)
		return &b.message.Fence, err
	}
	return nil, fmt.Errorf("%s cannot be bundled", verb)
}

func answerBundle(in *rpc.Inbound, steps []bundled, err error) {
	if err != nil {
		var re *rpc.RemoteError
		if errors.As(err, &re) && re.Code == rpc.CodeDropped && len(steps) > 1 { // the other tables' commits need hints
			err = &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: re.Epoch, Message: re.Message}
		}
		in.Reply(nil, err)
		return
	}
	replies := make([][]byte, len(steps))
	for i := range steps {
		replies[i] = steps[i].reply
	}
	message.EncodeBundleReply(replies, func(body []byte) { in.Reply(body, nil) })
}

// largestRead is the read by which the readers reserve memory for a bundle, if it may meet large rows.
func (a *Acceptor) largestRead(steps []bundled) (spec *storage.ReadSpec) {
	largest := 0
	for i := 0; i < len(steps) && steps[i].prepare != nil; i++ {
		if size := a.LargestRow(&steps[i].prepare.Read.Spec); size > largest {
			spec, largest = &steps[i].prepare.Read.Spec, size
		}
	}
	return spec
}

// takeAll calls run on a reader once it has the turns of all steps. Its done ends them, and then calls answer.
func (a *Acceptor) takeAll(steps []*bundled, reads *storage.ReadSpec, answer func(error), run func(done func(error))) {
	for len(steps) > 1 && a.turns.takeIfFree(steps[0].name) {
		name, outer := steps[0].name, answer
		steps, answer = steps[1:], func(err error) { a.turns.end(name); outer(err) }
	}
	a.turns.take(steps[0].name, turn{reads: reads, refuse: answer, run: func() {
		done := func(err error) { a.turns.end(steps[0].name); answer(err) }
		if len(steps) > 1 {
			a.takeAll(steps[1:], reads, done, run)
		} else {
			run(done)
		}
	}})
}

// saveAll is stateStore.save for several partitions.
func (a *Acceptor) saveAll(steps []bundled, pairs []storage.Pair) error {
	if len(pairs) == 0 {
		return nil
	}
	err := a.Store.PutSystem(pairs...)
	for i := range steps {
		if steps[i].changed != nil {
			a.states.wrote(steps[i].name, steps[i].changed, err)
		}
	}
	return err
}

func (a *Acceptor) prepareAll(view *view.View, admitted *view.Admitted, steps []bundled) (err error) {
	replies, pairs := make([]*message.PrepareReply, len(steps)), make([]storage.Pair, 0, len(steps))
	for i := range steps {
		b := &steps[i]
		if replies[i], b.changed, err = a.promise(view, admitted, b.name, b.prepare); err != nil {
			return err
		}
		if b.changed != nil {
			pairs = append(pairs, b.changed.promised(b.name))
		}
	}
	if err := a.saveAll(steps, pairs); err != nil {
		return err
	}
	for i := range steps {
		b := &steps[i]
		if err := a.readPromised(view, b.name, b.prepare, replies[i]); err != nil {
			return err
		}
		message.EncodePrepareReply(replies[i], func(body []byte) { b.reply = bytes.Clone(body) })
	}
	return nil
}

func (a *Acceptor) acceptAll(view *view.View, admitted *view.Admitted, steps []bundled) error {
	var pairs []storage.Pair
	for i := range steps {
		b := &steps[i]
		reply, s, more, err := a.consider(view, admitted, b.name, b.message, &b.proposal, &b.mutation)
		if err != nil {
			return err
		}
		b.changed, pairs = s, append(pairs, more...)
		message.EncodeAcceptReply(reply, func(body []byte) { b.reply = bytes.Clone(body) })
	}
	return a.saveAll(steps, pairs)
}

func (a *Acceptor) commitAll(view *view.View, steps []bundled, done func(error)) {
	var wrote []row.Mutation
	var pairs []storage.Pair
	var vote *message.Vote
	for i := range steps {
		b := &steps[i]
		w, err := a.commitOf(view, b.name, b.message, &b.proposal, &b.mutation)
		if err != nil {
			done(err)
			return
		}
		b.changed, wrote, pairs = w.changed, append(wrote, w.rows...), append(pairs, w.pairs...)
		if b.proposal.Vote != nil {
			vote = b.proposal.Vote
		}
	}
	if len(wrote) == 0 && len(pairs) == 0 {
		done(nil)
		return
	}
	done = a.durably(vote, done)
	a.Store.ApplyWith(wrote, pairs, func(err error) {
		a.Outbox.Wrote(pairs)
		for i := range steps {
			b := &steps[i]
			if err == nil {
				a.pins.committed(view, b.name, b.message.Ballot, &b.proposal, &b.mutation)
			}
			a.committed(b.name, b.changed, err)
		}
		done(err)
	})
}

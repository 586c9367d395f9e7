package acceptor

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
)

// onReader is the context with which Run leaves all work to the replica's readers.
var onReader context.Context

// handleSteps answers another node's prepare, accept or commit, or a bundle of them.
func (a *Acceptor) handleSteps(in *rpc.Inbound) {
	verb, steps, err := message.DecodeSteps(in.Verb, in.Body)
	if err != nil {
		in.Reply(nil, message.Malformed(err))
		return
	}
	var all message.Fence
	for i := range steps {
		f := steps[i].Epochs()
		all.Needs, all.Clock = max(all.Needs, f.Needs), max(all.Clock, f.Clock)
	}
	if in.From.ID.IsZero() { // this node's own: admitting a tentative timestamp would make it binding
		all.Clock = 0
	}
	answer := func(err error) {
		if err != nil {
			in.Reply(nil, err)
			return
		}
		message.EncodeAnswers(in.Verb == rpc.VerbBundle, verb, steps, func(body []byte) { in.Reply(body, nil) })
	}
	a.Admit(in.From, in.Deadline, &all, func(err error) {
		if err != nil {
			answer(err)
			return
		}
		a.Run(onReader, verb, steps, answer)
	})
}

// errorOfAll returns the error that stands for all steps of a batch.
func errorOfAll(err error, steps int) error {
	err = message.AsRemote(err)
	if re, ok := errors.AsType[*rpc.RemoteError](err); ok && re.Code == rpc.CodeDropped && steps > 1 {
		// The commits on the other tables need hints.
		return &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: re.Epoch, Message: re.Message}
	}
	return err
}

// Bundle is the handler of rpc.VerbBundle.
func (a *Acceptor) Bundle(in *rpc.Inbound) { a.handleSteps(in) }

// Prepare is Run for one prepare, on a reader.
func (a *Acceptor) Prepare(m *message.PrepareMessage, done func(*message.PrepareReply, error)) {
	steps := []message.Step{{Prepare: m}}
	a.Run(onReader, rpc.VerbPaxosPrepare, steps, func(err error) { done(steps[0].Promise, err) })
}

// Accept is Run for one accept, on a reader.
func (a *Acceptor) Accept(m *message.ProposalMessage, done func(*message.AcceptReply, error)) {
	steps := []message.Step{{Propose: m}}
	a.Run(onReader, rpc.VerbPaxosAccept, steps, func(err error) { done(&steps[0].Accepted, err) })
}

// Commit is Run for one commit, on a reader.
func (a *Acceptor) Commit(m *message.ProposalMessage, done func(error)) {
	a.Run(onReader, rpc.VerbPaxosCommit, []message.Step{{Propose: m}}, done)
}

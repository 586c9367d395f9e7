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

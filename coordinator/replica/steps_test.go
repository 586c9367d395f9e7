package replica

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
)

// This file gives single messages to a node's acceptor.

// onReader is the context with which Run leaves all work to the replica's readers.
var onReader context.Context

func (m *testNode) runPrepare(p *message.PrepareMessage, done func(*message.PrepareReply, error)) {
	steps := []message.Step{{Prepare: p}}
	m.replica.Acceptor.Run(onReader, rpc.VerbPaxosPrepare, steps, func(err error) { done(steps[0].Promise, err) })
}

func (m *testNode) runAccept(p *message.ProposalMessage, done func(*message.AcceptReply, error)) {
	steps := []message.Step{{Propose: p}}
	m.replica.Acceptor.Run(onReader, rpc.VerbPaxosAccept, steps, func(err error) { done(&steps[0].Accepted, err) })
}

func (m *testNode) runCommit(p *message.ProposalMessage, done func(error)) {
	m.replica.Acceptor.Run(onReader, rpc.VerbPaxosCommit, []message.Step{{Propose: p}}, done)
}

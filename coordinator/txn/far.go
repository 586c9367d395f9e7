package txn

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/vnodes"
)

// minForwarded is the size from which an accept or a commit is forwarded. A smaller one isn't worth a further hop.
const minForwarded = 1 << 10

// dispatch sends a call of a round, or adds it to a fanout if it takes a large proposal to another datacenter. A
// proposal then crosses the link once, for its accept and its commit together.
func (p *proposer) dispatch(fanout *forward.Fanout, to *vnodes.Node, call *rpc.Call, verb rpc.Verb, bodies ...[]byte) {
	if level := p.r.Level; p.r.Serial == consistency.LocalSerial && verb == rpc.VerbPaxosCommit &&
		(level.Local() || level == consistency.Any) {
		call.Class = rpc.Unawaited
	}
	proposes := verb == rpc.VerbPaxosAccept || verb == rpc.VerbPaxosCommit
	if !proposes || len(call.Body) < minForwarded || !fanout.Takes(to) {
		p.c.Transport.Send(call)
		return
	}
	var values [][]byte
	for _, body := range bodies {
		if m, err := message.DecodeProposalMessage(body); err == nil { // this node has encoded it
			values = append(values, m.Value)
		}
	}
	fanout.Twice = true
	fanout.Add(to, call, values...)
}

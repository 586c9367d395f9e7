package message

import (
	"fmt"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Step is one partition's message in a step of a round, and a replica's answer to it.
type Step struct {
	Prepare *PrepareMessage
	Propose *ProposalMessage // of an accept or a commit

	Promise  *PrepareReply
	Accepted AcceptReply
}

// envelopeBytes is about what a message takes beside its keys and values.
const envelopeBytes = 64

// Size estimates the bytes of the encoded message.
func (s *Step) Size() int {
	if s.Prepare == nil {
		return envelopeBytes + len(s.Propose.Value)
	}
	size := envelopeBytes + readSize(&s.Prepare.Read.Spec)
	for i := range s.Prepare.More {
		size += readSize(&s.Prepare.More[i])
	}
	return size
}

func readSize(spec *storeapi.ReadSpec) int {
	size := envelopeBytes + len(spec.Key)
	for _, slice := range spec.Slices {
		size += 4 + len(slice.Start) + len(slice.End)
	}
	return size
}

// Encode passes the message's bytes to use.
func (s *Step) Encode(use func(body []byte)) {
	if s.Prepare != nil {
		s.Prepare.Encode(use)
	} else {
		s.Propose.Encode(use)
	}
}

// EncodeSteps passes the body of a VerbBundle with the steps' messages to use.
func EncodeSteps(verb rpc.Verb, steps []Step, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(uint64(verb))
		e.array(len(steps))
		for i := range steps {
			steps[i].Encode(e.bytes)
		}
	}, use)
}

// DecodeAnswer reads the answer to the step's message, and keeps nothing of body.
func (s *Step) DecodeAnswer(verb rpc.Verb, body []byte) (err error) {
	switch verb {
	case rpc.VerbPaxosPrepare:
		s.Promise, err = DecodePrepareReply(body)
	case rpc.VerbPaxosAccept:
		var reply *AcceptReply
		if reply, err = DecodeAcceptReply(body); err == nil {
			s.Accepted = *reply
		}
	}
	return err
}

// DecodeAnswers is DecodeAnswer for the steps of a bundle.
func DecodeAnswers(verb rpc.Verb, steps []Step, body []byte) error {
	replies, err := DecodeBundleReply(body)
	if err == nil && len(replies) != len(steps) {
		err = fmt.Errorf("%d responses for a bundle of %d: %w", len(replies), len(steps), row.ErrCorrupt)
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i].DecodeAnswer(verb, replies[i])
	}
	return err
}

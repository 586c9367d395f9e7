package message

import (
	"fmt"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
)

// DecodeBundle reads VerbBundle's body in place. It carries several messages of one verb to one node.
//
//	request  [version, verb, [body, …]]
//	reply    [version, [body, …]], or one error for all
func DecodeBundle(body []byte) (verb rpc.Verb, bodies [][]byte, err error) {
	d := newDecoder(body)
	verb = rpc.Verb(d.uint())
	if bodies, err = d.bodies(); err == nil && (len(bodies) == 0 || len(bodies) > MaxParticipants) {
		err = fmt.Errorf("a bundle of %d messages: %w", len(bodies), row.ErrCorrupt)
	}
	return verb, bodies, err
}

// Epochs returns the fence of the step's message.
func (s *Step) Epochs() *Fence {
	if s.Propose != nil {
		return &s.Propose.Fence
	}
	return s.Prepare.Epochs()
}

// DecodeSteps reads a prepare, an accept, a commit or a bundle in place. It returns the verb of the steps.
func DecodeSteps(verb rpc.Verb, body []byte) (_ rpc.Verb, steps []Step, err error) {
	bodies := [][]byte{body}
	if verb == rpc.VerbBundle {
		verb, bodies, err = DecodeBundle(body)
	}
	if err != nil {
		return verb, nil, err
	}
	steps = make([]Step, len(bodies))
	for i := 0; i < len(steps) && err == nil; i++ {
		switch verb {
		case rpc.VerbPaxosPrepare:
			steps[i].Prepare, err = DecodePrepare(bodies[i])
		case rpc.VerbPaxosAccept, rpc.VerbPaxosCommit:
			steps[i].Propose, err = DecodeProposalMessage(bodies[i])
		default:
			err = fmt.Errorf("%s cannot be bundled", verb)
		}
	}
	return verb, steps, err
}

// EncodeAnswers passes the reply to what DecodeSteps has read to use, which must copy it.
func EncodeAnswers(bundled bool, verb rpc.Verb, steps []Step, use func(body []byte)) {
	if !bundled {
		steps[0].encodeAnswer(verb, use)
		return
	}
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(len(steps))
		for i := range steps {
			steps[i].encodeAnswer(verb, e.bytes)
		}
	}, use)
}

func (s *Step) encodeAnswer(verb rpc.Verb, use func(body []byte)) {
	switch verb {
	case rpc.VerbPaxosPrepare:
		EncodePrepareReply(s.Promise, use)
	case rpc.VerbPaxosAccept:
		EncodeAcceptReply(&s.Accepted, use)
	default:
		use(nil)
	}
}

// DecodeBundleReply reads VerbBundle's reply in place.
func DecodeBundleReply(body []byte) (replies [][]byte, err error) { return newDecoder(body).bodies() }

// bodies reads an array of byte strings in place, and releases the decoder.
func (d *decoder) bodies() (list [][]byte, err error) {
	defer d.release()
	n := d.array()
	for list = make([][]byte, 0, min(n, MaxParticipants)); n > 0 && d.err == nil; n-- {
		list = append(list, d.bytes())
	}
	return list, d.err
}

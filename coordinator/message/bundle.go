package message

import (
	"fmt"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
)

// EncodeBundle writes VerbBundle's body, which carries several messages of one verb to one node.
//
//	request  [version, verb, [body, …]]
//	reply    [version, [body, …]], or one error for all
func EncodeBundle(verb rpc.Verb, count int, body func(i int) []byte, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(uint64(verb))
		e.array(count)
		for i := range count {
			e.bytes(body(i))
		}
	}, use)
}

// DecodeBundle reads VerbBundle's body in place.
func DecodeBundle(body []byte) (verb rpc.Verb, bodies [][]byte, err error) {
	d := newDecoder(body)
	verb = rpc.Verb(d.uint())
	if bodies, err = d.bodies(); err == nil && (len(bodies) == 0 || len(bodies) > MaxParticipants) {
		err = fmt.Errorf("a bundle of %d messages: %w", len(bodies), row.ErrCorrupt)
	}
	return verb, bodies, err
}

// EncodeBundleReply gives VerbBundle's answer to use, which must copy it.
func EncodeBundleReply(replies [][]byte, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.array(len(replies))
		for _, body := range replies {
			e.bytes(body)
		}
	}, use)
}

// DecodeBundleReply reads VerbBundle's reply in place.
func DecodeBundleReply(body []byte) (replies [][]byte, err error) { return newDecoder(body).bodies() }

// bodies reads an array of byte strings in place, and releases the decoder.
func (d *decoder) bodies() (list [][]byte, err error) {
	defer d.release()
	for n := d.array(); n > 0 && d.err == nil; n-- {
		list = append(list, d.bytes())
	}
	return list, d.err
}

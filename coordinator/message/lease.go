package message

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Read leases have two verbs:
//
//	VerbLease   a ReadMessage; answered by a ReadReply if the lease is granted
//	VerbRevoke  [version, storage, partition key]; answered with an empty body once the holder has dropped its copies

// LeaseTerm is how long a replica keeps a lease, from the moment at which it grants it.
const LeaseTerm = 250 * time.Millisecond

// EncodeRevoke writes VerbRevoke's body.
func EncodeRevoke(table row.StorageID, key string, use func(body []byte)) {
	encode(func(e *encoder) {
		e.uint(messageVersion)
		e.uint(uint64(table))
		e.bytes([]byte(key))
	}, use)
}

// DecodeRevoke reads VerbRevoke's body.
func DecodeRevoke(body []byte) (table row.StorageID, key string, err error) {
	d := newDecoder(body)
	defer d.release()
	table, key = row.StorageID(d.uint()), string(d.bytes())
	return table, key, d.err
}

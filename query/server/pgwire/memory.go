package pgwire

import (
	"net"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// messageCopies is how often a message is charged: for the buffer, and for its decoded form.
	messageCopies = 2
	// largeMessage is the size from which a message must arrive without a pause of stallTimeout.
	largeMessage = 256 << 10
	stallTimeout = 30 * time.Second
	// rowCopies is how often a row's text is charged: it is formatted, converted and buffered.
	rowCopies = 3
)

// flushBytes of rows are buffered at most.
var flushBytes = sizes.Vary("pgwire.flushBytes", 1<<20, 32)

// meteredReader charges for a message as its bytes arrive.
type meteredReader struct {
	net.Conn
	meter *budget.Meter
}

func (r meteredReader) Read(p []byte) (int, error) {
	if len(p) <= largeMessage {
		n, err := r.Conn.Read(p)
		if failed := r.meter.Charge(messageCopies * n); failed != nil {
			return 0, failed
		}
		return n, err
	}
	// pgproto3 has allocated the length that the client announced. A client that stalls must not keep that memory.
	if err := r.meter.Charge(max(0, messageCopies*len(p)-r.meter.Used())); err != nil {
		return 0, err
	}
	_ = r.SetReadDeadline(time.Now().Add(stallTimeout)) // Read reports a closed socket
	defer func() { _ = r.SetReadDeadline(time.Time{}) }()
	return r.Conn.Read(p)
}

// charge reserves memory until the current message is answered.
func (c *conn) charge(bytes int) error { return plan.MemoryError(c.message.Charge(bytes)) }

// retain reserves memory for a prepared statement or a portal, until c.kept.Release.
func (c *conn) retain(bytes int64) error { return plan.MemoryError(c.kept.Charge(bytes)) }

// cost is the memory of a prepared statement.
func (st *statement) cost() int64 {
	switch {
	case st.query != nil:
		return int64(st.bytes) + st.query.cost()
	case st.plan == nil:
		return int64(st.bytes)
	}
	return int64(st.bytes + st.plan.Cost + st.settings.Bytes())
}

// forget drops a prepared statement, if there is one of the name.
func (c *conn) forget(name string) {
	if st := c.statements[name]; st != nil {
		c.kept.Release(st.charged)
		delete(c.statements, name)
	}
}

// rowBytes returns an upper bound of the length of row i.
func rowBytes(columns []*eval.Vector, i int) (size int) {
	for _, v := range columns {
		size += v.TextBytes(i)
	}
	return size
}

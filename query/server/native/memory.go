package native

import (
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

// largeAnswer is the size from which rows are charged while they wait for the client. MaxPendingBytes bounds the others.
const largeAnswer = 2 << 20

// chargeAnswer charges for large rows until the client has taken them. The answer of a lightweight transaction is
// always sent, because OVERLOADED would say that nothing was done.
func (c *conn) chargeAnswer(res *query.Result) error {
	if len(res.Rows) < largeAnswer || len(res.Columns) > 0 && res.Columns[0].Name == "[applied]" {
		return nil
	}
	if err := c.unsent.Charge(int64(len(res.Rows))); err != nil {
		return wire.Errorf(wire.CodeOverloaded, "cannot buffer the result until the client reads it: %v", err)
	}
	return nil
}

// drained is called after each write to the socket.
func (c *conn) drained() {
	if held := c.unsent.Held(); held > 0 {
		c.unsent.Release(held - int64(c.writer.Pending()))
	}
	c.server.pool.unstall(c)
}

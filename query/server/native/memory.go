package native

import (
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/server/connlimit"
	"github.com/nodedb/nodedb/query/wire"
)

// largeAnswer is the size from which rows are charged while they wait for the client. MaxPendingBytes bounds the others.
const largeAnswer = 512 << 10

// chargeAnswer charges for large rows until the client has taken them. The answer of a lightweight transaction is
// always sent, because OVERLOADED would say that nothing was done.
func (c *conn) chargeAnswer(res *query.Result) error {
	if len(res.Rows) < largeAnswer || len(res.Columns) > 0 && res.Columns[0].Name == "[applied]" {
		return nil
	}
	if err := c.unsent.Charge(int64(len(res.Rows))); err != nil {
		return res.Undelivered(wire.Errorf(wire.CodeOverloaded, "cannot buffer the result until the client reads it: %v", err))
	}
	return nil
}

// drained is called after each write to the socket.
func (c *conn) drained() {
	pending := int64(c.writer.Pending())
	c.unsent.Release(c.unsent.Held() - pending)
	if pending == 0 {
		c.reading.Done()
	}
	c.server.pool.unstall(c)
}

// watchClient has a slow client's frames and answers counted.
func (c *conn) watchClient() {
	hangUp := func() { connlimit.HangUp(c.nc) }
	c.sending.Pool, c.sending.Holds, c.sending.HangUp = c.server.o.Memory, c.arriving.Held, hangUp
	c.reading.Pool, c.reading.HangUp = c.server.o.Memory, hangUp
	c.reading.Holds = func() int64 { return int64(c.writer.Pending()) }
}

// waitingReader reads the connection's socket.
type waitingReader struct{ c *conn }

func (r waitingReader) Read(p []byte) (int, error) { return r.c.sending.Read(r.c.socket, p) }

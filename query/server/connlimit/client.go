package connlimit

import (
	"io"
	"net"
	"net/http"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Client is a request's response writer and body, which measure how long the request waits for its client. Once the
// client is slow, the request's memory counts towards the share of slow clients, and its connection may be closed for a
// new one.
type Client struct {
	http.ResponseWriter
	budget.Client
	body      io.ReadCloser
	bodyEnded bool
	limit     *Limit
	conn      net.Conn
}

// Watch returns the client of a request, whose memory is in an account of a pool. Done must follow. slow, if not nil, is
// called once the client is slow, and may be called repeatedly.
func (l *Limit) Watch(w http.ResponseWriter, r *http.Request, pool *budget.Pool, account *budget.Account, slow func()) *Client {
	c := &Client{ResponseWriter: w, body: r.Body, limit: l, conn: ConnOf(r.Context())}
	c.Pool, c.Holds, c.HangUp = pool, account.Held, func() { HangUp(c.conn) }
	c.Slow = func(waiting bool) {
		if slow != nil {
			slow()
		}
		l.Mark(c.conn, waiting)
	}
	l.Mark(c.conn, false)
	return c
}

// Done ends the request. The connection then waits for the next one.
func (c *Client) Done() {
	c.Client.Done()
	c.limit.Mark(c.conn, true)
}

// BodyEnded reports whether Read has reached the end of the body.
func (c *Client) BodyEnded() bool { return c.bodyEnded }

// Read implements io.Reader for the request's body.
func (c *Client) Read(p []byte) (int, error) {
	c.Wait()
	defer c.Resume()
	n, err := c.body.Read(p)
	c.bodyEnded = err == io.EOF
	return n, err
}

// Close implements io.Closer for the request's body.
func (c *Client) Close() error { return c.body.Close() }

// Write implements http.ResponseWriter.
func (c *Client) Write(p []byte) (int, error) {
	c.Wait()
	defer c.Resume()
	return c.ResponseWriter.Write(p)
}

// ReadFrom lets files go by sendfile.
func (c *Client) ReadFrom(r io.Reader) (int64, error) {
	c.Wait()
	defer c.Resume()
	return io.Copy(c.ResponseWriter, r)
}

// FlushError is for http.ResponseController.
func (c *Client) FlushError() error {
	c.Wait()
	defer c.Resume()
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (c *Client) Unwrap() http.ResponseWriter { return c.ResponseWriter }

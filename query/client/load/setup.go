package load

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

// setupConn is the connection on which a load is set up. That takes long if the input is slow, so Query and Prepare move
// to another node when theirs stops.
type setupConn struct {
	Conn
	addr string
	o    *Options
}

// dialSetup connects to the first host that answers, and adds its peers to the options' hosts.
func dialSetup(ctx context.Context, o *Options) (*setupConn, error) {
	conn, addr, err := dialFirst(ctx, o)
	if err != nil {
		return nil, err
	}
	if !o.Single && !o.lent {
		o.Hosts = slices.Concat(o.Hosts, session.Peers(ctx, conn, addr))
	}
	return &setupConn{conn, addr, o}, nil
}

func (c *setupConn) Query(ctx context.Context, cql string, p *wire.Params) (res *wire.Result, err error) {
	err = c.do(ctx, strings.HasPrefix(cql, "SELECT ") || strings.HasPrefix(cql, "DESCRIBE "), func() (err error) {
		res, err = c.Conn.Query(ctx, cql, p)
		return err
	})
	return res, err
}

func (c *setupConn) Prepare(ctx context.Context, cql string) (p *wire.Prepared, err error) {
	err = c.do(ctx, true, func() (err error) {
		p, err = c.Conn.Prepare(ctx, cql)
		return err
	})
	return p, err
}

// do repeats a request on a new connection if it has not run, or if it is idempotent and its answer is lost.
func (c *setupConn) do(ctx context.Context, idempotent bool, request func() error) error {
	if c.o.lent {
		return request()
	}
	for attempt := 0; ; attempt++ {
		unsent := c.closed()
		err := request()
		again := err != nil && (unsent || idempotent && c.closed())
		if e, answered := errors.AsType[*wire.Error](err); answered {
			again = e.Code == wire.CodeBootstrapping
		}
		if !again || attempt+1 >= c.o.Attempts {
			return err
		}
		_ = c.Close() // it is of no more use
		if clock.Sleep(ctx, backoffAfter(attempt)) != nil {
			return context.Cause(ctx)
		}
		if conn, addr, err := dialFirst(ctx, c.o); err == nil {
			c.Conn, c.addr = conn, addr
		}
	}
}

func (c *setupConn) closed() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

package pgwire

import (
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// observe records the statement that has just ended. The next statement of the same message starts now.
func (c *conn) observe() {
	c.server.Requests.Observe(metrics.Postgres, c.operation, c.arrived.Elapsed())
	c.operation, c.arrived = metrics.OpOther, metrics.Now()
}

// observeError records a statement or a login that failed with an SQLSTATE.
func (c *conn) observeError(err error, state string) {
	kind := metrics.ErrorInvalid
	e, isWire := errors.AsType[*wire.Error](err)
	switch {
	case strings.HasPrefix(state, "28"):
		kind = metrics.ErrorUnauthorized
	case strings.HasPrefix(state, "53"):
		kind = metrics.ErrorOverloaded
	case strings.HasPrefix(state, "XX"):
		kind = metrics.ErrorServer
	case isWire:
		kind = query.ErrorKindOf(e.Code)
	}
	c.observe()
	c.server.Requests.Failed(metrics.Postgres, kind)
}

package load

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

// A counter can only be incremented. The loader reads each row, and adds the difference to the file's value, so that a
// second load changes nothing.

const countersNote = "the counters are set to the file's values, and not incremented by them"

// incrementTimeout is waited for before a load is resumed, because its last increments may still be applied.
const incrementTimeout = 5 * time.Second

// checkCounters refuses the loads that can't set a table's counters.
func (l *loader) checkCounters(ctx context.Context, conn Conn) error {
	switch {
	case !l.counters:
	case l.o.lent:
		return fmt.Errorf("%w %s: counters can be loaded only with the nodedb load command", ErrTable, l.name)
	case l.o.TTL > 0:
		return fmt.Errorf("%w: counters cannot have a TTL", ErrOptions)
	case l.o.Resume:
		l.o.Consistency = allReplicas // A single replica may have an increment that was not acknowledged.
		if l.journal == nil {
			return l.awaitIncrements(ctx, conn)
		}
	}
	return nil
}

// awaitIncrements waits until the increments of a stopped load are applied. A node that hangs or is down may hold some.
func (l *loader) awaitIncrements(ctx context.Context, conn Conn) error {
	for _, addr := range session.Peers(ctx, conn, withPort(l.o.Hosts[0])) {
		peer, err := l.o.Dial(ctx, addr, l.o.Connect)
		if err != nil {
			return fmt.Errorf("%w %s: the node %s does not answer, and may still apply increments of the stopped load: "+
				"resume when all nodes are up: %w", ErrTable, l.name, addr, err)
		}
		_ = peer.Close() // The handshake has shown that the node runs.
	}
	return clock.Sleep(ctx, cmp.Or(l.o.Linger, incrementTimeout))
}

// setCounters never repeats an increment whose outcome is unknown, because that increment may still arrive.
func (a *apart) setCounters(ctx context.Context, want, have *cells.Row, nulls []int) error {
	if have != nil && slices.ContainsFunc(have.Cells, func(c cells.Cell) bool { return slices.Contains(nulls, c.Column) }) {
		return wire.Errorf(wire.CodeInvalid, "a counter that has a value cannot become null: write 0, or pass --skip-nulls")
	}
	c := a.writer.Change(want, have, 0)
	if len(c.Statements) == 0 {
		return nil
	}
	return a.s.Write(ctx, &session.Write{Statements: c.Statements, Counter: true})
}

package load

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
)

// A counter can only be incremented. The loader reads each row, and adds the difference to the file's value, so that a
// second load changes nothing.

const countersNote = "the counters are set to the file's values, and not incremented by them"

// checkCounters refuses the loads that can't set a table's counters.
func (l *loader) checkCounters() error {
	switch {
	case !l.counters:
	case l.o.lent:
		return fmt.Errorf("%w %s: counters can be loaded only with the nodedb load command", ErrTable, l.name)
	case l.o.TTL > 0:
		return fmt.Errorf("%w: counters cannot have a TTL", ErrOptions)
	}
	return nil
}

// setCounters never repeats an increment whose outcome is unknown, because that increment may still arrive.
func (a *apart) setCounters(ctx context.Context, want *cells.Row) error {
	have, err := a.reader.Again(ctx, want)
	if err != nil {
		return err
	}
	c := a.writer.Change(want, have, 0)
	if len(c.Statements) == 0 {
		return nil
	}
	err = a.s.Write(ctx, &session.Write{Statements: c.Statements, Counter: true})
	if errors.Is(err, session.ErrUnknown) {
		return fmt.Errorf("%w; load the row again to set its counters", err)
	}
	return err
}

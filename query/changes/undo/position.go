package undo

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The events of a TRUNCATE have the position of the first change after it in the consumer's streams. That change is
// usually an empty marker, but it may be a write, and it may follow several truncations. With whole_rows, a position
// doesn't say which of these its event belongs to. This file looks them up in the log.

// changeAt returns the change that an event's position belongs to.
func (r *run) changeAt(ctx context.Context, text string) (row.ChangeID, error) {
	t := r.access.Table
	cursor, wholeRows, err := changefeed.CursorOf(t, text)
	if errors.Is(err, changes.ErrNoPosition) {
		return row.ChangeID{}, invalid(
			"%.100q is neither the name of a change, such as 1769853600000000-5e0f3a71, nor a position", text)
	}
	if err != nil {
		return row.ChangeID{}, invalid("Cannot undo %s: %v", text, err)
	}
	found := candidates{write: row.ChangeID{Time: cursor.ID.Time, Node: cursor.ID.Node}}
	truncates := cursor.Part == 0 || cursor.Part == changes.WholeTruncation
	if !truncates && !wholeRows {
		return found.write, nil
	}
	if len(truncationsUpTo(t, cursor.Time+schema.ClockMargin.Microseconds())) > 0 {
		switch event, err := r.eventAt(ctx, cursor.Position); {
		case errors.As(err, new(*changes.ExpiredError)) && truncates:
			found.truncations = truncationsUpTo(t, cursor.Time)
		case errors.As(err, new(*changes.ExpiredError)):
			return row.ChangeID{}, invalid("The change log of %s no longer tells whether the position %s belongs to "+
				"a TRUNCATE; name the event's source.txId instead", t.FullName(), text)
		case err != nil:
			return row.ChangeID{}, err
		case event != nil:
			found = event.candidates(t)
		}
	}
	return found.choose(t, text, truncates)
}

func truncationsUpTo(t *schema.Table, time int64) []row.ChangeID {
	return slices.DeleteFunc(truncations(t), func(id row.ChangeID) bool { return id.Time > time })
}

// candidates are the changes whose events may have one position.
type candidates struct {
	truncations []row.ChangeID // oldest first
	write       row.ChangeID   // zero at a marker
}

// choose returns the change of a position, unless that is ambiguous. truncates says that the event's op is "t".
func (c candidates) choose(t *schema.Table, position string, truncates bool) (row.ChangeID, error) {
	n, writes := len(c.truncations), !truncates && !c.write.IsZero()
	switch {
	case n == 0 && writes:
		return c.write, nil
	case n == 0:
		return row.ChangeID{}, invalid("The TRUNCATE at this position is not in the history of %s", t.FullName())
	case truncates, n == 1 && !writes:
		return c.truncations[n-1], nil
	}
	var names []string
	for _, id := range c.truncations {
		names = append(names, changes.NameOf(id)+" (TRUNCATE)")
	}
	if writes {
		names = append(names, changes.NameOf(c.write)+" (the next write)")
	}
	return row.ChangeID{}, invalid("The position %s may belong to several changes; name the event's source.txId instead, "+
		"or one of these: %s", position, strings.Join(names, ", "))
}

// loggedEvent is a change of the log with its decoded mutation.
type loggedEvent struct {
	changes.Event
	decoded row.Mutation
}

// isMarker reports whether a mutation only marks a TRUNCATE in the log.
func isMarker(m *row.Mutation) bool { return len(m.Key) == 0 }

func (e *loggedEvent) candidates(t *schema.Table) (c candidates) {
	for _, h := range t.Log.History {
		if h.Until != 0 && e.Former <= h.Base && h.Base < e.decoded.Storage {
			c.truncations = append(c.truncations, row.ChangeID{Time: h.Until})
		}
	}
	if !isMarker(&e.decoded) {
		c.write = row.ChangeID{Time: e.ID.Time, Node: e.ID.Node}
	}
	return c
}

// eventAt returns the change at a position, or nil. It reads the change's stream alone, because the change then reveals
// every truncation that it can reveal to any consumer.
func (r *run) eventAt(ctx context.Context, at changes.Position) (*loggedEvent, error) {
	if at.Time > r.stamp+schema.ClockMargin.Microseconds() { // a reader would wait for that time
		return nil, nil
	}
	for stream := range r.access.Table.Log.Streams {
		reader := r.Changes.Read(r.access.Table.Log, []int{stream}, changes.Cursor{Position: at}.Before(), at.Time)
		for done := false; !done; {
			page, err := reader.Next(ctx)
			if err != nil {
				return nil, err
			}
			if len(page.Events) > 0 && page.Events[0].Position == at {
				event := &loggedEvent{Event: page.Events[0]}
				_, err = event.decoded.Decode(event.Mutation)
				return event, err
			}
			done = page.Done || len(page.Events) > 0
		}
	}
	return nil, nil
}

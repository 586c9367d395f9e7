package changes

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A former replica keeps its outbox entries until it finds them in the log. After a loss, the log may lack them, and the
// writes that replaced them may be lost too. To publish such an entry would bring an overwritten or deleted row back.

// withoutLeftovers removes the changes from before the stream's last loss that no replica of their range has. Their
// holders delete them at the end of the round.
func (r *round) withoutLeftovers(changes []Change) []Change {
	lost := r.table.Log.LostUpTo(r.stream.Index)
	place, _, _ := r.view.PlacementOf(r.table)
	return slices.DeleteFunc(changes, func(c Change) bool {
		if c.ID.Time > lost {
			return false
		}
		_, token, _ := row.MutationPlace(c.Mutation)
		e, set := r.entryOf(c.ID), place.Replicas(token, row.MutationKey(c.Mutation))
		e.logged = !slices.ContainsFunc(e.holders, func(n *vnodes.Node) bool { return set.Contains(n.ID) })
		return e.logged
	})
}

// DropLeftovers deletes the entries of a range that precede a loss, before this node becomes a replica of the range
// again. losing lists the streams whose loss is not recorded yet.
func (s *Service) DropLeftovers(log *schema.ChangeLog, span vnodes.Range, losing []int) error {
	for i := log.StreamOf(span.Start + 1); i <= log.StreamOf(span.End); i++ {
		through := EndOf(log.LostUpTo(i)).ID
		if slices.Contains(losing, i) {
			through = endOfLog.ID
		}
		if err := s.dropEntries(outbox.Stream{Log: log.Storage, Index: i}, span, through); err != nil {
			return err
		}
	}
	return nil
}

// dropEntries deletes a stream's entries that are in a range, up to an id.
func (s *Service) dropEntries(stream outbox.Stream, span vnodes.Range, through row.ChangeID) error {
	for after := (row.ChangeID{}); ; {
		page, err := s.Outbox.Read(stream, after, through, maxBatchBytes)
		var ids []row.ChangeID
		var size int64
		for _, m := range page.Mutations {
			after = row.MutationID(m)
			if _, token, _ := row.MutationPlace(m); span.Holds(token, row.MutationKey(m)) {
				ids, size = append(ids, after), size+int64(len(m))
			}
		}
		if err == nil && len(ids) > 0 {
			err = s.Outbox.Delete(stream, ids, size)
		}
		if err != nil || !page.Cut {
			return err
		}
	}
}

package metalog

import "github.com/nodedb/nodedb/vnodes/schema"

// SpanEntry returns the entry that begins or cancels moves of an ordered table's spans. It ends like any other change of
// the ring, with EntrySettle.
func SpanEntry(t *schema.Table, change schema.SpanChange) *Entry {
	change.Table = t.ID
	ch := schema.Change{Op: schema.AlterTable, Keyspace: t.Keyspace, Name: t.Name, More: schema.More{Spans: &change}}
	return &Entry{Kind: EntryMove, Change: ch.Append(nil)}
}

// moveSpans completes next, which has a new ring epoch. That epoch fences the requests that went by the former spans.
func moveSpans(s, next *State, ch *schema.Change) (_ *State, err error) {
	if ring := ch.More.Spans.Ring; ring != 0 && ring != s.RingEpoch {
		return nil, invalid("the spans were chosen for the ring of epoch %d, which is now at epoch %d", ring, s.RingEpoch)
	}
	if next.Catalog, err = s.Catalog.MoveSpans(ch, s.Epoch+1); err != nil {
		return nil, err
	}
	return next, nil
}

package changes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A publisher's own datacenter usually has every entry. So replicas in other datacenters return only the ids and sizes
// of theirs, and are asked again only for a page with an entry that no other reply has.

// abbreviate cuts a reply's entries off behind their ids.
func (r *reply) abbreviate() {
	for _, page := range []*outbox.Page{&r.Old, &r.New} {
		for i, m := range page.Mutations {
			r.Sizes, page.Mutations[i] = append(r.Sizes, len(m)), m[:loggedMutationFixed]
		}
	}
}

func (r *reply) abbreviated() bool { return len(r.Sizes) > 0 }

// wholeEntries is what the replies that aren't abbreviated have.
type wholeEntries struct {
	byID map[row.ChangeID][]byte // the largest copy
	cut  row.ChangeID            // where the first of their pages ends that was cut; zero: none was
}

func wholeEntriesOf(replies []answered) wholeEntries {
	w := wholeEntries{byID: map[row.ChangeID][]byte{}}
	for _, a := range replies {
		if a.abbreviated() {
			continue
		}
		for _, m := range slices.Concat(a.Old.Mutations, a.New.Mutations) {
			if id := row.MutationID(m); len(m) > len(w.byID[id]) {
				w.byID[id] = m
			}
		}
		if n := len(a.New.Mutations); a.New.Cut && n > 0 {
			if last := row.MutationID(a.New.Mutations[n-1]); w.cut.IsZero() || last.Compare(w.cut) < 0 {
				w.cut = last
			}
		}
	}
	return w
}

// expand gives an abbreviated reply its entries back, unless one is missing. A copy that is smaller than the whole one
// gets only its size right, because a round uses the largest copy. Entries behind a cut wait for the next round.
func (w wholeEntries) expand(r *reply) {
	all := slices.Concat(r.Old.Mutations, r.New.Mutations)
	if len(all) != len(r.Sizes) {
		return
	}
	old, cut := len(r.Old.Mutations), r.New.Cut
	for i, m := range all {
		id := row.MutationID(m)
		if i >= old && !w.cut.IsZero() && id.Compare(w.cut) > 0 {
			all, cut = all[:i], false // the round ends at w.cut, and this page is complete up to there
			break
		}
		if r.Sizes[i] < loggedMutationFixed || r.Sizes[i] > len(w.byID[id]) {
			return
		}
		all[i] = w.byID[id][:r.Sizes[i]]
	}
	r.Old.Mutations, r.New.Mutations, r.New.Cut, r.Sizes = all[:old], all[old:], cut, nil
}

// expandAll replaces abbreviated replies by whole ones. It asks one replica again at first, because the others of a
// datacenter mostly have the same entries.
func (s *Service) expandAll(ctx context.Context, replies []answered, ask request, timeout time.Duration) (_ []answered, err error) {
	ask.Brief = false
	for most := 1; slices.ContainsFunc(replies, answered.abbreviated); most = len(replies) {
		whole := wholeEntriesOf(replies)
		var again []*vnodes.Node
		for _, a := range replies {
			if a.abbreviated() {
				whole.expand(a.reply)
			}
			if a.abbreviated() && len(again) < most {
				again = append(again, a.node)
			}
		}
		if len(again) == 0 {
			break
		}
		more, failed := s.askAll(ctx, again, ask, timeout)
		replies = slices.DeleteFunc(replies, func(a answered) bool { return slices.Contains(again, a.node) })
		replies = append(replies, slices.DeleteFunc(more, answered.abbreviated)...)
		err = errors.Join(err, failed)
	}
	return replies, err
}

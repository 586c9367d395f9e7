package changes

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/vnodes"
)

// merged returns a round that has read the outboxes up to the time 100.
func merged(replies ...*reply) *round {
	r := &round{through: EndOf(100)}
	for _, one := range replies {
		r.replies = append(r.replies, answered{new(vnodes.Node), one})
	}
	r.merge()
	return r
}

func TestMergeGivesEachEntryOnceWithItsHolders(t *testing.T) {
	random := rand.New(rand.NewPCG(4, 4))
	for range 200 {
		replies := []*reply{{}, {}, {}}
		var want []entry
		var holders [][]int // for each entry, by their places in replies
		for time := int64(1); time <= 10; time++ {
			e, has := entry{id: idAt(time)}, []int(nil)
			for i, r := range replies {
				if random.IntN(2) == 0 {
					continue
				}
				m, page := changeAt(time, 1, random.IntN(4)).Mutation, &r.New
				if time <= 3 {
					page = &r.Old
				}
				page.Mutations, has, e.sizes = append(page.Mutations, m), append(has, i), append(e.sizes, len(m))
				if len(m) > len(e.mutation) { // a shorter copy lacks what its replica has purged
					e.mutation = m
				}
			}
			if has != nil {
				want, holders = append(want, e), append(holders, has)
			}
		}
		r := merged(replies...)
		if len(r.entries) != len(want) {
			t.Fatalf("%d entries, want %d", len(r.entries), len(want))
		}
		for i, e := range r.entries {
			isHolder := func(n *vnodes.Node, place int) bool { return n == r.replies[place].node }
			if e.id != want[i].id || !bytes.Equal(e.mutation, want[i].mutation) || !slices.Equal(e.sizes, want[i].sizes) ||
				!slices.EqualFunc(e.holders, holders[i], isHolder) || r.entryOf(e.id) != &r.entries[i] {
				t.Fatalf("got %+v, want %+v from the replicas %v", e, want[i], holders[i])
			}
		}
	}
}

func TestMergeEndsAtTheFirstPageThatWasCut(t *testing.T) {
	cut := func(page outbox.Page) outbox.Page { page.Cut = true; return page }
	for _, c := range []struct {
		name          string
		replies       []*reply
		through       Position
		busy, backlog bool
	}{
		{"empty", []*reply{{}, {}}, EndOf(100), false, false},
		{"only later entries", []*reply{{}, {New: outbox.Page{Later: true}}}, EndOf(100), true, false},
		{"whole pages", []*reply{{New: outboxPage(10)}, {New: outboxPage(20)}}, EndOf(100), true, false},
		{"old entries cut", []*reply{{Old: cut(outboxPage(1)), New: outboxPage(20)}}, EndOf(100), true, true},
		{"new entries cut", []*reply{{New: cut(outboxPage(10, 20))}, {New: cut(outboxPage(30))}}, onTime(idAt(20)), true, true},
	} {
		if r := merged(c.replies...); r.through != c.through || r.busy != c.busy || r.backlog != c.backlog {
			t.Errorf("%s: through %v, busy %v, backlog %v", c.name, r.through, r.busy, r.backlog)
		}
	}
}

func TestEntriesAfterTheWatermarkArePublishedOnTime(t *testing.T) {
	r := merged(&reply{New: outboxPage(20)}, &reply{New: outboxPage(10, 20)})
	r.head.Watermark = EndOf(9)
	got, err := r.unpublished(t.Context())
	if want := []Change{changeAt(10, 1, 1), changeAt(20, 1, 1)}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

package changes

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/coordinator/outbox"
)

func TestAbbreviatedRepliesGiveTheSameEntries(t *testing.T) {
	random, expanded := rand.New(rand.NewPCG(6, 6)), 0
	randomReply := func(oneIn int) *reply {
		r := &reply{New: outbox.Page{Cut: random.IntN(3) == 0}}
		for time := range int64(3 + random.IntN(3)) {
			page := &r.New
			if time == 0 {
				page = &r.Old
			}
			if random.IntN(oneIn) > 0 {
				page.Mutations = append(page.Mutations, changeAt(time+1, 1, 5+min(random.IntN(8), 1)).Mutation)
			}
		}
		return r
	}
	published := func(r *round) (all [][]any) {
		for _, e := range r.entries {
			if !onTime(e.id).after(r.through) {
				all = append(all, []any{e.mutation, e.sizes})
			}
		}
		return append(all, []any{r.through})
	}
	for range 500 {
		near, far := randomReply(10), randomReply(3)
		brief := *far
		brief.Old.Mutations, brief.New.Mutations = slices.Clone(far.Old.Mutations), slices.Clone(far.New.Mutations)
		if brief.abbreviate(); brief.check() != nil {
			t.Fatal(brief.check())
		}
		if wholeEntriesOf([]answered{{reply: near}}).expand(&brief); brief.abbreviated() {
			continue
		}
		expanded++
		if got, want := published(merged(&brief, near)), published(merged(far, near)); !reflect.DeepEqual(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
	if expanded < 100 || expanded == 500 {
		t.Errorf("%d of 500 replies were expanded", expanded)
	}
}

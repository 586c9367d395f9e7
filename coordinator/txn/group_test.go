package txn

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestASharedRoundReadsTheRangesOfAllMembers(t *testing.T) {
	var group []*member
	for _, bounds := range []string{"ab", "ad", "bc", "ce", "fg", "f", "hi"} {
		s := storeapi.Slice{Start: []byte(bounds[:1])}
		if len(bounds) > 1 {
			s.End = []byte(bounds[1:])
		}
		group = append(group, &member{r: &ConditionalRequest{Spec: storeapi.ReadSpec{Slices: []storeapi.Slice{s}}}})
	}
	if got, want := fmt.Sprintf("%s", specOf(group).Slices), "[{a e} {f }]"; got != want {
		t.Errorf("got the slices %s, want %s", got, want)
	}
}

package txn

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestASharedRoundReadsTheRangesOfAllMembers(t *testing.T) {
	var group []*member
	for _, bounds := range []string{"ab", "ad", "bc", "ce", "fg", "f", "hi"} {
		s := storage.Slice{Start: []byte(bounds[:1])}
		if len(bounds) > 1 {
			s.End = []byte(bounds[1:])
		}
		group = append(group, &member{r: &ConditionalRequest{Spec: storage.ReadSpec{Slices: []storage.Slice{s}}}})
	}
	if got, want := fmt.Sprintf("%s", specOf(group).Slices), "[{a e} {f }]"; got != want {
		t.Errorf("got the slices %s, want %s", got, want)
	}
}

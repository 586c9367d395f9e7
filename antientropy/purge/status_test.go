package purge

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/vnodes/row"
)

func TestSumsThatLackANodeAreMarked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		st := c.State()
		table := tablesOf(st)[0]
		answer := func(counted int64) report {
			return report{Life: 1, byTable: map[row.StorageID]tableReport{table.Storage: {Counted: counted}}}
		}
		for name, want := range map[string]struct {
			second     report
			partial    bool
			unreported []string
		}{
			"counted":     {answer(1), false, nil},
			"not counted": {answer(0), true, nil},
			"no answer":   {report{err: errors.New("down")}, true, []string{st.Members[1].Address}},
		} {
			got := c.members[0].purger.tableStatus(newSurvey(st, []report{answer(1), want.second}), table)
			if got.Partial != want.partial || !slices.Equal(got.Unreported, want.unreported) {
				t.Errorf("%s: partial is %v, and unreported %v", name, got.Partial, got.Unreported)
			}
		}
	})
}

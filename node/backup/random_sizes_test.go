package backup

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 1, "TestRestoredDatabasesEqualTheirDumps", "TestRestoreToEachMoment",
		"TestRestoreCountsHiddenRows", "TestRowsOfReplicasAreMergedBeforeTheyCount", "TestRestoreKeepsRollups",
		"TestRestoreKeepsTheValuesThatOnlySQLHas", "TestRestoreOfABucketToATime",
		"TestMergeDoesNotMixVersionsOfAnObject", "TestUndoLeavesObjectsWhole")
}

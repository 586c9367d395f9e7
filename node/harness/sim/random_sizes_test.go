package sim

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

// These cross thresholds for which the tables of the whole-product test are too small, or their replicas too similar.
func TestWithRandomSizes(t *testing.T) {
	sizetest.RerunBy(t, startStill, 1, "TestGlobalIndexPages", "TestVersionsAreThePastRows", "TestOneRowOfThePast",
		"TestViewOfAReplicaThatMissedWrites", "TestIndexOfStaticsOnReplicasThatDiffer", "TestColumnarCacheChangesNoAnswer")
}

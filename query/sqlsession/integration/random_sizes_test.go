package integration

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 2, "TestATransactionSeesWhatCommitsWouldHaveLeft", "TestEachKindOfIndexFindsBufferedWrites",
		"TestABatchActsLikeItsRowsOneByOne", "TestABuildBesideWriters",
		"TestLargeDeleteWithATimestamp")
}

package oracle

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 1, "TestCases", "TestRecordedCalls", "TestCatalog", "TestCollations", "TestStoredValues",
		"TestQueriesOfStoredValues", "TestAccessPathsChangeNoAnswer")
}

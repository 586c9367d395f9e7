package load

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 2, "TestRoundTrip", "TestLastRowWins", "TestCompressedFiles", "TestCreateFromParquet",
		"TestCreateFromFiles", "TestLoadCSV", "TestLoadNDJSON", "TestRejects",
		"TestShuffledRowsKeepTheirValues", "TestProseOfOtherWriters",
		"TestBulkLoadEqualsSingleWrites", "TestInterruptedBulkLoadResumes")
}

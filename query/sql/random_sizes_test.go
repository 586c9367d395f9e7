package sql_test

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

// bySizes chooses an amount of data or of rounds. Random sizes cross their thresholds sooner, and a row costs more.
func bySizes(normal, random int) int {
	if sizes.Current() == "" {
		return normal
	}
	return random
}

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 1, "TestAnswers", "TestTimeSeriesAnswers", "TestRandomJoinsAreTheSameWhereverTheyRun",
		"TestShufflesChangeNoAnswer", "TestBlocksAreNeverStale", "TestEqualValuesGroupAndJoinAcrossNodes")
}

package integration

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// bySizes chooses an amount of data or of rounds. Random sizes cross their thresholds sooner, and a row costs more.
func bySizes(normal, random int) int {
	if sizes.Current() == "" {
		return normal
	}
	return random
}

func TestWithRandomSizes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Run("sql", func(t *testing.T) {
		sizetest.Rerun(t, 1, "TestAnswers", "TestTimeSeriesAnswers", "TestRandomJoinsAreTheSameWhereverTheyRun",
			"TestShufflesChangeNoAnswer", "TestBlocksAreNeverStale", "TestEqualValuesGroupAndJoinAcrossNodes",
			"TestPagesContinueWithoutTheirCursor")
	})
	t.Run("pgwire", func(t *testing.T) {
		sizetest.Rerun(t, 2, "TestAsPostgreSQL", "TestDatabaseAsPostgreSQL", "TestWritesInsideWith",
			"TestCopyRoundTrips", "TestValuesComeBack", "TestArraysAndJSONComeBack", "TestOwnWrites",
			"TestACursorLocksOnlyTheRowsThatItHasReturned")
	})
	t.Run("session", func(t *testing.T) {
		sizetest.Rerun(t, 2, "TestATransactionSeesWhatCommitsWouldHaveLeft", "TestEachKindOfIndexFindsBufferedWrites",
			"TestABatchActsLikeItsRowsOneByOne", "TestABuildBesideWriters",
			"TestLargeDeleteWithATimestamp", "TestNoLimitLosesAnUpdate",
			"TestManyRowsAreLoadedAndSaved", "TestRowsInAnyOrderAreWrittenAfterAWait",
			"TestARowThatWasNotLoadedIsSaved", "TestNoLimitHidesTheChangeOfALockedRow")
	})
	t.Run("dynamodb", func(t *testing.T) {
		sizetest.Rerun(t, 1, "TestTranscripts", "TestQueriesAndScansMatchAModel",
			"TestExportsAreLoadedAndUnloadedUnchanged")
	})
	t.Run("prometheus", func(t *testing.T) {
		sizetest.Rerun(t, 1, "TestWhatPrometheusAnswers", "TestTablesThatUsersMade")
	})
}

package integration

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestWithRandomSizes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Run("load", func(t *testing.T) { sizetest.Rerun(t, 2, "TestProseSurvivesUnloadAndLoad", "TestLoadGeneratesKeys") })
	t.Run("values", func(t *testing.T) { sizetest.Rerun(t, 1, "TestEveryTypeThroughEveryInterface") })
}

package storage_test

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	t.Setenv("RAPID_CHECKS", "25")
	sizetest.Rerun(t, 1, "TestEngineAgainstTwin")
}

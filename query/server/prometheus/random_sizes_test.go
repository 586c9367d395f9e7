package prometheus_test

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 1, "TestWhatPrometheusAnswers", "TestTablesThatUsersMade")
}

package formats

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sizes/sizetest"
)

func TestWithRandomSizes(t *testing.T) {
	sizetest.Rerun(t, 2, "TestPeople", "TestWorkbook", "TestParquet", "TestCSVRoundTrip", "TestObjects",
		"TestProseBeyondTheSample", "TestParquetSamples", "TestParquetKeepsTypes", "TestOtherBytesAreRefusedWhenTheFileIsOpened")
}

// Package faults runs the fault table (../../DESIGN.md) on real processes, under the workloads and checkers of package
// history. The table names the test of each row. It has tests only. Start reading at TestKillingOneNodeLosesNoWrite.
package faults

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }

// Package operations does to real processes what operators do: it starts, grows, secures, monitors, repairs and backs up
// clusters. It has tests only. Start reading at TestGrowFromOne.
package operations

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }

// Package manual types the commands of the README and of docs/ into real processes. It has tests only. Start reading at
// TestManual.
package manual

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }

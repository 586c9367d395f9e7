// Package imports runs nodedb load, unload and import against real processes. It has tests only. Start reading at
// TestLoad.
package imports

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }

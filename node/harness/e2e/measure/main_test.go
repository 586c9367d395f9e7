// Package measure has the benchmarks on real processes, which node/bench/DESIGN.md lists. Each runs once, for
// minutes, and reports its own metrics. Start reading at BenchmarkIdleWithData.
package measure

import (
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

func TestMain(m *testing.M) { e2e.Main(m) }

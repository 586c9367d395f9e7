package conformance

import (
	"runtime/debug"
	"testing"
)

// TestMain has the garbage collected less often. These tests have small heaps, and collecting took much of their time.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

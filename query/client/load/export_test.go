package load

import "testing"

// UseCheckpoints lets a test's small files have several checkpoints. The test must leave no increment in flight.
func UseCheckpoints(t *testing.T, bytes int64) {
	checkpoint, sorted, pause := checkpointBytes, sortedBytes, incrementTimeout
	t.Cleanup(func() { checkpointBytes, sortedBytes, incrementTimeout = checkpoint, sorted, pause })
	checkpointBytes, sortedBytes, incrementTimeout = bytes, bytes, 0
}

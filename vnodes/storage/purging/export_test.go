package purging

// This file shows the tests, which need a whole engine and so lie outside the package, what they look into.

var (
	SweepLooked = sweepLooked
	SweepRead   = sweepRead
)

// Package integration tests the PostgreSQL port on whole nodes. Start reading at transcript_test.go.
//
// Beside the unit tests of pgwire, these tests would make Go compile every package between it and node again.
package integration

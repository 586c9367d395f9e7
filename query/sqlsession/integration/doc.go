// Package integration tests SQL sessions on whole nodes. Start reading at connection_test.go.
//
// Beside the unit tests of sqlsession, these tests would make Go compile every package between it and node again.
package integration

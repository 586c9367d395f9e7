// Package kinds tests every kind of table on real processes. It has only tests.
//
// Start reading at fixtures, in fixtures_test.go: each creates, writes and reads one kind of table through that kind's
// own protocol. TestMatrix runs every operation of vnodes/schema's rules on every fixture. TestDisasterDrill backs all
// of them up under load, destroys the cluster, and restores it.
package kinds

// Package integration tests nodes from outside, as users' tests do: through package nodetest, the drivers and the
// commands. It has only tests. They share one package, because each test binary with a node takes seconds to link.
// Start reading at nodetest_test.go and TestEveryTypeThroughEveryInterface.
package integration

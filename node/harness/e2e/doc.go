// Package e2e is what the tests on real nodedb processes share: it builds the binary, starts and kills nodes on loopback
// addresses, and sends them statements and commands. The tests are in its folders, by subject; DESIGN.md lists them.
// Start reading at Main and StartCluster.
package e2e

// Package hosts tests multi-machine clusters, set up from empty hosts with the commands in docs/operations/cluster.md.
// Each machine is a network namespace with a separate hostname, home directory and processes; the machines share only a
// bridge and the blob store. The tests need Linux and root.
//
// It also tests "weir bench network", which builds its hosts in the same way.
//
// Start with newLAN and setUpCluster. Set WEIR_TEST_BINARY to test a binary that is already built.
package hosts

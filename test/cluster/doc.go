// Package cluster tests whole clusters (coordinators, agents and tasks) in one process, with an in-memory network and
// virtual time. Every sleep and deadline uses the fake clock of testing/synctest, so a busy machine slows the tests
// down but does not make them time out.
//
// Start with newCluster, and with launcher, which runs tasks as goroutines.
package cluster

// Package mutation checks that the tests detect realistic bugs in the control plane, the training protocol and the
// libraries that compute results.
//
// mutants_test.go has the mutants of the queue, the step cache, rollouts and failure detection, access_test.go those of
// permissions and teams, and libraries_test.go those of libraries such as trees and SQL queries. Each replaces a piece of
// source text and names a test that must then fail. Those in protocol_mutants_test.go may replace several, and the
// simulator must fail with the seed that is recorded for each. regressions_test.go has the protocol bugs that are too
// rare for that.
//
// Mutants are applied with "go test -overlay", so the working tree is never changed. "make test" only checks that each
// still applies; "make soak" builds and runs them all. To run some:
//
//	WEIR_SOAK=1 go test -v ./test/mutation -run TestMutantsAreCaught/queue
//	WEIR_SOAK=1 go test -v ./test/mutation -run TestProtocolMutantsAreCaught//C7
//
// When a change to the code breaks a mutant, rewrite the mutant so that it introduces the same bug.
package mutation

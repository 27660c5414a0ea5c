// Package mutation checks that the tests detect realistic bugs in permissions, teams, the queue, the step cache,
// rollouts and failure detection.
//
// Those mutants are in mutants_test.go. libraries_test.go has more for the libraries that compute results, such as trees
// and SQL queries.
//
// Each mutant replaces a piece of source text and names a test that must then fail. Mutants are applied with
// "go test -overlay", so the working tree is never changed. "make test" only checks that each still applies; "make soak"
// builds and runs them all. To run some:
//
//	WEIR_SOAK=1 go test -v ./test/mutation -run TestMutantsAreCaught/queue
//
// When a change to the code breaks a mutant, rewrite the mutant so that it introduces the same bug.
package mutation

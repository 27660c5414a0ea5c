// Package released tests that today's code reads the models and datasets of all releases as those releases did.
//
// Each recording in testdata was written by a cluster of the release that it names, from the inputs in testdata/sources.
// Never edit a recording, or a file in testdata/sources/data. To record those that do not exist yet, run this with the Python
// of 'make test-python':
//
//	go test ./test/released -timeout 2h -run TestPythonRecord -record
package released

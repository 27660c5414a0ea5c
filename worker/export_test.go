package worker

import "testing"

// HashInPlace makes workers treat every model as too large to copy for a digest, until the end of a test.
func HashInPlace(t *testing.T) {
	old := maxCopiedParameters
	maxCopiedParameters = 0
	t.Cleanup(func() { maxCopiedParameters = old })
}

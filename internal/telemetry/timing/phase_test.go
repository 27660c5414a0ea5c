package timing

import "testing"

func TestCopiesAndSumsInterruptComputation(t *testing.T) {
	for p := range NumPhases {
		if Foremost(1<<p, NumPhases) != p {
			t.Errorf("%v has no precedence", p)
		}
	}
	for _, p := range []Phase{Copy, Sum} {
		if Foremost(1<<Compute|1<<p, Other) != p || Foremost(1<<Validate|1<<p, Other) != Validate {
			t.Errorf("%v must interrupt computation, but not validation", p)
		}
	}
}

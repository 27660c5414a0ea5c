package invariant

import "testing"

func TestViolationsPanicWithTheirRule(t *testing.T) {
	for name, c := range map[string]struct {
		assert func()
		want   any
	}{
		"true condition":  {func() { Check(true, "C7") }, nil},
		"false condition": {func() { Check(false, "C7") }, "invariant: rule C7 is violated; report this as a bug in Weir"},
		"equal values":    {func() { Equal(3, 3, "P1") }, nil},
		"unequal values":  {func() { Equal(2, 3, "P1") }, "invariant: rule P1 is violated: got 2, want 3; report this as a bug in Weir"},
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if got := recover(); got != c.want {
					t.Errorf("got the panic %v, want %v", got, c.want)
				}
			}()
			c.assert()
		})
	}
}

func TestCostlyChecksRunInTests(t *testing.T) {
	if !Costly {
		t.Error("the costly checks are off")
	}
}

func TestAssertionsDoNotAllocate(t *testing.T) {
	version := uint64(1 << 40) // Small integers convert to an interface without an allocation.
	allocations := testing.AllocsPerRun(10, func() {
		version++
		Check(version > 0, "P3")
		Equal(version, version, "P3")
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}

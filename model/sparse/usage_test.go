package sparse

import "testing"

func TestCountsSaturateWithoutChangingTheOwner(t *testing.T) {
	for _, owner := range []Owner{NoOwner, 1, MaxOwner} {
		sum := AddStepCounts(StepCount(MaxStepCount-1, owner), StepCount(1<<30, owner))
		if sum != StepCount(MaxStepCount, owner) || AddStepCounts(0, sum) != sum || AddStepCounts(StepCount(2, owner), StepCount(3, owner)) != StepCount(5, owner) {
			t.Errorf("owner %d: the sum is %#x", owner, sum)
		}
		if total := Total(5).Add(sum).Add(sum); total.References() != 5+2*MaxStepCount || total.Owner() != owner {
			t.Errorf("owner %d: the total is %#x", owner, total)
		}
	}
}

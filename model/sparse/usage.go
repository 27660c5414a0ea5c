package sparse

// A key is a hash, so it does not show which category it belongs to. The count of its references therefore carries its
// Owner (S11), in the upper bits:
//
//	where                    type    references  owner
//	in one training step     uint32  bits 0-21   bits 22-31
//	in all steps of a row    uint64  bits 0-47   bits 48-57

// Owner identifies the categories that use a row; see model.Model.Owners.
type Owner uint16

const (
	// NoOwner is the owner of a row whose category was not recorded.
	NoOwner Owner = 0
	// MaxOwner is the largest owner.
	MaxOwner Owner = 1<<(32-stepBits) - 1

	stepBits  = 22
	totalBits = 48
	// MaxStepCount is the number of references at which the count of a training step saturates.
	MaxStepCount = 1<<stepBits - 1
	maxTotal     = 1<<totalBits - 1
)

// StepCount returns the count of a key in one training step.
func StepCount(references uint32, owner Owner) uint32 {
	return min(references, MaxStepCount) | uint32(owner)<<stepBits
}

// StepOwner returns the owner in a result of StepCount.
func StepOwner(count uint32) Owner { return Owner(count >> stepBits) }

// AddStepCounts returns the sum of two counts of the same key. Either may be 0.
func AddStepCounts(a, b uint32) uint32 {
	return min(a&MaxStepCount+b&MaxStepCount, MaxStepCount) | (a|b)&^MaxStepCount
}

// Total is the count of a key over all training steps, as in Rows.Counts.
type Total uint64

// References returns how often the key has occurred.
func (t Total) References() uint64 { return uint64(t & maxTotal) }

// Owner returns the owner of the key.
func (t Total) Owner() Owner { return Owner(t >> totalBits) }

// WithOwner returns the total with another owner.
func (t Total) WithOwner(owner Owner) Total { return t&maxTotal | Total(owner)<<totalBits }

// Add returns the total after a training step. It takes the step's owner, so a row without one gets it at its next use.
func (t Total) Add(stepCount uint32) Total {
	return (t + Total(stepCount&MaxStepCount)).WithOwner(StepOwner(stepCount))
}

// Pinned is the value of Rows.Used for a row that never expires. No training job reaches that version.
const Pinned = 1 << 62

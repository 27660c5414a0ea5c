package optim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Precisions are the storage formats of a table's values. Package shard implements them.
var Precisions = []string{"fp32", "fp16", "bf16"}

// TableSpec configures the storage of an embedding table. The zero value creates a row at its first update and keeps it
// forever, in full precision.
type TableSpec struct {
	// Optimizer updates the rows. Without a name, the dense optimizer is used.
	Optimizer Spec `json:"optimizer,omitzero"`
	// AdmitAfter is the number of references that a key needs before it gets a row. 0 is equivalent to 1.
	AdmitAfter int `json:"admit_after,omitempty"`
	// ExpireAfter is the number of versions after which an unreferenced row is deleted; 0 means never.
	ExpireAfter int `json:"expire_after,omitempty"`
	// Precision is the storage format of the values: "fp32" (or empty), "fp16" or "bf16". Optimizer state is always
	// fp32.
	Precision string `json:"precision,omitempty"`
	// Memory limits the size of the rows over all partitions, in bytes; 0 means no limit.
	Memory int64 `json:"memory,omitempty"`
	// Disk spills the least recently used rows to disk when they exceed Memory.
	Disk bool `json:"disk,omitempty"`
	// Clock is the number of training steps before version 0, after a warm start. It is added to versions wherever rows
	// depend on them: for their last use, their expiry and their rounding.
	Clock uint64 `json:"-"`
	// NarrowsNewRows makes new rows start near 0. A warm start sets it if it adds a category to a factorization machine (E12).
	NarrowsNewRows bool `json:"-"`
}

// New validates the spec and returns the optimizer for the rows. dense is the optimizer of the other parameters.
func (s TableSpec) New(dense Spec) (Optimizer, error) {
	if s.Precision != "" && !slices.Contains(Precisions, s.Precision) {
		return Optimizer{}, fmt.Errorf("table: unknown precision %q (available: %s)", s.Precision, strings.Join(Precisions, ", "))
	}
	if s.Disk && s.Memory == 0 {
		return Optimizer{}, errors.New("table: 'disk' requires the 'memory' setting, which limits the size of the rows kept in RAM")
	}
	if s.Optimizer.Name == "" {
		return New(dense)
	}
	o, err := ForRows(s.Optimizer)
	if err != nil {
		return o, fmt.Errorf("table: %w", err)
	}
	return o, nil
}

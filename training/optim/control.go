package optim

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/kernel/raw"
)

// Control accompanies a gradient and determines how it is applied (rule P6). Tensors are numbered by their position in
// the flat vector. A nil Control means that every tensor has a gradient and is updated as the Spec defines. A Control
// is immutable once it is part of a contribution.
type Control struct {
	// Absent lists the tensors without a gradient in ascending order. Their values and optimizer state do not change.
	Absent []int `json:"absent,omitempty"`
	// Groups has the hyperparameters of this step, and GroupOf the index of each tensor's group. Only replica 0 sets
	// these and Writes.
	Groups  []Group `json:"groups,omitempty"`
	GroupOf []int   `json:"group_of,omitempty"`
	// Writes replace values before the update, even if the step is skipped.
	Writes []Write `json:"writes,omitempty"`
	// Summed is a range of running averages that are not averaged but replaced by the sum of the gradients, even if the
	// step is skipped. A replica can store an exact value there if all other replicas send -0 for it. Unlike a Write,
	// this needs no further memory.
	Summed Range `json:"summed,omitzero"`
}

// Range is the values [First, First+Count) of a vector.
type Range struct {
	First int `json:"first"`
	Count int `json:"count"`
}

// Within returns the part of r in [first, end), relative to first. It is zero if there is none.
func (r Range) Within(first, end int) Range {
	from, to := max(r.First, first), min(r.First+r.Count, end)
	if from >= to {
		return Range{}
	}
	return Range{First: from - first, Count: to - from}
}

// Write replaces the values [First, First+Count) of a vector.
type Write struct {
	First  int       `json:"first"`
	Count  int       `json:"count"`
	Values []float32 `json:"-"`
}

// Merge returns the control for the sum of two gradients; left has the lower replicas. A tensor is absent only if it is
// absent from both. Merge is associative, so the result does not depend on which process adds which replicas.
func Merge(left, right *Control) *Control {
	if left == nil || len(left.Absent) == 0 {
		return left
	}
	merged := *left
	merged.Absent = slices.DeleteFunc(slices.Clone(left.Absent), func(tensor int) bool { return !right.isAbsent(tensor) })
	return &merged
}

func (c *Control) isAbsent(tensor int) bool {
	if c == nil {
		return false
	}
	_, found := slices.BinarySearch(c.Absent, tensor)
	return found
}

// group returns the hyperparameters of a tensor, or nil if the control has none.
func (c *Control) group(tensor int) *Group {
	if c == nil || tensor >= len(c.GroupOf) {
		return nil
	}
	return &c.Groups[c.GroupOf[tensor]]
}

// Validate checks a control from another process, for a vector of length values.
func (c *Control) Validate(length int) error {
	for i, tensor := range c.Absent {
		if tensor < 0 || (i > 0 && tensor <= c.Absent[i-1]) {
			return errors.New("the tensor indices in 'absent' must be non-negative and in ascending order")
		}
	}
	for _, group := range c.GroupOf {
		if group < 0 || group >= len(c.Groups) {
			return fmt.Errorf("parameter group index %d in 'group_of' is out of range (%d groups)", group, len(c.Groups))
		}
	}
	if r := c.Summed; r.First < 0 || r.Count < 0 || r.First > length-r.Count {
		return fmt.Errorf("invalid range in 'summed' (%d values at offset %d): it exceeds the vector length %d", r.Count, r.First, length)
	}
	end := 0
	for _, w := range c.Writes {
		if w.First < end || w.Count < 0 || w.First > length-w.Count {
			return fmt.Errorf("invalid entry in 'writes' (%d values at offset %d): the range overlaps the previous entry or exceeds the vector length %d",
				w.Count, w.First, length)
		}
		end = w.First + w.Count
	}
	return nil
}

// Encode returns the control for the values [first, end), with the positions of writes relative to first:
//
//	uint32   length of the JSON, little-endian
//	JSON     the Control
//	float32  the values of all writes, little-endian
func (c *Control) Encode(first, end int) []byte {
	part := *c
	part.Writes, part.Summed = nil, c.Summed.Within(first, end)
	for _, w := range c.Writes {
		if from, to := max(w.First, first), min(w.First+w.Count, end); from < to {
			part.Writes = append(part.Writes, Write{First: from - first, Count: to - from, Values: w.Values[from-w.First : to-w.First]})
		}
	}
	header, err := json.Marshal(&part)
	if err != nil {
		panic(fmt.Sprintf("optim: encode control: %v", err)) // Its numbers were read from JSON, so they are finite.
	}
	b := append(binary.LittleEndian.AppendUint32(nil, uint32(len(header))), header...)
	for _, w := range part.Writes {
		b = append(b, raw.Bytes(w.Values)...)
	}
	return b
}

// DecodeControl reads what Encode returned for length values. The result shares no memory with b.
func DecodeControl(b []byte, length int) (*Control, error) {
	if len(b) < 4 || uint64(binary.LittleEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, errors.New("control: truncated")
	}
	end := 4 + int(binary.LittleEndian.Uint32(b))
	c := new(Control)
	if err := json.Unmarshal(b[4:end], c); err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	if err := c.Validate(length); err != nil {
		return nil, fmt.Errorf("control: %w", err)
	}
	b = b[end:]
	for i := range c.Writes {
		w := &c.Writes[i]
		if w.Count > len(b)/4 {
			return nil, errors.New("control: truncated")
		}
		w.Values = make([]float32, w.Count)
		b = b[copy(raw.Bytes(w.Values), b):]
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("control: %d trailing bytes", len(b))
	}
	return c, nil
}

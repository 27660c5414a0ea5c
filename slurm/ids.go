package slurm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxIndices limits the number of tasks in a job array.
const MaxIndices = 1 << 17

// ParseIndices parses array indices such as "0-9:2,15%4", and returns them sorted and deduplicated. throttle is the
// number after "%", or 0.
func ParseIndices(text string) (indices []uint32, throttle uint32, err error) {
	invalid := fmt.Errorf("invalid array indices %q; use a form such as 0-15, 1,3,7, 0-15:4 or 0-99%%10", text)
	list, limit, hasThrottle := strings.Cut(text, "%")
	if hasThrottle {
		count, err := strconv.ParseUint(limit, 10, 31)
		if err != nil {
			return nil, 0, invalid
		}
		throttle = uint32(count)
	}
	for part := range strings.SplitSeq(list, ",") {
		span, stepText, hasStep := strings.Cut(part, ":")
		from, to, isRange := strings.Cut(span, "-")
		if !isRange {
			to = from
		}
		if !hasStep {
			stepText = "1"
		}
		first, firstErr := strconv.ParseUint(from, 10, 31)
		last, lastErr := strconv.ParseUint(to, 10, 31)
		step, stepErr := strconv.ParseUint(stepText, 10, 31)
		if cmp.Or(firstErr, lastErr, stepErr) != nil || last < first || step == 0 || (hasStep && !isRange) {
			return nil, 0, invalid
		}
		if uint64(len(indices))+(last-first)/step >= MaxIndices {
			return nil, 0, fmt.Errorf("%q has more than %d indices", text, MaxIndices)
		}
		for index := first; index <= last; index += step {
			indices = append(indices, uint32(index))
		}
	}
	slices.Sort(indices)
	return slices.Compact(indices), throttle, nil
}

// FormatIndices is the inverse of ParseIndices.
func FormatIndices(indices []uint32, throttle uint32) string {
	var parts []string
	if step := commonStep(indices); step > 1 && len(indices) > 5 { // Slurm lists shorter sequences individually.
		parts = []string{fmt.Sprintf("%d-%d:%d", indices[0], indices[len(indices)-1], step)}
		indices = nil
	}
	for len(indices) > 0 {
		count := 1
		for count < len(indices) && indices[count] == indices[0]+uint32(count) {
			count++
		}
		part := fmt.Sprint(indices[0])
		if count > 1 {
			part += fmt.Sprint("-", indices[count-1])
		}
		parts, indices = append(parts, part), indices[count:]
	}
	if throttle > 0 {
		return fmt.Sprintf("%s%%%d", strings.Join(parts, ","), throttle)
	}
	return strings.Join(parts, ",")
}

// commonStep returns the constant difference between adjacent indices, or 0 if it varies.
func commonStep(indices []uint32) (step uint32) {
	for i := 1; i < len(indices); i++ {
		if i > 1 && indices[i]-indices[i-1] != step {
			return 0
		}
		step = indices[i] - indices[i-1]
	}
	return step
}

// JobID identifies a job, an array or some of its tasks, and optionally a step: 17, 17_3, 17_[1-4], 17.batch.
type JobID struct {
	Number uint64
	// Indices lists the selected array tasks in ascending order. Empty means all.
	Indices []uint32
	// Step is a number, "batch" or "extern". Empty means the job itself.
	Step string
}

func (id JobID) String() string {
	text := strconv.FormatUint(id.Number, 10)
	if len(id.Indices) == 1 {
		text += fmt.Sprint("_", id.Indices[0])
	} else if len(id.Indices) > 1 {
		text += "_[" + FormatIndices(id.Indices, 0) + "]"
	}
	if id.Step != "" {
		text += "." + id.Step
	}
	return text
}

// ParseJobID parses one job id.
func ParseJobID(text string) (JobID, error) {
	invalid := fmt.Errorf("Invalid job id %s", text) //lint:ignore ST1005 Slurm's wording
	job, step, hasStep := strings.Cut(text, ".")
	number, elements, hasElements := strings.Cut(job, "_")
	id := JobID{Step: step}
	var err error
	if id.Number, err = strconv.ParseUint(number, 10, 63); err != nil || id.Number == 0 {
		return JobID{}, invalid
	}
	if _, err := strconv.ParseUint(step, 10, 31); hasStep && err != nil && step != "batch" && step != "extern" {
		return JobID{}, invalid
	}
	if hasElements && elements != "*" {
		if strings.HasPrefix(elements, "[") && strings.HasSuffix(elements, "]") {
			elements = elements[1 : len(elements)-1]
		}
		if id.Indices, _, err = ParseIndices(elements); err != nil {
			return JobID{}, invalid
		}
	}
	return id, nil
}

// ParseJobIDs parses a list of job ids separated by commas or spaces.
func ParseJobIDs(list string) ([]JobID, error) {
	var ids []JobID
	numIndices := 0
	for _, text := range splitOutsideBrackets(list) {
		id, err := ParseJobID(text)
		if err != nil {
			return nil, err
		}
		numIndices += len(id.Indices)
		if numIndices > MaxIndices {
			return nil, fmt.Errorf("the list has more than %d array tasks", MaxIndices)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

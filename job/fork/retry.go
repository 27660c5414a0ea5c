package fork

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// Affecting compares two versions of a training job's settings, and returns the names of the changed settings that may
// alter the job's first steps. If the result is empty, a retry keeps those steps. Affecting uses only the settings
// themselves, so it also reports some harmless changes, such as a clip_norm that no gradient has reached. The replicated
// state calls it, so changing its result requires a new log format.
func Affecting(logFormat uint32, e edition.Edition, operator, before, now string, steps uint64) []string {
	table := frozenFor(logFormat)
	var old, current map[string]json.RawMessage
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(now), &current) != nil {
		return []string{"all"}
	}
	var a, b course
	isKnown := json.Unmarshal([]byte(before), &a) == nil && json.Unmarshal([]byte(now), &b) == nil
	all := maps.Clone(old)
	maps.Copy(all, current)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		switch {
		case bytes.Equal(old[name], current[name]), table.alwaysResumes(name):
			return true
		case old[name] == nil || current[name] == nil:
			if !table.isUnsetByDefault(operator, name) { // Another release has added or removed it.
				return true
			}
		}
		if !isKnown || !slices.Contains(table.mayResume, name) {
			return false
		}
		if name == "model_parallel" {
			return canReshard(e, before, current[name])
		}
		return a.keeps(&b, name, steps)
	})
}

// course holds the settings that determine whether a change affects steps that have already run. The dataset may be
// stored elsewhere.
type course struct {
	Optimizer optim.Spec `json:"optimizer"`
	Table     struct {
		Optimizer optim.Spec `json:"optimizer"`
	} `json:"table"`
	Model struct {
		Trees json.RawMessage `json:"trees"`
	} `json:"model"`
	Mode          string          `json:"mode"`
	NonFinite     string          `json:"non_finite"`
	Epochs        uint64          `json:"epochs"`
	StopAfter     uint64          `json:"stop_after"`
	Patience      uint64          `json:"patience"`
	ValidateEvery uint64          `json:"validate_every"`
	Validation    json.RawMessage `json:"validation"`
	From          json.RawMessage `json:"from"`
	Refit         json.RawMessage `json:"refit"`
}

// keeps reports whether the job's first steps stay the same if the named setting takes its value from next.
func (c *course) keeps(next *course, setting string, steps uint64) bool {
	if c.Model.Trees != nil {
		return false
	}
	isRaised := func(old, now uint64) bool { return old > 0 && (now == 0 || now > old) }
	// The last step is validated too, and the default interval depends on the length.
	scoresAlike := c.Validation == nil || (c.ValidateEvery > 0 && steps%c.ValidateEvery == 0)
	switch setting {
	case "non_finite":
		return c.NonFinite != "skip" // No step has been skipped.
	case "patience":
		return isRaised(c.Patience, next.Patience)
	case "stop_after":
		return scoresAlike && (next.StopAfter == 0 || next.StopAfter > steps)
	case "epochs":
		return isRaised(c.Epochs, next.Epochs) && c.Mode == workflow.ModeSync && c.Refit == nil && scoresAlike &&
			c.hasOwnSchedule(c.Optimizer.Schedule) && c.hasOwnSchedule(c.Table.Optimizer.Schedule)
	case "optimizer":
		return c.Mode == workflow.ModeSync && c.hasOwnSchedule(c.Optimizer.Schedule) && c.hasOwnSchedule(next.Optimizer.Schedule) &&
			haveSameRates(c.Optimizer, next.Optimizer, steps)
	}
	return false
}

// hasOwnSchedule reports whether a schedule depends on neither the length of the job nor an earlier model.
func (c *course) hasOwnSchedule(s optim.Schedule) bool {
	isWarm := c.From != nil && string(c.From) != "null"
	return isConstant(s) || (!isWarm && (s.Name != "cosine" || s.Steps > 0))
}

func isConstant(s optim.Schedule) bool {
	return s.WarmUp == 0 && (s.Name == "" || s.Name == "constant")
}

// haveSameRates reports whether two optimizers differ only in their schedules, and only after some steps.
func haveSameRates(a, b optim.Spec, steps uint64) bool {
	const maxCompared = 1 << 22 // Comparing this many steps takes about 50 ms.
	rest := b
	rest.Schedule = a.Schedule
	if rest != a || steps > maxCompared || a.Validate() != nil || b.Validate() != nil {
		return false
	}
	for step := steps; step > 0; step-- {
		if a.RateAt(step) != b.RateAt(step) {
			return false
		}
	}
	return true
}

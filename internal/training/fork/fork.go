// Package fork derives the settings of a training job that continues another from one of its steps. The new settings
// describe the whole history, so the fork has the same result whether it restores a checkpoint of its parent or starts
// at step 0. Start with Plan.
package fork

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// Settings are those of a training step, as JSON.
type Settings struct {
	// Resolved are the settings with which the parent ran.
	Resolved string
	// Before and After are as compiled for the parent and for the fork, with references to other steps.
	Before, After string
}

// changeable are the settings that only affect the steps after a fork, besides those that do not affect the result.
var changeable = []string{"optimizer", "clip_norm", "non_finite", "epochs", "stop_after"}

const changeableText = "a fork can change the learning rate, its schedule, clip_norm, non_finite, epochs, stop_after and how the job is run"

// Plan returns the settings, as JSON by name, that a fork needs besides its own changes. It refuses a change that would
// alter the steps before the fork.
func Plan(operator string, s Settings, request *weirv1.ForkRequest) (map[string]string, error) {
	resolved, err := s.resolveAfter()
	if err != nil {
		return nil, err
	}
	isLoop := workflow.TraitsOf(operator).CustomLoop
	parent, err := decode(s.Resolved, isLoop)
	if err != nil {
		return nil, err
	}
	if reason := parent.WhyNoFork(); reason != "" {
		return nil, errors.New(reason)
	}
	child, err := decode(resolved, isLoop)
	if err != nil {
		return nil, err
	}
	if err := checkOptimizer(&parent, &child); err != nil {
		return nil, err
	}
	var history workflow.Fork
	if child.Fork != nil {
		history = *child.Fork
	}
	history.Earlier = phasesAfterFork(history.Earlier, request.GetAt(), &parent, &child)
	if err := addSkips(&history.Skips, request, &parent, isLoop); err != nil {
		return nil, err
	}
	if history.Inspect, err = inspectedStep(request, &parent); err != nil {
		return nil, err
	}
	added := make(map[string]string)
	if child.Fork = &history; !isLoop {
		if err := checkLength(request, &parent, &child); err != nil {
			return nil, err
		}
		if every := parent.ScoreEvery(); every != child.ScoreEvery() { // The default interval depends on the length.
			added["validate_every"] = strconv.FormatUint(every, 10)
		}
		if last := parent.LastVersion(); parent.Validation != nil && last == request.GetAt() && child.LastVersion() > last {
			history.Scored = append(history.Scored, last)
		}
	}
	if encoded, err := json.Marshal(history); err != nil {
		return nil, err
	} else if string(encoded) != "{}" {
		added["fork"] = string(encoded)
	}
	return added, nil
}

// resolveAfter returns the settings with which the fork will run, before Plan's additions.
func (s Settings) resolveAfter() (string, error) {
	var resolved, before, after map[string]json.RawMessage
	err := errors.Join(json.Unmarshal([]byte(s.Resolved), &resolved), json.Unmarshal([]byte(s.Before), &before), json.Unmarshal([]byte(s.After), &after))
	if err != nil {
		return "", fmt.Errorf("its settings come from another step as a whole: %w", err)
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	for _, name := range slices.Sorted(slices.Values(names)) {
		switch value := after[name]; {
		case bytes.Equal(before[name], value):
		case !slices.Contains(changeable, name) && !workflow.IsExecutionSetting(name):
			return "", errAltersPast(name)
		case bytes.Contains(value, []byte("${")):
			return "", fmt.Errorf("%s: a changed setting cannot depend on another step; set all of it to values", name)
		case value == nil:
			delete(resolved, name)
		default:
			resolved[name] = value
		}
	}
	encoded, err := json.Marshal(resolved)
	return string(encoded), err
}

func errAltersPast(setting string) error {
	return fmt.Errorf("changing %s would alter the steps before the fork; %s", setting, changeableText)
}

// decode returns the settings of a job. Those of a custom loop lack all that its script declares.
func decode(settings string, isLoop bool) (workflow.TrainConfig, error) {
	if !isLoop {
		return workflow.DecodeTrain(settings)
	}
	var c workflow.ReplicateConfig
	err := json.Unmarshal([]byte(settings), &c)
	return workflow.TrainConfig{ClipNorm: c.ClipNorm, NonFinite: c.NonFinite, Fork: c.Fork}, err
}

// checkOptimizer refuses the changes of an optimizer that a Phase cannot undo.
func checkOptimizer(parent, child *workflow.TrainConfig) error {
	rest := func(s optim.Spec) string {
		s.Rate, s.Schedule = 0, optim.Schedule{}
		encoded, _ := json.Marshal(s) // Its numbers come from JSON, so they are finite.
		return string(encoded)
	}
	varies := !isConstant(parent.Optimizer.Schedule) || !isConstant(parent.Table.Optimizer.Schedule)
	isWarm := len(parent.From) > 0 && string(parent.From) != "null"
	switch {
	case rest(parent.Optimizer) != rest(child.Optimizer):
		return errAltersPast("the optimizer, other than its learning rate and schedule,")
	case parent.Table.Optimizer.Schedule != child.Table.Optimizer.Schedule:
		return errAltersPast("epochs, over which the schedule of table.optimizer decays,")
	case isWarm && varies && (parent.Optimizer.Schedule != child.Optimizer.Schedule || parent.Epochs != child.Epochs):
		return errors.New("the schedule of a warm start depends on the earlier model's, so a fork cannot change it or the epochs; " +
			"change the learning rate, or use stop_after")
	}
	return nil
}

// phasesAfterFork returns the phases of a fork at a step. What the fork changes applies to all later steps. What it does
// not change stays as in the parent, which may itself have been forked after that step.
func phasesAfterFork(phases []workflow.Phase, at uint64, parent, child *workflow.TrainConfig) []workflow.Phase {
	old, now := phaseOf(parent), phaseOf(child)
	newSchedule := parent.Optimizer.Schedule != child.Optimizer.Schedule
	if old == now && !newSchedule {
		return phases
	}
	phases = slices.Clone(phases)
	i := slices.IndexFunc(phases, func(p workflow.Phase) bool { return p.Until >= at })
	switch {
	case at == 0:
	case i < 0:
		phases = append(phases, old)
		phases[len(phases)-1].Until = at
	case phases[i].Until > at:
		phases = slices.Insert(phases, i, phases[i])
		phases[i].Until = at
	}
	for i := range phases {
		p := &phases[i]
		if p.Until <= at {
			if newSchedule && p.Schedule == nil {
				p.Schedule = &parent.Optimizer.Schedule
			}
			continue
		}
		if newSchedule {
			p.Schedule = nil
		}
		adopt(&p.Rate, old.Rate, now.Rate)
		adopt(&p.ClipNorm, old.ClipNorm, now.ClipNorm)
		adopt(&p.NonFinite, old.NonFinite, now.NonFinite)
	}
	return phases
}

func phaseOf(c *workflow.TrainConfig) workflow.Phase {
	return workflow.Phase{Rate: c.Optimizer.Rate, ClipNorm: c.ClipNorm, NonFinite: c.NonFinite}
}

// adopt sets a value to now if that differs from old.
func adopt[T comparable](value *T, old, now T) {
	if old != now {
		*value = now
	}
}

// addSkips adds the steps and records that a request leaves out. Its steps are numbered as in the parent.
func addSkips(skips *dataloader.Skips, request *weirv1.ForkRequest, parent *workflow.TrainConfig, isLoop bool) error {
	at := request.GetAt()
	var ranges []dataloader.StepRange
	for _, r := range request.GetSkipSteps() {
		first, last := r.GetFirst(), max(r.GetLast(), r.GetFirst())
		switch {
		case first == 0 || r.GetLast() != 0 && r.GetLast() < first:
			return fmt.Errorf("%d..%d is not a range of steps, which count from 1", first, r.GetLast())
		case first <= at:
			return fmt.Errorf("the fork keeps steps 1 to %d, so it cannot skip step %d; fork at step %d or earlier", at, first, first-1)
		case !isLoop && last > parent.Versions():
			return fmt.Errorf("cannot skip step %d, because the job has %d", last, parent.Versions())
		case !isLoop: // A custom loop keeps the numbers of its steps.
			first, last = skips.Position(first-1)+1, skips.Position(last-1)+1
		}
		ranges = append(ranges, dataloader.StepRange{First: first, Last: last})
	}
	skips.AddSteps(ranges...)
	for _, record := range request.GetSkipRecords() {
		if isLoop {
			return errors.New("a custom loop loads its own records, so a fork cannot skip them; skip their steps instead")
		}
		if record < 1 || record > uint64(parent.Data.Records) {
			return fmt.Errorf("cannot skip record %d, because the training set has records 1 to %d; see 'weir run records'", record, parent.Data.Records)
		}
		skips.AddRecord(int(record), at)
	}
	return nil
}

// checkLength returns an error unless both jobs reach the step of the fork.
func checkLength(request *weirv1.ForkRequest, parent, child *workflow.TrainConfig) error {
	at := request.GetAt()
	if last := parent.LastVersion(); at > last {
		if request.GetInspect() {
			at++ // the examined step
		}
		return fmt.Errorf("there is no step %d, because the job ends with step %d", at, last)
	}
	if last := child.LastVersion(); at > last || last == 0 {
		return fmt.Errorf("the fork would end with step %d, before it leaves its parent at step %d; raise epochs or stop_after", last, at)
	}
	return nil
}

// Start selects the checkpoints that a fork inherits from those of its parent's job: the newest one up to a step, and
// the best one by validation. Both are nil if the fork must start at step 0, as it must to find an earlier best one.
func Start(checkpoints []*weirv1.Checkpoint, at uint64) (newest, best *weirv1.Checkpoint) {
	for _, c := range checkpoints {
		if c.GetBest() {
			best = c
		}
		if c.GetVersion() <= at && c.GetVersion() > newest.GetVersion() {
			newest = c
		}
	}
	if best.GetVersion() > at {
		return nil, nil
	}
	return newest, best
}

// ParseSteps parses a training step such as "103", or a range such as "103..110".
func ParseSteps(text string) (*weirv1.StepRange, error) {
	from, to, isRange := strings.Cut(text, "..")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 64)
	last, lastErr := strconv.ParseUint(to, 10, 64)
	if firstErr != nil || lastErr != nil || first == 0 || last < first {
		return nil, fmt.Errorf("%q is not a step or a range of steps; write 103 or 103..110", text)
	}
	return &weirv1.StepRange{First: first, Last: last}, nil
}

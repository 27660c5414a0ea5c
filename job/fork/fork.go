// Package fork derives the settings of a training job that continues another from one of its steps. The new settings
// describe the whole history, so the fork has the same result whether it restores a checkpoint of its parent or starts
// at step 0. Start with Plan.
//
// A synchronous job is a function of its settings, data and seed, and a fork is an ordinary job in this sense. Suppose that
// the parent trains with a learning rate of 0.1, and a fork at step 100 sets 0.01. The fork's own rate is then 0.01, and
// its setting "fork" (workflow.Fork) records an earlier phase: until step 100, the rate is 0.1. Skipped steps and records
// are listed there too, and a fork of a fork extends the same history. The parent's checkpoint only saves the time of
// computing the shared steps again. A change that would alter those steps and that no phase can express, such as another
// batch size, is refused.
package fork

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow"
)

// Settings holds the settings of a training step, as JSON.
type Settings struct {
	// Resolved are the settings with which the parent ran.
	Resolved string
	// Before and After are as compiled for the parent and for the fork, with references to other steps.
	Before, After string
	// Overridden names the settings that the fork sets, such as "optimizer.learning_rate". They apply from the fork point
	// on, even if Before has the same values. If the parent is itself a fork, it may have adopted those values only at a
	// later step.
	Overridden []string
	// Data is the part of the training set on which a warm start trains. It is nil for other jobs.
	Data *dataloader.Dataset
	// Last and Best are the last and the best training step of a parent that has succeeded, or 0.
	Last, Best uint64
	// HasSucceeded is set for a script that has run to its end.
	HasSucceeded bool
	// Edition is the edition in which a script ran.
	Edition edition.Edition
	// HasNewCode is set if the fork of a script has other code than its parent.
	HasNewCode bool
}

// Branch describes the job of a fork.
type Branch struct {
	// Added are the settings, as JSON by name, that the fork needs besides its own changes.
	Added map[string]string
	// LastShared is the last training step whose loss follows from the same settings and records as in the parent.
	// LastRequired is the last step that must match the parent for the fork to be the requested one.
	LastShared, LastRequired uint64
	// IsRevised is set if a script continues with other code or arguments.
	IsRevised bool

	config workflow.TrainConfig
	at     uint64
}

// Plan returns the job of a fork. It refuses a change that would alter the steps before the fork, or that would have no
// effect because no training step follows the fork.
func Plan(operator string, s Settings, request *weirv1.ForkRequest) (*Branch, error) {
	if request.GetScaleLearningRate() != 0 {
		return nil, errors.New("--scale-learning-rate is for reproducible commands; for a train step, use --set STEP.optimizer.learning_rate=RATE")
	}
	resolved, err := s.resolveAfter()
	if err != nil {
		return nil, err
	}
	isLoop := workflow.TraitsOf(operator).CustomLoop
	parent, err := s.decode(s.Resolved, isLoop)
	if err != nil {
		return nil, err
	}
	if reason := parent.WhyNoFork(); reason != "" {
		return nil, errors.New(reason)
	}
	child, err := s.decode(resolved, isLoop)
	if err != nil {
		return nil, err
	}
	if err := checkSchedules(&parent, &child); err != nil {
		return nil, err
	}
	if err := shardingOf(&parent).checkChange(child.ModelParallel); err != nil {
		return nil, err
	}
	if child.Patience > 0 && (parent.Patience == 0 || child.Patience < parent.Patience) {
		return nil, errors.New("a lower patience could end the job before the fork; a fork can only raise it, or end earlier with stop_after")
	}
	var history workflow.Fork
	if child.Fork != nil {
		history = *child.Fork
	}
	changed := changesBetween(&parent, &child)
	if slices.ContainsFunc(history.Earlier, func(p workflow.Phase) bool { return p.Until > request.GetAt() }) {
		changed.addOverridden(s.Overridden, spansJob(resolved))
	}
	history.Earlier = phasesAfterFork(history.Earlier, request.GetAt(), changed, &parent, &child)
	if err := addSkips(&history.Skips, request, &parent, isLoop); err != nil {
		return nil, err
	}
	if history.Inspect, err = inspectedStep(request); err != nil {
		return nil, err
	}
	history.Debug = request.GetDebug()
	if history.Debug && !isLoop {
		if err := checkDebuggable(&parent); err != nil {
			return nil, err
		}
	}
	added := make(map[string]string)
	child.Fork = &history
	if isLoop && s.Last > 0 && request.GetAt() > s.Last && !request.GetInspect() { // The length of an unfinished loop is unknown.
		return nil, fmt.Errorf("there is no step %d, because the job ends with step %d", request.GetAt(), s.Last)
	}
	if !isLoop {
		if err := s.checkLength(request, &parent, &child); err != nil {
			return nil, err
		}
		if err := s.checkTrains(request, changed, &parent, &child); err != nil {
			return nil, err
		}
		if every := parent.ScoreEvery(); every != child.ScoreEvery() { // The default interval depends on the length.
			added["validate_every"] = strconv.FormatUint(every, 10)
			child.ValidateEvery = int(every)
		}
		if last := parent.LastVersion(); parent.Validation != nil && last == request.GetAt() && child.LastVersion() > last {
			history.Scored = append(history.Scored, last)
		}
	}
	if parent.Refit != nil { // The compiler adds the rest from the step that the refit repeats.
		history = workflow.Fork{Skips: history.Skips, Inspect: history.Inspect, Debug: history.Debug}
	}
	if encoded, err := json.Marshal(history); err != nil {
		return nil, err
	} else if string(encoded) != "{}" {
		added["fork"] = string(encoded)
	}
	branch := &Branch{Added: added, config: child, at: request.GetAt()}
	branch.LastShared, branch.LastRequired = sharedSteps(request, changed != (changes{}) || child.Epochs != parent.Epochs)
	return branch, nil
}

// sharedSteps returns Branch.LastShared and Branch.LastRequired. hasChanges is set if the fork's settings differ from the
// parent's after the fork point.
func sharedSteps(request *weirv1.ForkRequest, hasChanges bool) (shared, required uint64) {
	at := request.GetAt()
	skipsNext := slices.ContainsFunc(request.GetSkipSteps(), func(r *weirv1.StepRange) bool { return r.GetFirst() == at+1 })
	switch {
	case skipsNext || len(request.GetSkipRecords()) > 0 || request.GetDebug():
		return at, at
	case request.GetInspect():
		return at + 1, at + 1
	case hasChanges || len(request.GetSkipSteps()) > 0:
		return at + 1, at // A step's loss precedes its update, so it shows whether the fork has restored all state.
	}
	return workflow.MaxLoopSteps, workflow.MaxLoopSteps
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
		fields := settings.Named(name).ForkFields()
		switch value := after[name]; {
		case bytes.Equal(before[name], value):
		case !settings.Named(name).ForkCanChange():
			return "", errAltersPast(name)
		case bytes.Contains(value, []byte("${")):
			return "", fmt.Errorf("%s: a changed setting cannot depend on another step; set all of it to values", name)
		case name == "model_parallel": // Its defaults depend on the shards, so Plan compares it after decoding.
			resolved[name] = value
		case fields != nil && !reflect.DeepEqual(withoutFields(resolved[name], fields), withoutFields(value, fields)):
			return "", errAltersPast(fmt.Sprintf("the %s, other than its %s,", name, strings.Join(fields, " and ")))
		case value == nil:
			delete(resolved, name)
		default:
			resolved[name] = value
		}
	}
	encoded, err := json.Marshal(resolved)
	return string(encoded), err
}

// withoutFields decodes a setting, and removes the fields at some paths, such as "optimizer.rate".
func withoutFields(setting json.RawMessage, paths []string) map[string]any {
	var decoded map[string]any
	_ = json.Unmarshal(setting, &decoded) // A setting that is absent has no fields.
	for _, path := range paths {
		names := strings.Split(path, ".")
		section := decoded
		for _, name := range names[:len(names)-1] {
			section, _ = section[name].(map[string]any)
		}
		delete(section, names[len(names)-1])
	}
	return decoded
}

func errAltersPast(setting string) error {
	return fmt.Errorf("changing %s would alter the steps before the fork; %s", setting, settings.ForkChanges())
}

// decode returns the settings of a job. For a custom loop, they lack every setting that the script declares.
func (s Settings) decode(encoded string, isLoop bool) (workflow.TrainConfig, error) {
	if !isLoop {
		config, err := workflow.DecodeTrain(encoded)
		if err == nil && s.Data != nil {
			config.SetData(*s.Data)
		}
		return config, err
	}
	var c workflow.ReplicateConfig
	err := json.Unmarshal([]byte(encoded), &c)
	return workflow.TrainConfig{ClipNorm: c.ClipNorm, NonFinite: c.NonFinite, Fork: c.Fork}, err
}

// checkSchedules refuses the changes of a schedule that a Phase cannot undo.
func checkSchedules(parent, child *workflow.TrainConfig) error {
	varies := !isConstant(parent.Optimizer.Schedule) || !isConstant(parent.Table.Optimizer.Schedule)
	isWarm := len(parent.From) > 0 && string(parent.From) != "null"
	switch {
	case parent.Table.Optimizer.Schedule != child.Table.Optimizer.Schedule:
		return errAltersPast("epochs, over which the schedule of table.optimizer decays,")
	case isWarm && varies && (parent.Optimizer.Schedule != child.Optimizer.Schedule || parent.Epochs != child.Epochs):
		return errors.New("the schedule of a warm start depends on the earlier model's, so a fork cannot change it or the epochs; " +
			"change the learning rate, or use stop_after")
	}
	return nil
}

// addSkips adds the steps and records that a request leaves out. Its steps are numbered as in the parent.
func addSkips(skips *dataloader.Skips, request *weirv1.ForkRequest, parent *workflow.TrainConfig, isLoop bool) error {
	at := request.GetAt()
	var ranges []dataloader.StepRange
	for _, r := range request.GetSkipSteps() {
		first, last := r.GetFirst(), max(r.GetLast(), r.GetFirst())
		switch {
		case first == 0 || (r.GetLast() != 0 && r.GetLast() < first):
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
func (s Settings) checkLength(request *weirv1.ForkRequest, parent, child *workflow.TrainConfig) error {
	at := request.GetAt()
	if last := cmp.Or(s.Last, parent.LastVersion()); at > last {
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

// checkTrains refuses a fork that would run no training steps, if its changes take effect only in further steps.
func (s Settings) checkTrains(request *weirv1.ForkRequest, changed changes, parent, child *workflow.TrainConfig) error {
	at := request.GetAt()
	if request.GetInspect() {
		return nil
	}
	if child.LastVersion() == at {
		if child.Epochs < parent.Epochs { // Reducing the epochs is a way to end at the fork point, although it also shortens the schedule.
			changed.schedule = false
		}
		if changed != (changes{}) {
			return fmt.Errorf("the fork would end with step %d, so its changes would apply to no step; fork earlier, or raise epochs or stop_after", at)
		}
		return nil
	}
	hasSkips := len(request.GetSkipSteps())+len(request.GetSkipRecords()) > 0
	expectsSteps := changed != (changes{}) || hasSkips || child.LastVersion() > parent.LastVersion()
	if expectsSteps && at == s.Last && child.Patience > 0 && s.scoresSinceBest(parent) >= child.Patience {
		return fmt.Errorf("early stopping ends the job with step %d, so the fork would not train; raise patience above %d, or fork earlier",
			at, child.Patience)
	}
	return nil
}

// scoresSinceBest returns how many validations followed the best one in a parent that has succeeded.
func (s Settings) scoresSinceBest(parent *workflow.TrainConfig) (count int) {
	for step := s.Best + 1; step <= s.Last; step++ {
		if isScored(parent, step) || (parent.Validation != nil && step == s.Last) {
			count++
		}
	}
	return count
}

// isScored reports whether a job runs validation after a training step, regardless of whether it is the job's last step.
func isScored(c *workflow.TrainConfig, step uint64) bool {
	every := c.ScoreEvery()
	if every == 0 {
		return false
	}
	return step%every == 0 || (c.Fork != nil && slices.Contains(c.Fork.Scored, step))
}

// Start selects which checkpoints of the parent's job the fork inherits: the newest checkpoint up to the fork point, and
// the best by validation. Either may be nil.
//
// If the parent improved after the fork point, its best model up to that point is not marked, and may not have been kept.
// Start then returns the last scored checkpoint, which is the most likely to be the best. If an earlier model turns out
// to be the best, the fork must replay from step 0.
func (b *Branch) Start(checkpoints []*weirv1.Checkpoint) (newest, best *weirv1.Checkpoint) {
	var lastScored *weirv1.Checkpoint
	for _, c := range checkpoints {
		if c.GetBest() {
			best = c
		}
		version := c.GetVersion()
		if version > b.at {
			continue
		}
		if version > newest.GetVersion() {
			newest = c
		}
		if version > lastScored.GetVersion() && isScored(&b.config, version) {
			lastScored = c
		}
	}
	switch {
	case b.config.Fork.Inspect > 0: // An inspection outputs no model.
		return newest, nil
	case best != nil && best.GetVersion() <= b.at:
		return newest, best
	}
	return newest, lastScored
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

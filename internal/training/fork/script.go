package fork

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/workflow"
)

// PlanScript is Plan for a reproducible command, whose journal ends with s.Last. Weir cannot know what an argument of a
// script affects, and a restored optimizer would overwrite a new learning rate, so it refuses a change of the command.
func PlanScript(s Settings, request *weirv1.ForkRequest) (*Branch, error) {
	var config struct{ Fork workflow.ScriptHistory }
	if err := json.Unmarshal([]byte(s.After), &config); err != nil {
		return nil, fmt.Errorf("its settings come from another step: %w", err)
	}
	if changed := AffectingScript(s.Before, s.After); len(changed) > 0 {
		return nil, fmt.Errorf("changing '%s' could alter the steps before the fork; "+
			"use --scale-learning-rate or --skip-steps, or submit a new run", changed[0])
	}
	if err := checkScriptRequest(request, s); err != nil {
		return nil, err
	}
	at, history := request.GetAt(), config.Fork
	skips := dataloader.Skips{Steps: history.SkipSteps}
	if err := addSkips(&skips, request, nil, true); err != nil {
		return nil, err
	}
	history.SkipSteps = skips.Steps
	if factor := request.GetScaleLearningRate(); factor != 0 {
		history.RateScales = append(history.RateScales, workflow.RateScale{After: at, Factor: factor})
	}
	branch := &Branch{Added: make(map[string]string), LastShared: at, LastRequired: at}
	if len(history.SkipSteps)+len(history.RateScales) > 0 {
		encoded, _ := json.Marshal(history) // The factors are finite.
		branch.Added["fork"] = string(encoded)
	}
	return branch, nil
}

func checkScriptRequest(request *weirv1.ForkRequest, s Settings) error {
	factor := request.GetScaleLearningRate()
	isPastEnd := func(r *weirv1.StepRange) bool { return r.GetFirst() > s.Last }
	switch {
	case request.GetInspect() || len(request.GetSkipRecords()) > 0:
		return errors.New("a script loads its own records, so Weir cannot list or skip them; use 'weir run debug --at' or --skip-steps")
	case factor < 0 || math.IsNaN(factor) || math.IsInf(factor, 0):
		return fmt.Errorf("the factor of the learning rate must be above 0, got %v", factor)
	case request.GetAt() > s.Last:
		return fmt.Errorf("there is no step %d, because its journal ends with step %d", request.GetAt(), s.Last)
	case s.HasSucceeded && factor != 0 && request.GetAt() == s.Last, s.HasSucceeded && slices.ContainsFunc(request.GetSkipSteps(), isPastEnd):
		return fmt.Errorf("the change would have no effect, because the script ends with step %d; choose earlier steps", s.Last)
	}
	return nil
}

// AffectingScript returns the settings of a reproducible command that differ between two JSON objects, and may affect its
// training. The state machine calls it, so changing its result needs a new rule.
func AffectingScript(before, after string) []string {
	var old, current map[string]json.RawMessage
	if json.Unmarshal([]byte(before), &old) != nil || json.Unmarshal([]byte(after), &current) != nil {
		return []string{"all"}
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(current))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return name == "files" || name == "stall" || bytes.Equal(old[name], current[name])
	})
}

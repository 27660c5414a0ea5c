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
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/workflow"
)

// PlanScript is Plan for a reproducible command, whose journal ends with s.Last. What new code or arguments affect shows
// only when the script runs, so python/weir/reproducible/revision.py checks that.
func PlanScript(s Settings, request *weirv1.ForkRequest) (*Branch, error) {
	history, err := ScriptHistory(s.After, s.Edition)
	if err != nil {
		return nil, fmt.Errorf("its settings come from another step: %w", err)
	}
	isRevised, err := checkRevision(s)
	if err != nil {
		return nil, err
	}
	if err := checkScriptRequest(request, s, isRevised); err != nil {
		return nil, err
	}
	at := request.GetAt()
	skips := dataloader.Skips{Steps: history.SkipSteps}
	if err := addSkips(&skips, request, nil, true); err != nil {
		return nil, err
	}
	history.SkipSteps = skips.Steps
	if factor := request.GetScaleLearningRate(); factor != 0 {
		history.RateScales = append(history.RateScales, workflow.RateScale{After: at, Factor: factor})
	}
	// Even an empty history is written, because it determines the numbering.
	encoded, _ := json.Marshal(history) // The factors are finite.
	return &Branch{Added: map[string]string{"fork": string(encoded)}, LastShared: at, LastRequired: at, IsRevised: isRevised}, nil
}

// ScriptHistory returns the history that a reproducible command applies, given its settings as JSON and the edition of its
// run. The edition determines the numbering only if the command is no fork. The numbering is 0 or 2.
func ScriptHistory(settings string, e edition.Edition) (workflow.ScriptHistory, error) {
	var config struct{ Fork *workflow.ScriptHistory }
	var history workflow.ScriptHistory
	if err := json.Unmarshal([]byte(settings), &config); err != nil {
		return history, err
	}
	switch {
	case config.Fork != nil:
		history = *config.Fork
	case e.Has(encoding.ScriptNumbering):
		history.Numbering = 2
	}
	if history.Numbering == 1 {
		history.Numbering = 0
	}
	return history, nil
}

func checkScriptRequest(request *weirv1.ForkRequest, s Settings, isRevised bool) error {
	factor := request.GetScaleLearningRate()
	isPastEnd := func(r *weirv1.StepRange) bool { return r.GetFirst() > s.Last }
	switch {
	case request.GetInspect() || len(request.GetSkipRecords()) > 0:
		return errors.New("a script loads its own records, so Weir cannot list or skip them; use 'weir run debug --at' or --skip-steps")
	case factor < 0 || math.IsNaN(factor) || math.IsInf(factor, 0):
		return fmt.Errorf("the factor of the learning rate must be above 0, got %v", factor)
	case request.GetAt() > s.Last:
		return fmt.Errorf("there is no step %d, because its journal ends with step %d", request.GetAt(), s.Last)
	case isRevised: // The script may now run longer.
	case request.GetAcceptChanges():
		return errors.New("--accept-changes: the code and the arguments have not changed; pass new ones with --code, -p or after --")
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
		return name == "files" || name == "stall" || name == "accept_lost_state" || bytes.Equal(old[name], current[name])
	})
}

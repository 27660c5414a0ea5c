package explain

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runnames"
)

// Moved is a name that now refers to a different version from the one that a run uses.
type Moved struct {
	Use     *weirv1.NameUse
	Version uint64
}

// adviseMoved returns the advice to use the current versions of the names that have moved. A plain retry keeps the
// versions of the run.
func (f Facts) adviseMoved() (list []*weirv1.Advice) {
	var ofInputs, ofSteps []string
	inputs := make(map[string]string)
	for _, moved := range f.Moved {
		text := fmt.Sprintf("%s@%d", moved.Use.Name, moved.Version)
		if moved.Use.Version > 0 {
			text += fmt.Sprintf(" instead of version %d", moved.Use.Version)
		}
		names := runnames.Inputs(f.Run, moved.Use)
		if len(names) == 0 {
			ofSteps = append(ofSteps, text)
			continue
		}
		ofInputs = append(ofInputs, text)
		for _, name := range names {
			inputs[name] = moved.Use.Written
		}
	}
	if len(ofInputs) > 0 {
		list = append(list, f.retryFrom("Retry with "+humanize.List(ofInputs, "and"), "", inputs))
	}
	if len(ofSteps) > 0 {
		again := &weirv1.Advice{Kind: "command", Command: fmt.Sprintf("weir submit --from-run %d", f.Run.GetNumber())}
		if f.Run.GetSchedule() != "" {
			again.Command = f.rerunInterval().Command
		}
		again.Text = "Start a new run with " + humanize.List(ofSteps, "and")
		list = append(list, again)
	}
	return list
}

// movingInputs returns the inputs that give a step a dataset under a moving name, each with that name.
func (f Facts) movingInputs(step *weirv1.Step) map[string]string {
	inputs := make(map[string]string)
	for _, use := range f.Run.GetNames() {
		var file struct{ Object string }
		isRead := json.Unmarshal([]byte(use.Value), &file) == nil && file.Object != "" && strings.Contains(step.Config, file.Object)
		if isRead && use.Kind == access.KindData && runnames.IsMoving(use) && f.Run.GetParent() == "" {
			for _, name := range runnames.Inputs(f.Run, use) {
				inputs[name] = use.Written
			}
		}
	}
	return inputs
}

// retryFrom returns the advice to retry from a step, which may be empty, with names as inputs.
func (f Facts) retryFrom(text, step string, inputs map[string]string) *weirv1.Advice {
	advice := f.retry(text, nil)
	var members []string
	if step != "" {
		advice.Command += " --step " + step
		members = append(members, fmt.Sprintf(`"step": %q`, step))
	}
	var values []string
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		parameter := name + "=" + inputs[name]
		if strings.Contains(parameter, " ") { // as in "clicks@champion or none"
			parameter = "'" + parameter + "'"
		}
		advice.Command += " -p " + parameter
		values = append(values, fmt.Sprintf("%q: %q", name, inputs[name]))
	}
	if len(values) > 0 {
		members = append(members, `"inputs": {`+strings.Join(values, ", ")+"}")
	}
	advice.Request.Body = "{" + strings.Join(members, ", ") + "}"
	return advice
}

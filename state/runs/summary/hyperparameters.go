package summary

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/workflow"
)

// A parameter is either given, as an input, a setting, a loop value or with MLflow, or recorded from a script. A given one wins,
// because a filter that selects runs to cancel or remove must not change its meaning with a script's names.

// addHyperparameters adds the recorded parameters to a summary that has the given ones.
func addHyperparameters(s *weirv1.RunSummary, run *weirv1.Run) {
	if !hasHyperparameters(run) {
		return
	}
	given := make(map[string]bool)
	for name := range s.Params {
		given[lastPart(name)] = true
	}
	for _, step := range run.GetSteps() {
		for name, value := range step.GetHyperparameters().GetValues() {
			full := step.Name + "." + name
			if _, isGiven := s.Params[full]; isGiven {
				continue
			}
			s.Params[full] = value
			if slices.ContainsFunc(familiesOf(name), func(family string) bool { return given[family] }) {
				s.ShadowedParams = append(s.ShadowedParams, full)
			}
		}
	}
	slices.Sort(s.ShadowedParams)
}

func hasHyperparameters(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool { return len(step.GetHyperparameters().GetValues()) > 0 })
}

// familiesOf returns the last components of the parameters that a name may refer to: its own, and that of the setting for
// which it is an alias.
func familiesOf(name string) []string {
	if stored, isAlias := workflow.StoredName(lastPart(name)); isAlias {
		return []string{lastPart(name), lastPart(stored)}
	}
	return []string{lastPart(name)}
}

// Families returns the last components of the parameters that fields may refer to.
func Families(fields []filter.Field) map[string]bool {
	families := make(map[string]bool)
	for _, f := range fields {
		if f.Kind != filter.Param {
			continue
		}
		for _, family := range familiesOf(f.Name) {
			families[family] = true
		}
	}
	return families
}

// FindParam is Find for the parameters of a run. It considers the shadowed ones only if the name matches no other.
func FindParam(run *weirv1.RunSummary, name string) (full string, ok bool) {
	if len(run.GetShadowedParams()) == 0 {
		return Find(run.GetParams(), name)
	}
	given := maps.Clone(run.GetParams())
	for _, shadowed := range run.GetShadowedParams() {
		delete(given, shadowed)
	}
	names := make(map[string]bool, len(given)) // With equal values, several matches are no error.
	for candidate := range given {
		names[candidate] = true
	}
	if _, isGiven := Find(names, name); isGiven {
		return Find(given, name)
	}
	return Find(run.GetParams(), name)
}

// The values of ComparedSetting.origin.
const (
	originDefault     = "default"
	originEnvironment = "environment"
)

// recordings describes the recorded parameters of compared runs.
type recordings struct {
	hasRecord []bool // by run
	// isSet has the full names of all recorded parameters, and is true if a user has set the value in any run.
	isSet map[string]bool
}

func recordingsOf(runs []*weirv1.Run, summaries []*weirv1.RunSummary) recordings {
	r := recordings{hasRecord: make([]bool, len(runs)), isSet: make(map[string]bool)}
	for i, run := range runs {
		r.hasRecord[i] = hasHyperparameters(run)
		for _, step := range run.GetSteps() {
			recorded := step.GetHyperparameters()
			for name, value := range recorded.GetValues() {
				full := step.Name + "." + name
				_, isDefault := slices.BinarySearch(recorded.Defaults, name)
				r.isSet[full] = r.isSet[full] || !isDefault || summaries[i].Params[full] != value
			}
		}
	}
	return r
}

// differs reports whether runs differ in a setting. A run without a record, such as one of an earlier release, has unknown values.
func (r recordings) differs(setting row) bool {
	if _, isRecorded := r.isSet[setting.name]; !isRecorded {
		return setting.differs()
	}
	var known row
	for i, value := range setting.values {
		if r.hasRecord[i] || value != "" {
			known.values = append(known.values, value)
		}
	}
	return known.differs()
}

func (r recordings) originOf(setting row) string {
	if isSet, isRecorded := r.isSet[setting.name]; isRecorded && !isSet {
		return originDefault
	}
	if setting.name == "numerics" || setting.name == "edition" {
		return originEnvironment
	}
	return ""
}

// asCommandLine converts a setting "command" to command lines. isExplained reports whether they differ only in arguments that are
// among the recorded parameters. Any other setting is returned as it is.
func (r recordings) asCommandLine(setting row) (lines row, isExplained bool) {
	step, isCommand := strings.CutSuffix(setting.name, ".command")
	if !isCommand {
		return setting, false
	}
	lines, rest := row{name: setting.name}, row{}
	for _, value := range setting.values {
		var words []string
		if value != "" && json.Unmarshal([]byte(value), &words) != nil {
			return setting, false
		}
		rest.values = append(rest.values, strings.Join(r.withoutArguments(step, words), "\x00"))
		for i, word := range words {
			words[i] = shell.Quote(word)
		}
		lines.values = append(lines.values, strings.Join(words, " "))
	}
	return lines, setting.differs() && !rest.differs() && !slices.Contains(r.hasRecord, false)
}

// withoutArguments removes the words that set a recorded parameter, such as "--batch-size 8" or "+optimizer.lr=0.1".
func (r recordings) withoutArguments(step string, words []string) (rest []string) {
	isValue := false
	for _, word := range words {
		name, _, hasValue := strings.Cut(word, "=")
		isOption := strings.HasPrefix(word, "--")
		_, isRecorded := r.isSet[step+"."+strings.ReplaceAll(strings.TrimLeft(name, "-+"), "-", "_")]
		switch {
		case isRecorded && (isOption || hasValue):
			isValue = !hasValue
		case isValue && !isOption:
			isValue = false
		default:
			isValue, rest = false, append(rest, word)
		}
	}
	return rest
}

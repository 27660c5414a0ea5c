// Package summary extracts the settings and metrics by which runs are searched and compared. It is pure. Start with Of.
package summary

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
	"github.com/weir-ml/weir/workflow/wording"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// maxParamBytes is the size above which a setting is omitted, because such values are not searched for.
const maxParamBytes = 1 << 10

// maxDepth limits the nesting of settings such as train.optimizer.schedule.name.
const maxDepth = 6

// Of returns the summary of a run.
func Of(run *weirv1.Run) *weirv1.RunSummary {
	s := &weirv1.RunSummary{
		Id: run.GetId(), Number: run.GetNumber(), Workflow: run.GetWorkflow(), State: run.GetState(), Steps: uint32(len(run.GetSteps())),
		SubmittedAt: run.GetSubmittedAt(), StartedAt: run.GetStartedAt(), EndedAt: run.GetEndedAt(),
		User: run.GetUser(), Tags: run.GetTags(), Note: run.GetNote(), Parent: run.GetParent(), SpecSha256: run.GetSpecSha256(),
		Params: make(map[string]string), Metrics: make(map[string]float64),
	}
	s.Team = cmp.Or(run.GetTeam(), rbac.DefaultTeam)
	s.Pruned = run.GetPruned() != ""
	s.NotExact = run.GetNotExact()
	addSchedule(s, run)
	if failure := run.GetFailure(); failure != nil {
		// The task, node and exit code are dropped to leave space for the cause.
		s.Failure = strings.TrimPrefix(failure.Step+": ", ": ") + wording.FailedByExit.Remove(failure.Message)
	}
	for name, value := range run.GetInputs() {
		if run.GetLogged().GetAlone() { // MLflow params are indexed regardless of their length.
			s.Params[name] = value
		} else {
			addParams(s.Params, name, json.RawMessage(value), 1)
		}
	}
	for name, value := range run.GetAround() {
		if name == "each" || strings.HasPrefix(name, "each.") {
			addParams(s.Params, name, json.RawMessage(value), 1)
		}
	}
	s.Name, s.Deleted = run.GetLogged().GetName(), run.GetLogged().GetDeletedAt() != nil
	for name, value := range run.GetLogged().GetSettings() {
		addParams(s.Params, name, json.RawMessage(value), 1)
	}
	for name, metric := range run.GetLogged().GetMetrics() {
		s.Metrics[name] = metric.GetValue()
	}
	for _, step := range run.GetSteps() {
		if step.GetEndedAt() != nil {
			s.StepsEnded++
		}
		s.Children += step.GetChildren().GetPages().GetSucceeded() + step.GetChildren().GetPages().GetFailed()
		for _, child := range step.GetChildren().GetList() {
			if child.GetRunId() != "" {
				s.Children++
			}
		}
		if workflow.IsRefit(step) { // Its settings are copies, and its outputs would make a name such as loss ambiguous.
			continue
		}
		addParams(s.Params, step.GetName(), json.RawMessage(step.GetConfig()), 0)
		delete(s.Params, step.GetName()+".fork.numbering") // Weir adds it to the fork of a script, which counts steps as its parent does.
		maps.Copy(s.Metrics, reportedMetrics(step))
		for name, value := range step.GetOutputs() {
			var number *float64
			if len(value) <= maxParamBytes && json.Unmarshal([]byte(value), &number) == nil && number != nil {
				s.Metrics[step.GetName()+"."+name] = *number
			}
		}
		if digest := EvaluatedModel(step); digest != "" {
			s.EvaluatedModels = append(s.EvaluatedModels, digest)
		}
		if name, value, ok := sweepScore(step); ok {
			s.Metrics[name] = value
		}
	}
	addHyperparameters(s, run)
	s.Project = code.Project(run)
	s.MainMetric = mainMetric(run, s.Metrics)
	if s.MainMetric != "" {
		direction := DirectionOf(run, s.MainMetric)
		s.MainMetricLower = direction == Lowest
		s.MainMetricDirectionUnknown = direction == Unknown
	}
	return s
}

// reportedMetrics returns the metrics of a command by their full names, except those that an output overrides.
func reportedMetrics(step *weirv1.Step) map[string]float64 {
	metrics := make(map[string]float64, len(step.GetMetrics()))
	for name, value := range step.GetMetrics() {
		if step.Outputs[name] == "" {
			metrics[step.Name+"."+name] = value
		}
	}
	return metrics
}

// EvaluatedModel returns the digest of the model for which a step has an evaluation report, or "" if it has none.
func EvaluatedModel(step *weirv1.Step) string {
	if !workflow.TraitsOf(step.GetOperator()).Scores || step.GetOutputs()["report"] == "" {
		return ""
	}
	return Text(step.GetOutputs()["model_digest"])
}

// addParams adds a setting to params, flattening objects into dotted names.
func addParams(params map[string]string, name string, value json.RawMessage, depth int) {
	if len(value) == 0 || string(value) == "null" || (depth > 0 && len(value) > maxParamBytes) {
		return
	}
	if value[0] != '{' {
		if !bytes.Contains(value, []byte("${steps.")) { // Skip unresolved references to other steps' outputs.
			params[name] = string(value)
		}
		return
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil || depth == maxDepth || isStepOutput(fields) {
		return
	}
	for field, value := range fields {
		addParams(params, name+"."+field, value, depth+1)
	}
}

// isStepOutput reports whether an object is another step's output, such as a dataset, model or file, and thus not a
// setting.
func isStepOutput(fields map[string]json.RawMessage) bool {
	markers := []string{"$object", "$file", "schema", "digest"}
	return slices.ContainsFunc(markers, func(marker string) bool { return fields[marker] != nil })
}

// Find resolves name to a key of values: name itself, or a key that ends with it, so that rate can stand for
// train.optimizer.rate. If several keys match, their values must be equal, as they are when a loop passes a value to a
// step.
func Find[V comparable](values map[string]V, name string) (full string, ok bool) {
	if _, ok := values[name]; ok {
		return name, true
	}
	for candidate, value := range values {
		if !strings.HasSuffix(candidate, "."+name) {
			continue
		}
		if ok && value != values[full] {
			return "", false
		}
		if !ok || candidate < full {
			full, ok = candidate, true
		}
	}
	if stored, isAlias := workflow.StoredName(name); isAlias && !ok {
		return Find(values, stored)
	}
	return full, ok
}

// Text formats a JSON value for display. Strings lose their quotes.
func Text(value string) string {
	var text string
	if json.Unmarshal([]byte(value), &text) == nil {
		return text
	}
	return value
}

// FormatMetric formats a metric with six significant digits, which is enough to distinguish runs.
func FormatMetric(x float64) string { return strconv.FormatFloat(x, 'g', 6, 64) }

// Attribute formats a run attribute (see package filter) for display. It returns "" if the run lacks it.
func Attribute(run *weirv1.RunSummary, name string) string {
	formatTime := func(t *timestamppb.Timestamp) string {
		if t == nil {
			return ""
		}
		return t.AsTime().Format(time.RFC3339)
	}
	switch name {
	case filter.Number:
		return strconv.FormatUint(run.GetNumber(), 10)
	case filter.ID:
		return run.GetId()
	case filter.Workflow:
		return run.GetWorkflow()
	case filter.Name:
		return cmp.Or(run.GetName(), run.GetWorkflow())
	case filter.State:
		return State(run.GetState())
	case filter.User:
		return run.GetUser()
	case filter.Note:
		return run.GetNote()
	case filter.Team:
		return run.GetTeam()
	case filter.Parent:
		return run.GetParent()
	case filter.Submitted:
		return formatTime(run.GetSubmittedAt())
	case filter.Started:
		return formatTime(run.GetStartedAt())
	case filter.Ended:
		return formatTime(run.GetEndedAt())
	case filter.Duration:
		if run.GetStartedAt() != nil && run.GetEndedAt() != nil {
			return strconv.FormatFloat(run.EndedAt.AsTime().Sub(run.StartedAt.AsTime()).Seconds(), 'f', 3, 64)
		}
	}
	return ""
}

// State returns the lowercase name of a run state.
func State(s weirv1.RunState) string {
	return strings.ToLower(strings.TrimPrefix(s.String(), "RUN_STATE_"))
}

// ParentTag is the tag by which MLflow nests a run in another one.
const ParentTag = "mlflow.parentRunId"

// MLflowID returns the id of a run in MLflow's form, 32 hexadecimal digits. Other strings are returned unchanged.
func MLflowID(id string) string {
	u, err := ulid.ParseStrict(id)
	if err != nil {
		return id
	}
	return hex.EncodeToString(u[:])
}

// MLflowParent returns the value of ParentTag as MLflow's client sees it, for a run with this Run.parent and these
// tags: the id that the client set, or else the id of the parent.
func MLflowParent(parent string, tags map[string]string) (value string, ok bool) {
	value, ok = tags[ParentTag]
	if parent == "" || len(value) == hex.EncodedLen(len(ulid.ULID{})) {
		return value, ok
	}
	id, _, _ := strings.Cut(parent, "/")
	return MLflowID(id), true
}

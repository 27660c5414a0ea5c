package workflow

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
	"github.com/weir-ml/weir/workflow/wording"
)

// UnnamedSettings returns the settings that the compiled settings of a deploy step omit, and for which the deployment
// therefore keeps its current values. DeployConfig alone cannot distinguish `log: 0`, which turns the request log off,
// from no log setting.
func UnnamedSettings(config string) []string {
	var specified map[string]json.RawMessage
	_ = json.Unmarshal([]byte(config), &specified) // Invalid settings are reported where DeployConfig is decoded.
	kept := []string{"replicas", "log", "metrics", "slices", "keep_columns", "labels", "notify"}
	return slices.DeleteFunc(kept, func(name string) bool { return specified[name] != nil })
}

// Label holds the settings of one entry of a deployment's labels.
type Label = operator.Label

// DescribeDrift formats the drift settings of a deployment, which may be nil, as they are written in a spec.
func DescribeDrift(s *weirv1.DriftSettings) string { return operator.DescribeDrift(s) }

// DeploymentKind is the kind with which Names is called for the labeled records of a deployment.
const DeploymentKind = operator.DeploymentKind

// DeploymentData parses a reference to the labeled records of a deployment, such as deployment:ranker.
func DeploymentData(text string) (name string, ok bool) { return operator.DeploymentData(text) }

// AliasedVersion reports whether an export step with these settings only assigns an alias, because it exports a
// registered version under its own name. It returns that version.
func AliasedVersion(config string) (version model.Exported, ok bool) {
	var c struct {
		Model       model.Exported
		Name, Alias string
	}
	if json.Unmarshal([]byte(config), &c) != nil || CheckAlias(c.Alias) != "" {
		return version, false
	}
	return c.Model, c.Model.Name == c.Name && c.Model.Version > 0 && strings.HasPrefix(c.Model.Prefix, "models/"+c.Name+"/")
}

// CompileDeployment validates settings of the deploy operator that are given as a JSON object instead of in a spec. It
// returns them with defaults filled in, and the edition that they require. names resolves the model. The error lists
// all problems.
func CompileDeployment(settings string, names Names) (config string, minEdition edition.Edition, err error) {
	decoded, err := syntax.DecodeJSON(settings)
	if err != nil {
		return "", 0, fmt.Errorf("not a JSON object: %w", err)
	}
	var problems []string
	c := operator.Checker{Names: names, Report: func(_ syntax.Span, format string, args ...any) {
		problems = append(problems, fmt.Sprintf(format, args...))
	}}
	with := syntax.NodeOf(decoded, syntax.Span{})
	deploy := OperatorNamed("deploy")
	accepted := deploy.Settings
	accepted.Settings = append(slices.Clip(accepted.Settings), imageSetting) // The image is normally a field of the step, but there is no step here.
	value, ok := c.Check(accepted, with, operator.Location{Path: ""})
	if ok {
		if _, problem := operator.ApplyRule(deploy, value.(map[string]any), with); problem != "" {
			problems = append(problems, problem)
		}
	}
	if len(problems) > 0 {
		// Whichever name the user wrote, the CLI sends the stored name.
		preferred := strings.NewReplacer("canary.worse", "canary.max_regression", "canary.slower", "canary.max_latency_ratio")
		return "", 0, errors.New(preferred.Replace(wording.Display(strings.Join(problems, "; "))))
	}
	return syntax.EncodeJSON(value), c.Need.Edition, nil
}

// DeploymentWarnings returns the distinct warnings about the metrics of deployments, given their settings as JSON.
func DeploymentWarnings(deployments []string) (warnings []string) {
	seen := make(map[string]bool)
	for _, settings := range deployments {
		var config struct{ Metrics map[string]string }
		_ = json.Unmarshal([]byte(settings), &config) // CompileDeployment reports invalid settings.
		for _, name := range sortedKeys(config.Metrics) {
			if warning := operator.MetricWarning(name, config.Metrics[name]); warning != "" && !seen[warning] {
				seen[warning], warnings = true, append(warnings, warning)
			}
		}
	}
	return warnings
}

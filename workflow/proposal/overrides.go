package proposal

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/workflow"
)

// Overrides are the user's choices that take precedence over a proposal.
type Overrides struct {
	// Name is the name of the workflow and of its model.
	Name string
	// Class is a PyTorch module to use instead of the proposed model, such as net:Net; empty for none.
	Class string
	// Deploy is the name under which the model is deployed unconditionally. If it is nil, the model is deployed under
	// Name if it beats the baseline. If it is empty, the model is not deployed.
	Deploy *string
	// CannotDeploy is set if the user's role does not allow deployments. If Deploy is nil, the deploy step is then
	// commented out.
	CannotDeploy bool
	// Settings override the proposed settings, as JSON by names such as "train.epochs".
	Settings map[string]string
}

// WorkflowFor returns the YAML of the proposed workflow with overrides applied.
func (p *Proposal) WorkflowFor(o Overrides) (string, error) {
	changed := *p
	p = &changed
	if o.Class != "" {
		p.Training = customTraining(p.Training)
	}
	// An override replaces a whole list or mapping, so the proposed one is not generated.
	if o.Settings["split.ignore"] != "" {
		p.Ignore = nil
	}
	if o.Settings["split.categories"] != "" {
		p.Categories = nil
		p.Training = withChosenCategories(p.Training, o.Settings)
	}
	if o.Settings["split.classes"] != "" {
		p.ClassNames = nil
	}
	if o.Settings["split.missing_values"] != "" {
		p.MissingValues, p.AllMarkers = nil, nil
	}
	if o.Settings["split.stratify"] == "true" || o.Settings["split.folds"] != "" {
		p.Order = "" // Stratification and folds sample at random.
	}
	if o.Settings["train.optimizer"] != "" {
		p.Training.Optimizer = nil
	}
	if o.Settings["train.table"] != "" {
		p.Training.Table = nil
	}
	if o.Settings["train.model"] != "" {
		p.Training.Units = nil
	}
	// Trees reject the settings of gradient descent.
	var chosen struct{ Trees *boost.Params }
	if json.Unmarshal([]byte(o.Settings["train.model"]), &chosen) == nil && chosen.Trees != nil {
		p.Training = Training{Why: "Gradient-boosted trees.", Trees: chosen.Trees}
		p.WithoutTrees = nil
		if chosen.Trees.Rounds == 0 {
			p.Training.Patience = TreePatience
		}
	}
	text := renderTemplate("workflow", workflowData{p, o})
	text, _, err := workflow.WriteSettings(text, o.Settings)
	if err != nil {
		return "", err
	}
	if _, err := workflow.Compile("workflow.yaml", text, workflow.Options{}); err != nil {
		return "", fmt.Errorf("the settings make the workflow invalid: %w", err)
	}
	return text, nil
}

// ColumnWarnings lists the columns that the model ignores or may misinterpret, given the settings of Overrides.
func (p *Proposal) ColumnWarnings(settings map[string]string) (warnings []string) {
	var categories, ignored []string
	// WorkflowFor reports settings that are not valid.
	hasCategories := json.Unmarshal([]byte(settings["split.categories"]), &categories) == nil
	hasIgnored := json.Unmarshal([]byte(settings["split.ignore"]), &ignored) == nil
	parsed, _ := model.ParseCategories(categories)
	read := model.Columns(parsed)
	for _, column := range p.Ignore {
		if !hasIgnored && !slices.Contains(read, column.What) {
			name := cmp.Or(oneLine(column.What), "(unnamed)")
			warnings = append(warnings, fmt.Sprintf("column %s: ignored. %s", name, column.Why))
		}
	}
	for _, name := range p.codeColumns {
		if hasCategories && !slices.Contains(read, name) && !slices.Contains(ignored, name) {
			warnings = append(warnings, fmt.Sprintf("column %s: categorical, but used as a number; add it to 'categories'", oneLine(name)))
		}
	}
	for _, name := range p.markedCodes {
		if settings["split.missing_values"] == "" {
			warnings = append(warnings, workflow.CodeWarning(oneLine(name), slices.Concat(p.markers, p.MissingValues)))
		}
	}
	return warnings
}

// customTraining adapts a proposal to a custom model by dropping everything that depends on the proposed layers.
func customTraining(t Training) Training {
	t.Why = "A custom model. The learning rate and epochs are starting points for tuning."
	t.Units, t.Factors, t.Table = nil, 0, nil
	t.Optimizer = &Optimizer{Name: "adam", Rate: 0.003}
	return t
}

// withChosenCategories adapts a proposed network to the categories that settings specify. The network needs factors if
// there are categories, and must have no factors otherwise. If settings change the model, adapting it is left to the
// user.
func withChosenCategories(t Training, settings map[string]string) Training {
	for name := range settings {
		if strings.HasPrefix(name, "train.model") {
			return t
		}
	}
	var categories []string
	err := json.Unmarshal([]byte(settings["split.categories"]), &categories)
	if err == nil && len(categories) == 0 {
		t.Factors = 0
	} else if len(t.Units) > 0 {
		t.Factors = cmp.Or(t.Factors, defaultFactors)
	}
	return t
}

package workflow

import (
	"encoding/json"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// A refit is a train step that repeats another train step on more data. The compiler copies the original step into the
// refit, so that an edit or an override of the evaluated model also reaches the deployed model.

var (
	// refitSettings are the only settings that a refit states itself.
	refitSettings = slices.Concat(settings.InRefit(settings.Own), settings.InRefit(settings.Translated))
	// validationSettings are not copied, because a refit has no records left to validate on.
	validationSettings = settings.InRefit(settings.Dropped)
	// ownForkFields are the fields of the "fork" setting that refer to the step and record numbers of one job. They are
	// not copied.
	ownForkFields = []string{"skip_steps", "skip_records", "inspect"}
	// ownFields are the fields of a step that are not copied.
	ownFields = []string{"with", "description", "when", "after"}
)

// IsRefit reports whether a step repeats a training job of its run on more data. Commands that act on a run's only
// training job disregard such a step unless it is named.
func IsRefit(step *weirv1.Step) bool {
	var config struct{ Refit json.RawMessage }
	return TraitsOf(step.GetOperator()).BuiltInLoop() && json.Unmarshal([]byte(step.GetConfig()), &config) == nil && config.Refit != nil
}

// expandRefits returns the section with the settings of each refit filled in.
func (c *compiler) expandRefits(section *syntax.Node) *syntax.Node {
	for _, f := range section.Fields {
		if with := f.Value.Get("with"); operator.OfStep(f.Value).BuiltInLoop() && with.Get("refit") != nil {
			if original := c.originalOf(section, with); original != nil {
				merged := inherit(with, original.Get("with"), validationSettings)
				merged = merged.WithField("fork", c.forkOfRefit(with.Get("fork"), original.Get("with").Get("fork")))
				section = section.WithField(f.Name, inherit(f.Value, original, ownFields).WithField("with", merged))
			} else {
				c.signatures[f.Name] = &signature{name: f.Name} // Its missing settings are not separate mistakes.
			}
		}
	}
	return section
}

// forkOfRefit returns the "fork" setting of a refit, given the refit's own setting and the original step's setting.
// Either may be nil. The refit takes the original step's earlier settings, and receives that step's skips in the field
// "original", for the workers to renumber.
func (c *compiler) forkOfRefit(own, original *syntax.Node) *syntax.Node {
	var skips []syntax.Field
	for _, f := range original.FieldsOrNil() {
		if f.Name == "skip_steps" || f.Name == "skip_records" {
			skips = append(skips, f)
		}
	}
	if own == nil && len(skips) == 0 {
		return original
	}
	if own == nil {
		own = &syntax.Node{Form: syntax.FormMapping, At: original.At}
	}
	if own.Form != syntax.FormMapping || (original != nil && original.Form != syntax.FormMapping) {
		c.Report(own.At, "'fork' must be written as a mapping, both in a refit and in the step that it repeats")
		return own
	}
	for _, f := range own.Fields {
		if !slices.Contains(ownForkFields, f.Name) {
			c.Report(f.At, "a refit gets '%s' from the step that it repeats; its own fork can only skip steps and records", f.Name)
		}
	}
	merged := inherit(own, original, slices.Concat(ownForkFields, []string{"original"}))
	inherited := &syntax.Node{Form: syntax.FormMapping, Fields: skips, At: own.At}
	merged.Fields = append(merged.Fields, syntax.Field{Name: "original", At: own.At, Value: inherited})
	return merged
}

// originalOf returns the train step that a refit with the given settings repeats. It reports a problem if there is none.
func (c *compiler) originalOf(section, with *syntax.Node) *syntax.Node {
	name, reference := "", with.Get("refit")
	for range section.Fields { // Steps in between may have added a decision threshold.
		name = stepOfModel(reference)
		if step := section.Get(name); step == nil || operator.OfStep(step).Trains {
			break
		}
		reference = section.Get(name).Get("with").Get("model")
	}
	original := section.Get(name)
	if original == nil || !operator.OfStep(original).BuiltInLoop() || original.Get("each") != nil || original.Get("with").Get("refit") != nil {
		c.Report(with.Get("refit").At, "'refit' must be the model of a train step in the same list of steps, such as ${steps.train.model}, "+
			"because it copies that step's settings; after a search, add a train step with the best values")
		return nil
	}
	for _, f := range with.Fields {
		if !slices.Contains(refitSettings, f.Name) {
			c.Report(f.At, "a refit has the settings of the step that it repeats, so that the evaluation applies to it; "+
				"set '%s' in step %s instead", f.Name, name)
			return nil
		}
	}
	if with.Get("data") == nil {
		c.Report(with.Get("refit").At, "'refit' requires 'data'; add 'data: ${steps.split.all}' to train on every record")
		return nil
	}
	return original
}

// stepOfModel returns the name of the step whose output "model" n references, or "".
func stepOfModel(n *syntax.Node) string {
	text := n.StringValue()
	found, _ := expression.References(text)
	if len(found) != 1 || found[0].End-found[0].Start != len(text) {
		return ""
	}
	if path := found[0].Path; len(path) == 3 && path[0] == "steps" && path[2] == "model" {
		return path[1]
	}
	return ""
}

// inherit returns a copy of the first mapping, extended with the fields that only the second mapping has. Fields named in
// except are not inherited.
func inherit(own, from *syntax.Node, except []string) *syntax.Node {
	merged := *own
	merged.Fields = slices.Clone(own.Fields)
	for _, f := range from.FieldsOrNil() {
		if own.Get(f.Name) == nil && !slices.Contains(except, f.Name) {
			merged.Fields = append(merged.Fields, f)
		}
	}
	return &merged
}

// markAllRecords sets "all: true" in each split whose "all" output is used. The output is not produced otherwise, because
// it costs another pass.
func (c *compiler) markAllRecords(section *syntax.Node) *syntax.Node {
	for _, f := range section.Fields {
		with := f.Value.Get("with")
		if !operator.OfStep(f.Value).Splits || with.FieldsOrNil() == nil || !c.root.Mentions("steps."+f.Name+".all") {
			continue
		}
		if all := with.Get("all"); all == nil {
			section = withSetting(section, f, "all", syntax.Node{Form: syntax.FormBoolean, Value: true, Text: "true"})
		} else if all.Value == false && section.Mentions("steps."+f.Name+".all") {
			c.Report(all.At, "'all' is false, but a step uses that output; remove the setting, or remove the refit and export the evaluated model")
		}
	}
	return section
}

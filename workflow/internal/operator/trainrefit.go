package operator

import (
	"encoding/json"
	"errors"
	"math"
	"slices"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
)

var refitSetting = Setting{
	Name: "refit", Type: Type{Kind: Model},
	Doc: "Model of another train step to train again from the start on more data, usually ${steps.split.all}. The step gets all settings and " +
		"resources of that step, so it takes only 'data' besides. It keeps the rounds or epochs that validation selected, and a decision " +
		"threshold. In the registry, the new model carries the evaluation of the earlier one.",
}

// applyRefit checks that the data suits the model that is refitted, and adopts the length that its validation selected.
func (c *TrainConfig) applyRefit() error {
	earlier, schema := c.Refit.Schema, c.Data.Schema
	// A warm start extends the data's schema with the schema of its base model.
	isLike := slices.Equal(schema.Categories, earlier.Categories) && slices.Equal(schema.Classes, earlier.Classes) &&
		slices.Equal(featureColumns(schema), featureColumns(earlier))
	if schema.Label != earlier.Label || (!isLike && c.From == nil) {
		return errors.New("refit: the data has another label, other classes or other columns than the model, whose evaluation would not apply; " +
			"use the output 'all' of the split that the model was trained on")
	}
	c.dropRejectedPhases()
	switch selected := c.Refit.Selected; {
	case selected == 0:
	case c.Model.Trees == nil:
		c.Epochs = selected
	default: // More records support more trees.
		growth := math.Sqrt(float64(c.Data.Records) / float64(max(trainingRecords(c.Refit), 1)))
		c.Model.Trees.Rounds = min(max(int(math.Round(float64(selected)*growth)), 1), boost.MaxRounds)
	}
	return nil
}

// dropRejectedPhases keeps a refit from applying changes that a fork made after the step selected by validation. The
// evaluated model was never trained with those settings, but the refit has more steps, and could reach them.
func (c *TrainConfig) dropRejectedPhases() {
	if c.Fork == nil || c.Refit.Selected == 0 {
		return
	}
	i := slices.IndexFunc(c.Fork.Earlier, func(p Phase) bool { return p.Until >= c.Refit.Version })
	if i >= 0 {
		c.Fork.Earlier = c.Fork.Earlier[:i+1]
		c.Fork.Earlier[i].Until = math.MaxInt64
	}
}

// Refitted returns m with the fields that a refit takes over from the earlier model. If the job is not a refit, it
// returns m unchanged.
func (c *TrainConfig) Refitted(m model.Trained) model.Trained {
	if c.Refit == nil {
		return m
	}
	if d := c.Refit.Decision; d != nil {
		m = m.WithDecision(*d)
	}
	m.Schema.Positive = c.Refit.Schema.Positive
	m.Refit = &model.Refit{Of: c.Refit.Digest, EarlierRecords: trainingRecords(c.Refit), Records: c.Data.Records}
	o := c.Refit
	m.Original = &model.Trained{Checkpoint: o.Checkpoint, Digest: o.Digest, Decision: o.Decision, Spec: o.Spec, Schema: o.Schema, Parallel: o.Parallel}
	return m
}

func trainingRecords(m *model.Trained) int {
	var data struct{ Records int }
	_ = json.Unmarshal(m.TrainingData, &data) // TrainingData is empty for a stream.
	return data.Records
}

// featureColumns returns the names of a schema's features. It omits the indicators of missing values, which depend on the
// records.
func featureColumns(s model.Schema) (names []string) {
	for _, f := range s.Features {
		if !f.Indicator {
			names = append(names, f.Name)
		}
	}
	return names
}

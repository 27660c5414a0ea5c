package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
)

// resolveSettings returns the step's settings with model and dataset references expanded. An exported model arrives as
// a blob prefix, and gets the fields of a trained model, so that operators handle both alike. A table name given for a
// dataset becomes a dataset with the schema of the step's model.
func resolveSettings(ctx context.Context, step Step) (config string, err error) {
	operator := workflow.OperatorNamed(step.Spec.GetOperator())
	var settings map[string]json.RawMessage
	if operator == nil || json.Unmarshal([]byte(step.Spec.GetConfig()), &settings) != nil {
		return step.Spec.GetConfig(), nil // The operator reports the error.
	}
	changed, hasFile := false, false
	set := func(name string, value any) error {
		changed = true
		settings[name], err = json.Marshal(value)
		return err
	}
	for _, setting := range operator.Settings.Settings {
		value := settings[setting.Name]
		if setting.Type.Kind != workflow.Model || value == nil {
			continue
		}
		var trained model.Trained
		file, isFile := fileSetting(step.Spec.GetConfig(), setting.Name)
		if isFile {
			trained = model.Trained{File: source.PathOf(file), Digest: file.Digest, Name: "a file"}
		} else if err := json.Unmarshal(value, &trained); err != nil || trained.Digest == "" {
			return "", Permanent(fmt.Errorf("%s: %.100s is not a model; pass a model name, or the unmodified model output of a step", setting.Name, value))
		}
		hasFile = hasFile || trained.File != ""
		if trained.IsImported() {
			if operator.Exports {
				continue
			}
			trained.Schema.Edition = edition.Edition(step.Spec.GetEdition())
			if operator.Trains {
				return "", Permanent(fmt.Errorf("%s: %s is an imported model, but %s accepts only models trained by Weir; "+
					"remove the setting to train from scratch", setting.Name, trained.Name, operator.Name))
			}
			if err := set(setting.Name, trained); err != nil {
				return "", err
			}
			continue
		}
		if trained.Prefix == "" || trained.Checkpoint != "" {
			continue
		}
		if err := describeExported(ctx, step, &trained); err != nil {
			return "", fmt.Errorf("%s: %w", setting.Name, err)
		}
		if err := set(setting.Name, trained); err != nil {
			return "", err
		}
	}
	if settings["zero_as_missing"] != nil && !hasFile {
		return "", Permanent(errors.New("'zero_as_missing' applies only to a model file, but this model is trained or registered; remove it"))
	}
	for _, setting := range operator.Settings.Settings {
		if setting.Type.Kind != workflow.Records {
			continue
		}
		var reading struct {
			Read   dataloader.ReadOptions
			Header []string
		}
		if err := json.Unmarshal([]byte(step.Spec.GetConfig()), &reading); err != nil {
			return "", Permanent(fmt.Errorf("settings: %w", err))
		}
		var table string
		if json.Unmarshal(settings[setting.Name], &table) != nil {
			if reading.Header != nil || reading.Read != (dataloader.ReadOptions{}) {
				return "", Permanent(errDatasetOptions)
			}
			continue
		}
		var trained model.Trained
		if err := json.Unmarshal(settings["model"], &trained); err != nil {
			return "", Permanent(fmt.Errorf("model: %w", err))
		}
		var against model.Trained
		if trained.IsImported() && json.Unmarshal(settings["against"], &against) == nil && against.Digest != "" {
			trained = against
		}
		var weight string
		hasOwnWeight := json.Unmarshal(settings["weight"], &weight) == nil && weight != ""
		if hasOwnWeight || step.scoresPopulation() {
			trained.Schema.Weight = "" // It describes how the training records were sampled, not this table.
		}
		data, err := tableFor(ctx, step, table, trained, dataloader.Preparation{ReadOptions: reading.Read, Header: reading.Header})
		if err != nil {
			return "", fmt.Errorf("%s: %w", setting.Name, err)
		}
		if err := set(setting.Name, data); err != nil {
			return "", err
		}
	}
	if !changed {
		return step.Spec.GetConfig(), nil
	}
	content, err := json.Marshal(settings)
	return string(content), err
}

// describeExported fills in t from the description file of an exported model.
func describeExported(ctx context.Context, step Step, t *model.Trained) error {
	content, err := step.Store.Get(ctx, path.Join(t.Prefix, model.DescriptionFile), model.MaxDescriptionBytes)
	if err != nil {
		return CheckpointError(err)
	}
	var bundle model.Bundle
	if err := json.Unmarshal(content, &bundle); err != nil {
		return Permanent(fmt.Errorf("read %s: %w", t.Prefix, err))
	}
	t.Checkpoint = cmp.Or(t.Source, bundle.Checkpoint)
	t.Version = bundle.TrainingVersion
	t.Spec = bundle.Spec
	t.Schema = bundle.Schema
	t.History = bundle.History
	if t.Decision == nil {
		t.Decision, t.Refit = bundle.Decision, bundle.Refit
	}
	return nil
}

// tableFor describes a table as a dataset with a model's schema. For an imported model, whose label is known only once it
// is loaded, the dataset just lists the files; see bindLabel.
func tableFor(ctx context.Context, step Step, name string, trained model.Trained, p dataloader.Preparation) (dataloader.Dataset, error) {
	schema := trained.Schema
	p.Verbatim, p.Trained = verbatimColumns(schema), schema.Read
	p.Lists = dataloader.ListColumns(schema.Edition, schema.Categories)
	for _, feature := range schema.Numeric() {
		p.Inputs = append(p.Inputs, feature.Name)
	}
	if trained.File == "" && trained.Runtime != "" {
		d, err := foreign.Read(ctx, step.Store, trained.Prefix)
		if err != nil {
			return dataloader.Dataset{}, CheckpointError(err)
		}
		if d.Signature != nil { // A model that cannot be served has no signature.
			p.Verbatim = scoring.StringColumns(d.Signature)
		}
	}
	table, err := step.resolveTable(ctx, name, p)
	if err != nil {
		return dataloader.Dataset{}, DataError(err)
	}
	if trained.IsImported() {
		return dataloader.Dataset{Files: table.Files, Header: table.Header, Schema: schema}, nil
	}
	if p.Header == nil && table.Header != nil && len(table.Header) < len(schema.Read.Header) {
		return dataloader.Dataset{}, Permanent(fmt.Errorf("%s has no header line and %d fields, but the model's training files had %d with the label %s; "+
			"add the label, or set header: [NAMES]", path.Base(table.Files[0].Path), len(table.Header), len(schema.Read.Header), schema.Label))
	}
	data, err := dataloader.DescribeLike(ctx, step.files().Open, table.Files, table.Header, schema)
	if err == nil {
		categories, _ := model.ParseCategories(schema.Categories) // Describing the files has parsed them.
		err = requireColumns(ctx, step, step.files().Open, data.Source(), slices.Concat(p.Inputs, model.Columns(categories), schema.RawNames()))
	}
	if err == nil {
		err = data.Source().RequireUnits(ctx, step.files().Open, slices.Collect(maps.Keys(schema.Durations)), schema.Durations)
	}
	if err != nil {
		return data, DataError(err)
	}
	if data.Schema.Weight != schema.Weight {
		step.Notes.Notef("the table lacks a column of the model's weight %s, so every record has weight 1", schema.Weight)
	}
	return data, nil
}

package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/workflow"
)

// errCatalogModel rejects a model with a catalog in a step that needs labels.
var errCatalogModel = errors.New("the model has a catalog and no label, which this operator does not support; " +
	"use evaluate steps, and compare their ndcg@10")

// evaluateCatalog is the evaluate operator for a model with a catalog.
func evaluateCatalog(ctx context.Context, step Step, config workflow.EvaluateConfig) (map[string]any, error) {
	requested, err := evaluation.ParseMetrics(config.Metrics)
	switch {
	case err != nil:
		return nil, Permanent(err)
	case len(config.Slices) > 0 || config.Positive != "" || (config.Importance != nil && *config.Importance):
		return nil, Permanent(errors.New("'slices', 'positive' and 'importance' do not apply to a model with a catalog; remove them"))
	case slices.ContainsFunc(requested, func(m evaluation.Metric) bool { return !m.UsesRanks() }):
		return nil, Permanent(errors.New("metrics: a model with a catalog has no label, so only ndcg@K, recall@K and mrr apply; remove the others"))
	case !config.Data.Schema.Positives:
		return nil, Permanent(errors.New("data: a model with a catalog is evaluated on positive records only; use a split without 'label'"))
	case config.Data.Records == 0:
		return nil, Permanent(errNoRecords)
	}
	b, m, err := readTrained(ctx, step, config.Model)
	if err != nil {
		return nil, err
	}
	stop, err := startVerified(ctx, step, config.Model, b, m)
	if err != nil {
		return nil, err
	}
	defer stop()
	data := config.Data.WithSchema(b.Schema)
	seen, err := seenSets(ctx, step, data, config.Seen)
	if err != nil {
		return nil, DataError(err)
	}
	var tables []*dataloader.Table
	for _, set := range append([]dataloader.Dataset{data}, seen...) {
		table, release, err := OpenTable(ctx, step, set)
		if err != nil {
			return nil, err
		}
		defer release()
		tables = append(tables, table)
	}
	rows, err := readRows(ctx, b, m, tables[0].Keys(), nil)
	if err != nil {
		return nil, err
	}
	defer rows.release()
	ranker := retrieval.NewRanker(m, b.Catalog, tables[0], retrieval.NewHistory(m, b.Catalog, b.Spec.Catalog.Repeats, tables[1:]...))
	weights := retrieval.Weights{Parameters: b.Parameters, Rows: rows.values, Selection: rows.selection, Network: b.Network}
	metrics, err := ranker.Evaluate(ctx, slices.Concat(retrieval.DefaultMetrics, requested), weights, b.Catalog.Vectors)
	if err != nil {
		return nil, Permanent(err)
	}
	outputs := map[string]any{"records": data.Records, "queries": ranker.Queries(), "items": len(b.Catalog.Keys), "model_digest": b.Digest}
	for name, value := range metrics {
		outputs[name] = value
	}
	main := retrieval.DefaultMetrics[0]
	outputs["ndcg"] = metrics[main.String()]
	if len(seen) > 0 {
		baseline, err := ranker.Popularity(ctx, []evaluation.Metric{main})
		if err != nil {
			return nil, err
		}
		outputs["baseline"], outputs["beats_baseline"] = baseline[main.String()], metrics[main.String()] > baseline[main.String()]
	}
	switch query := m.Towers().Query.Schema; {
	case b.Spec.Catalog.Repeats:
	case len(seen) == 0:
		step.Notes.Notef("the items that users chose in training are still candidates, which lowers the metrics; set 'seen' to the training set")
	case data.Schema.Group == "" && len(query.Features)+len(query.Categories) > 1:
		step.Notes.Notef("only records with identical queries count as one user; set 'group' in the split step to the user's column")
	}
	if ranker.Unknown > 0 {
		step.Notes.Notef("%d of %d records have an item that is not in the catalog, and count as not retrieved; list all items in catalog.data",
			ranker.Unknown, data.Records)
	}
	if ranker.Repeated > 0 {
		step.Notes.Notef("%d of %d records repeat an item of the user's history, and count as not retrieved; if users choose items again, set catalog.repeats",
			ranker.Repeated, data.Records)
	}
	return outputs, nil
}

// seenSets returns the records that precede data: the given set, or else the earlier sets of data's split. They have the
// schema of data, so that they identify users in the same way.
func seenSets(ctx context.Context, step Step, data dataloader.Dataset, given *dataloader.Dataset) (sets []dataloader.Dataset, err error) {
	data.Schema.Weight = ""
	if given != nil {
		set := *given
		set.Schema = data.Schema
		return []dataloader.Dataset{set}, nil
	}
	s := data.Selection
	if s == nil || (!s.Test && !s.Validates) {
		return nil, nil
	}
	for _, validates := range []bool{false, true} {
		if validates && (s.Validates || cmp.Or(s.Validation, float64(s.Middle)) == 0) {
			continue
		}
		set, selection := data, *s
		selection.Test, selection.Validates = false, validates
		set.Selection, set.Records = &selection, 0
		count := func([]string) error { set.Records++; return nil }
		if err := dataloader.ReadTexts(ctx, step.files().Of(set), set, nil, count); err != nil {
			return nil, fmt.Errorf("read the training set: %w", err)
		}
		sets = append(sets, set)
	}
	return sets, nil
}

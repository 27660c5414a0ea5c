package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// buildCatalog stores the catalog of a retrieval model and records it in t.config. It returns nil for other models.
func (t *trainer) buildCatalog(ctx context.Context) (*model.Catalog, error) {
	if t.config.Catalog == nil {
		return nil, nil
	}
	earlier, dir := t.warmStart.Catalog()
	return operator.BuildCatalog(ctx, t.step, &t.config, earlier, dir)
}

// useCatalog makes the objective add negatives from a catalog to its batches. catalog may be nil.
func (t *trainer) useCatalog(catalog *model.Catalog) error {
	t.catalog = catalog
	if catalog == nil {
		return nil
	}
	items, err := retrieval.Encode(catalog, t.model)
	if err == nil {
		t.sampler, err = retrieval.NewSampler(t.config.Model, t.config.Negatives, t.model, items, t.table, t.plan.Seed)
	}
	if err != nil {
		return Permanent(err)
	}
	return nil
}

// keys returns the keys to which the categories of prefetched batches refer.
func (o *objective) keys() []uint64 {
	if o.sampler != nil {
		return o.sampler.Keys()
	}
	return o.table.Keys()
}

// addNegatives samples the negatives of a replica's next batch, so that their rows are pulled with the others.
func (o *objective) addNegatives(r *replica, t uint64) {
	if r.next.pairs == nil {
		r.next.pairs = new(retrieval.Pairs)
	}
	records := o.table.View(r.records, &r.next.buffer)
	r.next.batch = o.sampler.Draw(r.next.pairs, records, r.records, o.plan.EarlierEpochs+uint64(o.plan.Epoch(t)))
}

// towerGradient computes the gradient of built-in towers, and returns the loss.
func (o *objective) towerGradient(r *replica, parameters []float32) float64 {
	r.current.pairs.Use(r.current.batch)
	o.model.BeginEmbedGradient(r.workspace, r.current.batch)
	return r.towers.Gradient(o.model.Towers(), parameters, r.current.pairs, r.gradient, r.workspace.TableGradient())
}

// rankValidation returns the ranking metrics of the version in j.parameters, once the validator has pulled its rows.
func (j *validatedJob) rankValidation(ctx context.Context, version uint64) (map[string]float64, error) {
	v, items := j.validator, j.sampler.Items()
	if v.ranker == nil {
		v.ranker = retrieval.NewRanker(j.model, j.catalog, v.scorer.Table, j.sampler.History())
	}
	item, err := items.Weights(j.parameters, j.storedRows(version))
	if err != nil {
		return nil, err
	}
	query := retrieval.Weights{Parameters: j.parameters, Rows: v.scorer.Rows, Selection: v.scorer.Selection}
	if query.Network, item.Network, err = j.towerNetworks(ctx); err != nil {
		return nil, err
	}
	vectors, err := items.Vectors(ctx, item)
	if err != nil {
		return nil, err
	}
	metrics := retrieval.DefaultMetrics
	if metric, err := evaluation.ParseMetric(v.metric); err == nil && metric.UsesRanks() {
		metrics = append(slices.Clip(metrics), metric)
	}
	scores, err := v.ranker.Evaluate(ctx, metrics, query, vectors)
	if errors.Is(err, retrieval.ErrNotFinite) {
		return nil, Permanent(err)
	}
	return scores, err
}

// towerNetworks returns the networks of a module's towers with the parameters in j.parameters. They are nil for
// built-in layers.
func (j *validatedJob) towerNetworks(ctx context.Context) (query, item model.Network, err error) {
	p := j.config.Model.Program
	if p == nil {
		return nil, nil, nil
	}
	b, towers := &model.Bundle{Parameters: j.parameters}, j.model.Towers()
	if _, query, err = reader.OpenGraph(ctx, j.cfg.Store, "", p.Layout.Network, b, towers.Query.Model); err == nil {
		_, item, err = reader.OpenGraph(ctx, j.cfg.Store, "", p.Layout.ItemNetwork, b, towers.Item.Model)
	}
	return query, item, err
}

// storeTowers stores the ONNX graphs of a module's towers, and records them in its layout.
func storeTowers(ctx context.Context, store blob.Store, p *program.Program, desc *program.Description, layout *model.Layout) error {
	query, item, err := p.TowerGraphs(ctx, desc)
	if err != nil {
		return operator.ProgramError(err)
	}
	queryRef, queryErr := cas.New(store).Put(ctx, query)
	itemRef, itemErr := cas.New(store).Put(ctx, item)
	if err := cmp.Or(queryErr, itemErr); err != nil {
		return fmt.Errorf("store the model's graphs: %w", err)
	}
	layout.Network, layout.ItemNetwork = queryRef.Digest, itemRef.Digest
	return nil
}

// pairGradient is program.Program.GradientWithAbsent for the towers of a module. It leaves the gradient of the rows in
// the replica's workspace.
func pairGradient(p *program.Program, m *model.Model, r *replica, draws random.Key, parameters []float32) (loss float64, absent []int, err error) {
	pairs := r.current.pairs
	r.current.batch.Draws = draws
	pairs.Use(r.current.batch)
	m.BeginEmbedGradient(r.workspace, r.current.batch)
	if pairs.Queries.Rows == 0 {
		raw.Clear(r.gradient)
		return 0, nil, nil
	}
	towers := [2]*model.Model{m.Towers().Query.Model, m.Towers().Item.Model}
	inputs := [2]model.Batch{pairs.Queries, pairs.Items}
	var batches [2]program.TowerBatch
	for i, b := range inputs {
		batches[i].Rows, batches[i].Features = b.Rows, b.Features
		batches[i].Embedded, batches[i].EmbeddedGradients = r.towerRows[i].lookup(towers[i], b)
	}
	if loss, absent, err = p.PairGradient(parameters, pairs, batches[0], batches[1], r.gradient); err != nil {
		return 0, nil, err
	}
	for i, b := range inputs {
		for embedding, gradient := range batches[i].EmbeddedGradients {
			towers[i].EmbedGradient(r.workspace, embedding, b, gradient)
		}
	}
	return loss, absent, nil
}

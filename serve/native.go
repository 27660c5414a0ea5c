package serve

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/sparse"
)

// nativeModel is the engine for a model that Weir trained.
type nativeModel struct {
	predictor *model.Predictor
	retriever *retrieval.Retriever // nil without a catalog
	program   io.Closer            // the external process that runs the model, or nil if Weir runs it
}

// maxOutputValues bounds the number of output values in one batch.
const maxOutputValues = 16 << 20

// newNative returns a loaded model for a bundle that has its parameters, and starts the model's program if Weir cannot
// run it. dir is the directory of an exported version, or empty for a checkpoint.
func (c *modelCache) newNative(ctx context.Context, version *weirv1.ServedVersion, dir string, bundle *model.Bundle, m *model.Model) (*loadedModel, error) {
	if bundle.Schema.Unlabeled {
		return nil, model.ErrNoPredictions
	}
	if err := reader.Network(ctx, c.store, dir, bundle, m); err != nil {
		return nil, err
	}
	if bundle.Spec.Program == nil || bundle.Network != nil {
		if err := c.verify(ctx, dir, bundle, m); err != nil {
			return nil, err
		}
		return newNative(bundle, m)
	}
	if err := c.admitUserCode(version); err != nil {
		return nil, err
	}
	network, err := program.NewRunner(ctx, bundle, nil)
	if err != nil {
		return nil, err
	}
	bundle.Network = network
	if err := c.verify(ctx, dir, bundle, m); err != nil {
		return nil, errors.Join(err, network.Close())
	}
	l, err := newNative(bundle, m)
	if err != nil {
		return nil, errors.Join(err, network.Close())
	}
	l.engine.(*nativeModel).program = network
	l.hasProgram, l.isSerial = true, true
	return l, nil
}

// verify replays the verification records of a trained module. A checkpoint has none, so only its constants are compared.
func (c *modelCache) verify(ctx context.Context, dir string, bundle *model.Bundle, m *model.Model) error {
	if !bundle.Spec.Program.HasVerificationRecords() {
		return nil
	}
	if dir == "" {
		if runner, ok := bundle.Network.(*program.Runner); ok {
			return runner.CheckConstants()
		}
		return nil
	}
	records, err := foreign.ReadVerification(ctx, c.store, dir)
	if err != nil {
		return err
	}
	note, err := program.Verify(records, bundle, m, nil)
	if note != "" {
		cmp.Or(c.runtimes.Logger, slog.Default()).Warn(note, "model", bundle.Name)
	}
	return err
}

func newNative(bundle *model.Bundle, m *model.Model) (*loadedModel, error) {
	p, err := model.NewPredictor(bundle, m)
	if err != nil {
		return nil, err
	}
	signature, err := bundle.Schema.Signature()
	if err != nil {
		return nil, err
	}
	signature.Decision = bundle.Decision
	native, codec := &nativeModel{predictor: p}, protocol.New(signature, p)
	if p.Query != nil {
		if native.retriever, err = retrieval.NewRetriever(p); err != nil {
			return nil, err
		}
		codec.WithCatalog(bundle.Spec.Catalog.By)
	}
	return &loadedModel{
		engine: native, digest: bundle.Digest, protocol: codec, hasCatalog: p.Query != nil,
		schema: &bundle.Schema, outputBaseline: bundle.OutputBaseline,
		isRanking: m.Loss().RanksOnly() || p.Query != nil, explainer: nativeExplainer(p, signature),
		noBatching: m.Prepares(), // Padding to the longest record would make a response depend on other requests.
	}, nil
}

func (m *nativeModel) close() {
	if m.program != nil {
		_ = m.program.Close() // No predictions are in progress.
	}
}

// predict concatenates the records of all jobs. Matrix multiplication sums each output in an order that is independent
// of the other rows, so batching does not change any result.
func (m *nativeModel) predict(ctx context.Context, jobs []*job) error {
	outputs, count := m.predictor.Model.NumOutputs(), 0
	for _, j := range jobs {
		count += j.query.Records.Count
		j.result.Unknown.Total = 0
		clear(j.result.Unknown.ByCategory)
		j.result.Unknown.Totals = j.result.Unknown.Totals[:0]
	}
	if count > maxOutputValues/outputs {
		return protocol.Errorf(http.StatusRequestEntityTooLarge, "too many records (%d); send at most %d per request", count, maxOutputValues/outputs)
	}
	all, memory := &jobs[0].query.Records, &jobs[0].batch
	if len(jobs) > 1 {
		all = memory.join(jobs, count)
	}
	if jobs[0].query.Top().SearchesCatalog {
		return m.search(ctx, jobs, *all)
	}
	memory.values = sparse.Resize(memory.values, count*outputs)
	s := unknownCounter{jobs: jobs, categories: len(m.predictor.Categories)}
	if err := m.predictor.Predict(ctx, *all, memory.values, s.add); err != nil {
		return jobs[0].query.WrapError(err)
	}
	if len(jobs) == 1 {
		jobs[0].result.Values = memory.values
		return nil
	}
	values := memory.values
	for _, j := range jobs { // Copy the results, because the first job may reuse its buffer before the others have read theirs.
		n := j.query.Records.Count * outputs
		j.values = append(j.values[:0], values[:n]...)
		j.result.Values, values = j.values, values[n:]
	}
	return nil
}

// batchBuffer holds the concatenated records and predictions of a batch. The batch's first job owns it.
type batchBuffer struct {
	model.Records
	values []float32
}

func (b *batchBuffer) join(jobs []*job, count int) *model.Records {
	b.Count, b.Features = count, b.Features[:0]
	b.Columns = slices.Grow(b.Columns[:0], len(jobs[0].query.Records.Columns))[:len(jobs[0].query.Records.Columns)]
	for i := range b.Columns {
		b.Columns[i] = b.Columns[i][:0]
	}
	for _, j := range jobs {
		b.Features = append(b.Features, j.query.Records.Features...)
		for i, column := range j.query.Records.Columns {
			b.Columns[i] = append(b.Columns[i], column...)
		}
	}
	return &b.Records
}

// unknownCounter attributes the unknown category values of a batch to its jobs, in record order.
type unknownCounter struct {
	jobs       []*job
	categories int
	counted    int // records of jobs[0] that have been counted
}

// add counts the next records. counts has the number of values per record and category, and unknown has the ascending
// indexes of the unknown values.
func (c *unknownCounter) add(counts []uint32, unknown []int) {
	end, next := 0, 0
	for i, count := range counts {
		category := i % c.categories
		for category == 0 && c.counted == c.jobs[0].query.Records.Count {
			c.jobs, c.counted = c.jobs[1:], 0
		}
		u := &c.jobs[0].result.Unknown
		u.Total += int(count)
		if category == len(u.Totals) {
			u.Totals = append(u.Totals, 0)
		}
		u.Totals[category] += int(count)
		for end += int(count); next < len(unknown) && unknown[next] < end; next++ {
			if len(u.ByCategory) != c.categories {
				u.ByCategory = slices.Grow(u.ByCategory[:0], c.categories)[:c.categories]
				clear(u.ByCategory)
			}
			u.ByCategory[category]++
		}
		if category == c.categories-1 {
			c.counted++
		}
	}
}

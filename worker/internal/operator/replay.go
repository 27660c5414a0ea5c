package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/evaluation"
)

// minProbability keeps the log loss finite for a model that rules out the true class. It is the limit that
// scikit-learn applies to float64 probabilities.
const minProbability = 0x1p-52

// openReplay is openScorer for a model that predicts only from raw columns. It predicts all records once, and returns a
// Scorer that replays the predictions as the outputs of a network. Every metric thus has one implementation.
func openReplay(
	ctx context.Context, step Step, trained model.Trained, from dataloader.Dataset,
) (s *Scorer, data dataloader.Dataset, release func(), err error) {
	m, stop, err := openModel(ctx, step, trained)
	if err != nil {
		return nil, data, nil, err
	}
	defer func() {
		if err != nil {
			stop()
		}
	}()
	if m, data, err = bindLabel(ctx, step, m, from); err != nil {
		return nil, data, nil, DataError(err)
	}
	if data.Records == 0 {
		return nil, data, nil, Permanent(errNoRecords)
	}
	s = &Scorer{Predictor: m, Network: replay{}, open: step.files().Of(data)}
	schema := data.Schema
	schema.Features = make([]model.Feature, m.Info().Width())
	schema.Categories = nil
	schema.Raw = nil
	if s.Model, err = model.New(model.Spec{}, schema); err != nil {
		return nil, data, nil, Permanent(err)
	}
	if err := RequireMemory(step.Spec, 128<<20+20*int64(data.Records)*int64(m.Info().Width())+evaluation.Memory(data.Records)); err != nil {
		return nil, data, nil, err
	}
	outputs, err := s.predictAll(ctx, step, data)
	if err != nil {
		return nil, data, nil, err
	}
	labels, releaseTable, err := OpenTable(ctx, step, data)
	if err != nil {
		return nil, data, nil, err
	}
	s.Table = labels.WithFeatures(outputs)
	isTable := from.Schema.Label == ""
	if classes := data.Schema.Classes; isTable && len(classes) == 2 && edition.Edition(step.Spec.GetEdition()).Has(edition.PositiveClasses) {
		data.Schema.Positive = model.ChoosePositive(classes, countClasses(s.Table, len(classes)))
	}
	return s, data, func() { releaseTable(); stop() }, nil
}

// bindLabel makes a model and a dataset agree on the label and on the order of its classes. A dataset without a label
// stands for a table that no split has described.
func bindLabel(ctx context.Context, step Step, m scoring.Model, data dataloader.Dataset) (_ scoring.Model, _ dataloader.Dataset, err error) {
	info := m.Info()
	if data.Schema.Tasks != nil {
		return nil, data, errors.New("the data has several labels, but an imported model predicts one; use a split with one label")
	}
	if data.Schema.Label == "" {
		weight, group := data.Schema.Weight, data.Schema.Group
		if data, err = describeLabel(ctx, step, info, data); err != nil {
			return nil, data, err
		}
		data.Schema.Weight, data.Schema.Group = weight, group // The step has set them, so their columns must exist.
	}
	schema := &data.Schema
	switch {
	case cmp.Or(info.Label, schema.Label) != schema.Label:
		return nil, data, fmt.Errorf("the model predicts column %s, but the label of the data is %s", info.Label, schema.Label)
	case slices.Contains(info.Columns(), schema.Label):
		return nil, data, fmt.Errorf("the label %s is an input of the model; check the label and the model's columns", schema.Label)
	case schema.IsNumber() && info.Classes != nil:
		return nil, data, fmt.Errorf("the model is a classifier, but the label %s is a number; set 'predict: class' in the split step", schema.Label)
	case schema.IsNumber():
		schema.Target = &model.Feature{Name: schema.Label, Scale: 1}
		return m, data, nil
	case info.Classes == nil:
		return nil, data, fmt.Errorf("the model predicts a number, but the label %s has classes; if the number is the probability of the "+
			"second class, specify 'classes' %s, and otherwise set 'predict: number' in the split step", schema.Label, imported.NamingHint)
	}
	if m, err = scoring.WithClasses(m, schema.Classes); err != nil {
		return nil, data, err
	}
	added := m.Info().Width() - len(schema.Classes)
	schema.Classes = m.Info().Classes
	if schema.ClassRecords != nil {
		schema.ClassRecords = slices.Concat(schema.ClassRecords, make([]int, added))
	}
	if schema.ClassWeights != nil {
		schema.ClassWeights = slices.Concat(schema.ClassWeights, make([]float64, added))
	}
	return m, data, nil
}

// describeLabel returns a dataset of the model's label in the files of a table.
func describeLabel(ctx context.Context, step Step, info scoring.Info, table dataloader.Dataset) (dataloader.Dataset, error) {
	if info.Label == "" {
		return table, fmt.Errorf("the model does not name its label; use a set of a split step as the data, or specify 'label' %s", imported.NamingHint)
	}
	schema := table.Schema
	schema.Label = info.Label
	schema.Raw = []model.RawColumn{{Name: info.Label, Kind: model.KindRawText}} // A dataset needs an input.
	if info.Classes == nil {
		schema.Target = &model.Feature{Name: info.Label, Scale: 1}
	}
	schema.Classes = slices.Clone(info.Classes)
	data, err := dataloader.DescribeLike(ctx, step.files().Open, table.Files, table.Header, schema)
	if err != nil && info.HasClassIDs {
		schema.Classes = info.ClassIDs()
		if data, err := dataloader.DescribeLike(ctx, step.files().Open, table.Files, table.Header, schema); err == nil {
			return data, nil
		}
	}
	if err != nil && slices.Equal(info.Classes, []string{"0", "1"}) { // Libraries convert boolean labels to integers.
		schema.Classes = []string{"false", "true"}
		if data, err := dataloader.DescribeLike(ctx, step.files().Open, table.Files, table.Header, schema); err == nil {
			return data, nil
		}
	}
	if err != nil && info.Classes != nil {
		err = fmt.Errorf("%w; if the label has other values than %.100q, specify 'classes' %s", err, info.Classes, imported.NamingHint)
	}
	return data, err
}

// predictAll returns the predictions of s.Predictor for a dataset, as numbers or logits.
func (s *Scorer) predictAll(ctx context.Context, step Step, data dataloader.Dataset) ([]float32, error) {
	source, info := data.Source(), s.Predictor.Info()
	source.JSON = info.JSON
	if err := checkInputs(ctx, step, s.open, source, info); err != nil {
		return nil, DataError(err)
	}
	width := info.Width()
	outputs := make([]float32, 0, data.Records*width)
	var classes []int32
	isOverruled := false // whether some class is not the most probable one
	s.replayed = make([]float64, 0, cap(outputs))
	scorer := rawScorer[scoring.Predictions]{
		step: step, model: s.Predictor, source: source, open: s.open,
		result: func(b *recordBatch) scoring.Predictions { return b.predictions },
		locate: func(ctx context.Context, b *recordBatch, rejected *model.RecordError, _ error) error {
			return atRecord(ctx, s.open, data, b.first+rejected.Record, rejected)
		},
	}
	all, err := scorer.newPass(ctx, func(_ batchPosition, p scoring.Predictions) error {
		s.replayed = append(s.replayed, p.Values...)
		s.categorical = s.categorical + p.Categorical
		s.unknown = s.unknown + p.Unknown
		for _, x := range p.Values {
			if info.Classes != nil {
				x = max(x, minProbability)
			}
			outputs = append(outputs, float32(x))
		}
		classes = append(classes, p.Classes...)
		for row, class := range p.Classes {
			if values := p.Values[row*width:][:width]; values[class] < slices.Max(values)-1e-6 {
				isOverruled = true
			}
		}
		return nil
	})
	if err == nil {
		err = all.run(ctx, step.workers)
	}
	if err != nil {
		return nil, err
	}
	if isOverruled && edition.Edition(step.Spec.GetEdition()).Has(edition.ScoredLabels) {
		s.ownClasses = classes
	}
	if info.Classes != nil {
		kernel.Log(outputs, outputs)
	}
	return outputs, nil
}

// replay is a network whose outputs are its features.
type replay struct{}

func (replay) Outputs(in model.Arrays, out []float32) error {
	copy(out, in.Features)
	return nil
}

package scoring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/drift"
)

// A model is run on about sampleRecords records of a table, sampleBatch at a time.
const sampleRecords, sampleBatch = 1000, 32

// OutputSample is the input of the drift baseline of a model's outputs: a sample of its training data, and a sample of
// the records that the split held out.
type OutputSample struct {
	predictor *model.Predictor
	open      dataloader.Opener
	sets      []dataloader.Dataset
	batches   [2][]decodedBatch // by set; nil if the set has no blocks, so that Baseline must parse it
}

// decodedBatch is the result of dataloader.BlockTable.Batch.
type decodedBatch struct {
	model.Batch
	keys []uint64
}

// SampleOutputs draws the sample for a model that was trained on data. It looks up no embedding row, but announces the
// keys that it knows to the model's large tables.
func SampleOutputs(ctx context.Context, p *model.Predictor, data dataloader.Dataset, open dataloader.Opener) (*OutputSample, error) {
	o := &OutputSample{predictor: p, open: open, sets: splitOf(data)}
	for i, set := range o.sets {
		var err error
		if o.batches[i], err = sampleBlocks(ctx, set, open); err != nil {
			return nil, err
		}
	}
	var keys []uint64
	for _, b := range slices.Concat(o.batches[:]...) {
		keys = append(keys, b.keys...)
	}
	switch {
	case o.batches[0] != nil:
		for _, table := range streamedTables(p) {
			table.ExpectOnly(keys)
		}
	case data.Records <= maxParsedTwice: // Otherwise the tables keep all rows.
		for _, set := range o.sets {
			Expect(ctx, Native(p), set.Source(), open)
		}
	}
	return o, nil
}

// maxParsedTwice is the number of records up to which a dataset without blocks is read once more for its keys. That costs
// less than looking them up in a copy of the whole table, which may not fit into memory.
const maxParsedTwice = 1 << 20

// Baseline scores the sample.
func (o *OutputSample) Baseline(ctx context.Context) (*drift.Outputs, error) {
	p, m := o.predictor, Native(o.predictor)
	var scored [2]drift.Scored
	for i, set := range o.sets {
		s, err := scoreBatches(ctx, p, o.batches[i])
		if o.batches[i] == nil {
			s, err = scoreSample(ctx, m, set.Source(), o.open, set.Records, "")
		}
		if isBound := i > 0 && errors.Is(err, dataloader.ErrRecordCount); err != nil && !isBound {
			return nil, err
		}
		scored[i] = s.Scored
	}
	return drift.NewOutputs(predictionNames(m.Info()), p.Bundle.Schema.Categories, scored[0], scored[1]), nil
}

// splitOf returns the training set without downsampling, followed by a held-out set if the same files contain one: the
// test set, or else the validation set. The size of the held-out set is an upper bound.
func splitOf(data dataloader.Dataset) []dataloader.Dataset {
	if data.Selection == nil {
		return []dataloader.Dataset{data}
	}
	data = data.BeforeDownsampling()
	all := 0
	for _, f := range data.Files {
		all += f.Records
	}
	heldOut, other := data, *data.Selection
	other.Test = other.Holdout > 0 || other.From > 0
	other.Validates = !other.Test
	if other.Validates && other.Validation == 0 && other.Middle == 0 {
		return []dataloader.Dataset{data}
	}
	heldOut.Selection = &other
	if all > data.Records {
		heldOut.Records = all - data.Records
	}
	return []dataloader.Dataset{data, heldOut}
}

// predictionNames describes each of the values that a model predicts for a record.
func predictionNames(info Info) []string {
	names := slices.Clone(info.Labels)
	for _, class := range info.Classes {
		names = append(names, fmt.Sprintf("probability of %.40q", class))
	}
	if len(names) < info.Width() {
		return make([]string, info.Width())
	}
	return names
}

// sample holds a model's predictions for some records of a table.
type sample struct {
	drift.Scored
	// values and classes are as in Predictions, and labels has the label of each record.
	values  []float64
	classes []int32
	labels  []string
}

func (s *sample) add(p Predictions, width int) {
	s.values = append(s.values, p.Values...)
	s.classes = append(s.classes, p.Classes...)
	if s.Predictions == nil {
		s.Predictions = make([][]float32, width)
	}
	for i, x := range p.Values {
		s.Predictions[i%width] = append(s.Predictions[i%width], imported.Narrow(x))
	}
	if n := len(p.Categories); s.Values == nil && n > 0 {
		s.Values, s.Unknown = make([]int, n), make([]int, n)
	}
	for i, c := range p.Categories {
		s.Values[i], s.Unknown[i] = s.Values[i]+c.Values, s.Unknown[i]+c.Unknown
	}
}

// newSampler returns a function that reports whether the next of about numRecords records is in the sample.
func newSampler(numRecords int) func() bool {
	random := rand.NewPCG(0, 0)
	return func() bool { return random.Uint64()%uint64(max(numRecords, 1)) < sampleRecords }
}

// sampleBlocks returns the records that scoreSample would score, without parsing. It returns nil only if the dataset has no blocks.
func sampleBlocks(ctx context.Context, data dataloader.Dataset, open dataloader.Opener) ([]decodedBatch, error) {
	table, err := data.OpenBlocks(ctx, open)
	if table == nil {
		return nil, err
	}
	defer table.Close()
	var records []int
	isSampled := newSampler(data.Records)
	for record := range table.Records() {
		if isSampled() {
			records = append(records, record)
		}
	}
	batches := []decodedBatch{}
	for some := range slices.Chunk(records, sampleBatch) {
		table.ExpectAscending(records[len(batches)*sampleBatch:])
		var b decodedBatch
		if b.keys, err = table.Batch(some, &b.Batch, nil); err != nil {
			return nil, err
		}
		batches = append(batches, b)
	}
	return batches, nil
}

func scoreBatches(ctx context.Context, p *model.Predictor, batches []decodedBatch) (*sample, error) {
	s, width := new(sample), Native(p).Info().Width()
	for _, b := range batches {
		values, predictions := make([]float32, b.Rows*width), Predictions{Categories: make([]CategoryCount, len(p.Categories))}
		if err := p.PredictDecoded(ctx, b.Batch, b.keys, values, predictions.countUnknown); err != nil {
			return nil, err
		}
		for _, x := range values {
			predictions.Values = append(predictions.Values, float64(x))
		}
		s.add(predictions, width)
	}
	return s, nil
}

// scoreSample scores a random sample of a source that has about numRecords records. label is a column, or empty.
func scoreSample(ctx context.Context, m Model, source dataloader.Source, open dataloader.Opener, numRecords int, label string) (*sample, error) {
	source.JSON = m.Info().JSON
	columns := m.Info().Columns()
	if label != "" {
		columns = slices.Insert(columns, 0, label)
	}
	s := new(sample)
	builder := NewBatchBuilder(m.Info(), source.Markers())
	isSampled := newSampler(numRecords)
	var places []dataloader.RecordPlace // the locations of the builder's records
	flush := func() error {
		p, err := m.Predict(ctx, builder.Take())
		if rejected, ok := errors.AsType[*model.RecordError](err); ok {
			return fmt.Errorf("%s: %w", places[rejected.Record], rejected)
		}
		s.add(p, m.Info().Width())
		places = places[:0]
		return err
	}
	err := source.Read(ctx, open, columns, func(fields []string, at *dataloader.Place) error {
		if !isSampled() {
			return nil
		}
		places = append(places, at.Later())
		if label != "" {
			s.labels = append(s.labels, strings.Clone(at.Plain(0, fields[0])))
		}
		if err := builder.Add(fields, at); err != nil || builder.Rows() < sampleBatch {
			return err
		}
		return flush()
	})
	if hasReadAll := err == nil || errors.Is(err, dataloader.ErrRecordCount); hasReadAll && builder.Rows() > 0 {
		err = cmp.Or(flush(), err)
	}
	return s, err
}

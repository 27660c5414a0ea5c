package operator

import (
	"cmp"
	"context"
	"runtime"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model/evaluation"
)

// exampleSegmentBytes is the least size of the files that one thread of readExamples reads.
const exampleSegmentBytes = 4 << 20

// readExamples returns the model's inputs for a sample, which is sorted by index, and the values of the distinct input columns
// for each error. It also sets the places of the errors. It reads only the files that have such records, on all threads.
func (s *Scorer) readExamples(
	ctx context.Context, data dataloader.Dataset, sample []evaluation.Record, worst []evaluation.Error,
) (inputs scoring.Batch, values [][]string, err error) {
	if len(sample) == 0 && len(worst) == 0 {
		return scoring.Batch{}, nil, nil
	}
	source, info := data.Source(), s.Predictor.Info()
	source.JSON = info.JSON
	segments, err := source.Segments(ctx, s.open, exampleSegmentBytes)
	if err != nil {
		return scoring.Batch{}, nil, DataError(err)
	}
	values = make([][]string, len(worst))
	produce := func(_ context.Context, send func(*examples) error) error {
		for _, segment := range segments {
			end := segment.First + segment.Records
			n, _ := slices.BinarySearchFunc(sample, end, func(r evaluation.Record, index int) int { return cmp.Compare(r.Index, index) })
			e := &examples{source: source.Only(segment), first: segment.First, sample: sample[:n], positions: make(map[int]int)}
			sample = sample[n:]
			for i, w := range worst {
				if segment.First <= w.Record && w.Record < end {
					e.positions[w.Record] = i
				}
			}
			if n == 0 && len(e.positions) == 0 {
				continue
			}
			if err := send(e); err != nil {
				return err
			}
		}
		return nil
	}
	read := func(ctx context.Context, e *examples) error { return e.read(ctx, s.open, info, worst, values) }
	inputs.Columns = make([]scoring.Column, len(info.Inputs))
	err = inOrder(ctx, runtime.GOMAXPROCS(0), produce, func() func(context.Context, *examples) error { return read }, func(e *examples) error {
		inputs.Rows += e.inputs.Rows
		for i, c := range e.inputs.Columns {
			all := &inputs.Columns[i]
			all.Numbers, all.Strings = append(all.Numbers, c.Numbers...), append(all.Strings, c.Strings...)
		}
		return nil
	})
	return inputs, values, DataError(err)
}

// examples are the records that readExamples needs from one segment.
type examples struct {
	source    dataloader.Source
	first     int // the index of the segment's first record
	sample    []evaluation.Record
	positions map[int]int // index in worst, by record
	inputs    scoring.Batch
}

// read sets e.inputs, and the elements of worst and values that belong to the segment.
func (e *examples) read(ctx context.Context, open dataloader.Opener, info scoring.Info, worst []evaluation.Error, values [][]string) error {
	builder, columns := scoring.NewBatchBuilder(info, e.source.Markers()), info.Columns()
	isSampled := func(record int) bool { return len(e.sample) > 0 && e.sample[0].Index == record }
	e.source.Needs = func(record int) bool {
		_, isWorst := e.positions[record]
		return isWorst || isSampled(record)
	}
	index := e.first - 1
	err := e.source.Read(ctx, open, columns, func(fields []string, at *dataloader.Place) error {
		index++
		if i, isWorst := e.positions[index]; isWorst {
			worst[i].Place = evaluation.Truncate(at.Where(0))
			for j, name := range columns {
				if slices.Index(columns, name) == j {
					values[i] = append(values[i], evaluation.Truncate(fields[j]))
				}
			}
		}
		if !isSampled(index) {
			return nil
		}
		e.sample = e.sample[1:]
		return builder.Add(fields, at)
	})
	e.inputs = builder.Take()
	return err
}

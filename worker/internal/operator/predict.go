package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// maxProbabilities is the largest number of classes for which each class gets a probability column.
const maxProbabilities = 100

// Predict implements the "predict" operator, which appends a model's prediction to each record of a table.
var Predict = define("predict", runPredict)

func runPredict(ctx context.Context, step Step, config workflow.PredictConfig) (map[string]any, error) {
	files, err := predictionFiles(ctx, step, config)
	if err != nil {
		return nil, DataError(err)
	}
	predictor, stop, err := newPredictor(ctx, step, config.Model)
	if err != nil {
		return nil, err
	}
	defer stop()
	source, err := step.newSource(files, config.Header, config.Model.Schema.MissingValues)
	if err != nil {
		return nil, Permanent(err)
	}
	p := &predictPipeline{Predictor: predictor, source: source, open: step.files().Open, passthrough: config.Columns}
	p.omitsInvalid = edition.Edition(step.Spec.GetEdition()).Has(edition.MissingPredictions)
	fields, err := p.plan(ctx, config.To)
	if err != nil {
		return nil, DataError(err)
	}
	fingerprint, err := fingerprintOf(config, fields, files)
	if err != nil {
		return nil, err
	}
	output, err := newTableOutput(ctx, step, config.To, fields, source.Markers(), fingerprint)
	if err != nil {
		return nil, err
	}
	if err := p.run(ctx, output); err != nil {
		return nil, err
	}
	if output.encoder.Records == 0 {
		return nil, Permanent(fmt.Errorf("no records in %s", files[0].Path))
	}
	table, err := output.close(ctx)
	if err != nil {
		return nil, err
	}
	if p.invalid > 0 {
		step.Notes.Notef("%d records have no valid prediction; the first is %s: %v", p.invalid, p.firstInvalid, errNotFinite)
	}
	step.Logger.Info("predictions written", "records", output.encoder.Records, "bytes", table.Bytes)
	outputs := map[string]any{"table": table, "records": output.encoder.Records}
	if p.values > 0 {
		outputs["unknown_share"] = float64(p.unknown) / float64(p.values)
	}
	return outputs, nil
}

// predictionFiles returns the files of a table or, for a model that was trained on files, of a directory.
func predictionFiles(ctx context.Context, step Step, config workflow.PredictConfig) ([]dataloader.File, error) {
	schema := config.Model.Schema
	preparation := dataloader.Preparation{ReadOptions: config.Read, Header: config.Header, Verbatim: verbatimColumns(schema)}
	if !readsFiles(schema) {
		return step.resolve(ctx, config.Data, preparation)
	}
	files, err := step.resolveRecords(ctx, config.Data, "", preparation)
	if err == nil && !files[0].IsRecord() {
		err = fmt.Errorf("data: the model was trained on files, but the data is read as the table %s; specify a directory of such files, "+
			"and move any table out of it", path.Base(files[0].Path))
	}
	return files, err
}

func readsFiles(schema model.Schema) bool {
	return len(schema.Raw) > 0 && schema.Raw[0].Kind == model.KindFile
}

// newPredictor loads a model for predictions on raw records. The caller must call stop.
func newPredictor(ctx context.Context, step Step, trained model.Trained) (p *model.Predictor, stop func(), err error) {
	bundle, m, err := readTrained(ctx, step, trained)
	if err != nil {
		return nil, nil, err
	}
	if stop, err = startProgram(ctx, step, bundle); err != nil {
		return nil, nil, err
	}
	predictor, err := model.NewPredictor(bundle, m)
	if err != nil {
		stop()
		return nil, nil, Permanent(err)
	}
	return predictor, stop, nil
}

// fingerprintOf hashes everything that determines the content of the output table.
func fingerprintOf(config workflow.PredictConfig, fields []dataloader.Field, files []dataloader.File) (string, error) {
	content, err := json.Marshal([]any{config.Model.Digest, config.Model.Schema, config.Header, config.To, fields, files})
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:]), err
}

// predictPipeline scores a table: one goroutine reads records, several run the model, and one writes the results in
// order.
type predictPipeline struct {
	*model.Predictor
	source dataloader.Source
	open   dataloader.Opener
	// passthrough lists the input columns that are copied to the output. read lists all columns to read: those, then
	// the model's numeric, categorical and raw inputs.
	passthrough, read []string
	// values counts the categorical values, and unknown those that the model never saw in training.
	values, unknown int
	// invalid counts the records whose prediction is not finite. With omitsInvalid they get missing values.
	invalid      int
	firstInvalid dataloader.RecordPlace
	omitsInvalid bool
}

// plan returns the columns of the output table, and sets p.passthrough and p.read.
func (p *predictPipeline) plan(ctx context.Context, to string) (fields []dataloader.Field, err error) {
	names, err := p.source.Names(ctx, p.open)
	if err != nil {
		return nil, err
	}
	if p.passthrough == nil {
		if p.passthrough = names; readsFiles(p.Bundle.Schema) {
			p.passthrough = []string{dataloader.PathColumn}
		}
	}
	if fields, err = fieldsOf(ctx, p.open, p.source, to, p.passthrough); err != nil {
		return nil, err
	}
	p.read = slices.Clone(p.passthrough)
	for _, f := range p.Numeric {
		p.read = append(p.read, f.Name)
	}
	p.read = slices.Concat(p.read, p.Columns, p.Raw)
	for _, added := range p.predictionFields() {
		if dataloader.FieldNamed(fields, added.Name) >= 0 {
			return nil, fmt.Errorf("the data already has a column %s; exclude it by listing only the columns to keep, as in 'columns: [%s]'", added.Name, p.passthrough[0])
		}
		fields = append(fields, added)
	}
	return fields, nil
}

// predictionFields returns the columns that hold the prediction.
func (p *predictPipeline) predictionFields() []dataloader.Field {
	numberField := func(name string) dataloader.Field {
		return dataloader.Field{Name: name, Storage: dataloader.StoreSingle, Quantity: true}
	}
	schema := p.Bundle.Schema
	if schema.IsNumber() {
		return []dataloader.Field{numberField("prediction")}
	}
	added := []dataloader.Field{dataloader.FieldOf("prediction", schema.Classes)}
	if len(schema.Classes) > maxProbabilities {
		return append(added, numberField("probability"))
	}
	for _, class := range schema.Classes {
		added = append(added, numberField("probability_"+class))
	}
	return added
}

// appendPrediction appends the values of the predictionFields for one record to dst.
func (p *predictPipeline) appendPrediction(dst []string, values []float32) []string {
	text := func(x float32) string { return strconv.FormatFloat(float64(x), 'f', -1, 32) }
	if !p.Bundle.Schema.IsNumber() {
		class := model.Class(values)
		dst = append(dst, p.Bundle.Schema.Classes[class])
		if len(values) > maxProbabilities {
			values = values[class : class+1]
		}
	}
	for _, x := range values {
		dst = append(dst, text(x))
	}
	return dst
}

// recordBatch is a batch of records that passes through the pipeline.
type recordBatch struct {
	passthrough []string // copied fields, in row-major order
	locations   []dataloader.RecordPlace
	records     model.Records
	predictions []float32
	ready       chan struct{} // closed when predictions is filled
	values      int
	unknown     int
}

// batchRecords is the number of records per recordBatch.
const batchRecords = 1024

func (p *predictPipeline) newBatch() *recordBatch {
	return &recordBatch{ready: make(chan struct{}), records: model.Records{Columns: make([][]string, len(p.Columns)+len(p.Raw))}}
}

// run writes all records that the output does not have yet.
func (p *predictPipeline) run(ctx context.Context, output *tableOutput) error {
	group, ctx := errgroup.WithContext(ctx)
	parallelism := runtime.GOMAXPROCS(0)
	// The buffers keep every goroutine busy while bounding memory. order preserves the input order for the writer.
	work, order := make(chan *recordBatch, parallelism), make(chan *recordBatch, 2*parallelism)
	group.Go(func() error {
		defer close(work)
		defer close(order)
		return DataError(p.readRecords(ctx, output.encoder.Records, func(next *recordBatch) error {
			for _, queue := range []chan *recordBatch{order, work} {
				select {
				case queue <- next:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
			}
			return nil
		}))
	})
	for range parallelism {
		group.Go(func() error {
			for next := range work {
				if err := p.predictBatch(ctx, next); err != nil {
					return err
				}
				close(next.ready)
			}
			return nil
		})
	}
	group.Go(func() error {
		var record []string
		outputs := p.Model.NumOutputs()
		for next := range order {
			select {
			case <-next.ready:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			p.values, p.unknown = p.values+next.values, p.unknown+next.unknown
			for i := range next.records.Count {
				record = append(record[:0], next.passthrough[i*len(p.passthrough):(i+1)*len(p.passthrough)]...)
				values := next.predictions[i*outputs : (i+1)*outputs]
				if record = p.appendPrediction(record, values); !kernel.Finite(values) {
					if p.invalid++; p.invalid == 1 {
						p.firstInvalid = next.locations[i]
					}
					if p.omitsInvalid {
						clear(record[len(p.passthrough):])
					}
				}
				if err := output.add(ctx, record); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return group.Wait()
}

// readRecords skips the first skip records and sends the rest in batches.
func (p *predictPipeline) readRecords(ctx context.Context, skip int, send func(*recordBatch) error) error {
	next, firstNumber, firstString := p.newBatch(), len(p.passthrough), len(p.passthrough)+len(p.Numeric)
	index := 0
	err := p.source.Read(ctx, p.open, p.read, func(fields []string, location *dataloader.Place) error {
		if index++; skip > 0 {
			skip--
			return nil
		}
		next.passthrough = append(next.passthrough, fields[:firstNumber]...)
		for i, text := range fields[firstNumber:firstString] {
			x, err := location.Number(firstNumber+i, text)
			if err != nil {
				return err
			}
			next.records.Features = append(next.records.Features, x)
		}
		for i, text := range fields[firstString:] {
			if i < len(p.Columns) {
				text = location.Plain(firstString+i, text)
			}
			next.records.Columns[i] = append(next.records.Columns[i], text)
		}
		next.locations = append(next.locations, location.Later())
		// Padding makes a module's outputs depend slightly on the batch, so a resumed step keeps the same boundaries.
		if next.records.Count++; next.records.Count < batchRecords && !(p.Model.Prepares() && index%model.PreparedRows == 0) {
			return nil
		}
		full := next
		next = p.newBatch()
		return send(full)
	})
	if err != nil || next.records.Count == 0 {
		return err
	}
	return send(next)
}

// predictBatch runs the model on a batch.
func (p *predictPipeline) predictBatch(ctx context.Context, next *recordBatch) error {
	next.predictions = make([]float32, next.records.Count*p.Model.NumOutputs())
	err := p.CheckNumbers(next.records.Features)
	if err == nil {
		err = p.Predict(ctx, next.records, next.predictions, func(counts []uint32, indices []int) {
			for _, n := range counts {
				next.values += int(n)
			}
			next.unknown += len(indices)
		})
	}
	if wrapErr := (*model.RecordError)(nil); errors.As(err, &wrapErr) {
		return Permanent(fmt.Errorf("%s: %w", next.locations[wrapErr.Record], err))
	}
	return err
}

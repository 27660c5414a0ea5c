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
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// maxProbabilities is the largest number of classes for which each class gets a probability column.
const maxProbabilities = 100

// Predict implements the "predict" operator, which appends a model's prediction to each record of a table.
var Predict = define("predict", runPredict)

func runPredict(ctx context.Context, step Step, config workflow.PredictConfig) (map[string]any, error) {
	m, stop, err := openModelFor(ctx, step, config.Model, anyOutputs)
	if err != nil {
		return nil, err
	}
	defer stop()
	if config.Top > 0 {
		if m, err = scoring.Top(m, config.Top, config.Exclude); err != nil {
			return nil, Permanent(err)
		}
	} else if config.Exclude != "" {
		return nil, Permanent(errors.New("exclude: the setting applies only with 'top'; set 'top', or remove it"))
	}
	p := &predictPipeline{model: m, top: config.Top, info: m.Info(), passthrough: config.Columns, notes: step.Notes}
	p.caseCheck = newCaseCheck(step, m)
	p.gpus = int(step.Spec.GetResources().GetGpus())
	if p.source, p.open, err = predictionSource(ctx, step, config, p.info); err != nil {
		return nil, DataError(err)
	}
	p.source.JSON = p.info.JSON
	if config.Model.IsImported() {
		err = checkInputs(ctx, step, p.open, p.source, p.info)
	} else {
		err = requireColumns(ctx, step, p.open, p.source, p.info.Columns())
	}
	if err != nil {
		return nil, DataError(err)
	}
	if err := p.source.RequireUnits(ctx, p.open, p.info.Columns(), p.info.Durations); err != nil {
		return nil, DataError(err)
	}
	source, files := p.source, p.source.Files
	fields, err := p.plan(ctx, step, config.To)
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
	source.Files = withBytes(ctx, step, files)
	scoring.Expect(ctx, m, source, p.open)
	if err := p.run(ctx, output); err != nil {
		return nil, err
	}
	if err := caseError(ctx, p.caseCheck); err != nil {
		return nil, err
	}
	if output.encoder.Records == 0 {
		return nil, Permanent(fmt.Errorf("no records in %s", files[0].Path))
	}
	if p.invalid == int(output.encoder.Records) {
		return nil, Permanent(fmt.Errorf("no record has a valid prediction; the first is %s: %w", p.firstInvalid, errNotFinite))
	}
	table, err := output.close(ctx)
	if err != nil {
		return nil, err
	}
	if p.invalid > 0 {
		step.Notes.Notef("%d records have no valid prediction; the first is %s: %v", p.invalid, p.firstInvalid, errNotFinite)
	}
	step.Logger.Debug("predictions written", "records", output.encoder.Records, "bytes", table.Bytes)
	outputs := map[string]any{"table": table, "records": output.encoder.Records}
	if p.values > 0 {
		outputs["unknown_share"] = float64(p.unknown) / float64(p.values)
	}
	return outputs, nil
}

// predictionSource returns the records of a dataset, of a table or, for a model that takes files, of a directory.
func predictionSource(
	ctx context.Context, step Step, config workflow.PredictConfig, info scoring.Info,
) (source dataloader.Source, open dataloader.Opener, err error) {
	schema := config.Model.Schema
	preparation := dataloader.Preparation{ReadOptions: config.Read, Header: config.Header, Verbatim: verbatimColumns(schema)}
	preparation.Lists = dataloader.ListColumns(schema.Edition, schema.Categories)
	for _, input := range info.Inputs {
		if input.Type == scoring.String {
			preparation.Verbatim = append(preparation.Verbatim, input.Name)
		}
	}
	if isDataset(config.Data) {
		data, err := decodeDataset(config.Data, preparation)
		if err == nil && data.Records == 0 {
			err = errNoRecords
		}
		return data.Source(), step.files().Of(data), err
	}
	if !info.TakesFiles {
		preparation.Trained, preparation.Inputs = schema.Read, info.Columns()
		table, err := step.resolveTable(ctx, config.Data, preparation)
		if err == nil {
			source, err = step.newSource(table.Files, table.Header, schema.MissingValues)
		}
		return source, step.files().Open, err
	}
	files, err := step.resolveRecords(ctx, config.Data, "", preparation)
	if err == nil && !files[0].IsRecord() {
		err = fmt.Errorf("data: the model was trained on files, but the data is read as the table %s; specify a directory of such files, "+
			"and move any table out of it", path.Base(files[0].Path))
	}
	if err == nil {
		source, err = step.newSource(files, config.Header, schema.MissingValues)
	}
	return source, step.files().Open, err
}

// fingerprintOf hashes everything that determines the content of the output table.
func fingerprintOf(config workflow.PredictConfig, fields []dataloader.Field, files []dataloader.File) (string, error) {
	parts := []any{config.Model.Digest, config.Model.Schema, config.Header, config.To, fields, files}
	if isDataset(config.Data) {
		parts = append(parts, config.Data)
	}
	if d := config.Model.Decision; d != nil { // An imported model's digest does not cover the decision until the export.
		parts = append(parts, d)
	}
	if config.Exclude != "" {
		parts = append(parts, config.Exclude)
	}
	content, err := json.Marshal(parts)
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:]), err
}

// predictPipeline scores a table: one goroutine reads records, several run the model, and one writes the results in
// order.
type predictPipeline struct {
	model  scoring.Model
	info   scoring.Info
	source dataloader.Source
	open   dataloader.Opener
	notes  *Notes
	gpus   int
	top    int // items per record, or 0
	// caseCheck belongs to the goroutine that reads, until run returns.
	caseCheck *scoring.CaseCheck
	// passthrough lists the input columns that are copied to the output.
	passthrough []string
	copy        *dataloader.Copy
	// values counts the categorical values, and unknown those that the model never saw in training.
	values, unknown int
	// invalid counts the records whose prediction is not finite. They get missing values.
	invalid      int
	firstInvalid dataloader.RecordPlace
}

// plan returns the columns of the output table, and sets p.passthrough and p.copy.
func (p *predictPipeline) plan(ctx context.Context, step Step, to string) (fields []dataloader.Field, err error) {
	names, err := p.source.Names(ctx, p.open)
	if err != nil {
		return nil, err
	}
	if p.passthrough == nil {
		p.passthrough = names
		if p.info.TakesFiles {
			p.passthrough = []string{dataloader.PathColumn}
		}
	}
	if p.copy, err = step.planCopy(ctx, p.open, p.source, p.passthrough, to); err != nil {
		return nil, err
	}
	fields = slices.Clone(p.copy.Fields)
	for _, added := range p.predictionFields() {
		if dataloader.FieldNamed(fields, added.Name) >= 0 {
			return nil, fmt.Errorf("the data already has a column %s; exclude it by listing only the columns to keep, as in 'columns: [%s]'",
				added.Name, p.passthrough[0])
		}
		fields = append(fields, added)
	}
	return fields, nil
}

// predictionFields returns the columns that hold the prediction.
func (p *predictPipeline) predictionFields() []dataloader.Field {
	storage := dataloader.StoreSingle
	if p.info.Double {
		storage = dataloader.StoreNumber
	}
	numberField := func(name string) dataloader.Field {
		return dataloader.Field{Name: name, Storage: storage, Quantity: true}
	}
	if p.top > 0 {
		var added []dataloader.Field
		for i := range p.top {
			added = append(added, dataloader.Field{Name: fmt.Sprint("prediction_", i+1), Storage: dataloader.StoreText}, numberField(fmt.Sprint("score_", i+1)))
		}
		return added
	}
	if p.info.Fields != nil {
		var added []dataloader.Field
		for _, port := range p.info.Fields {
			added = append(added, outputField(port))
		}
		return added
	}
	if p.info.Labels != nil {
		var added []dataloader.Field
		for _, label := range p.info.Labels {
			added = append(added, numberField("prediction_"+label))
		}
		return added
	}
	classes := p.info.Classes
	if classes == nil {
		return []dataloader.Field{numberField("prediction")}
	}
	added := []dataloader.Field{dataloader.FieldOf("prediction", classes)}
	if len(classes) > maxProbabilities {
		return append(added, numberField("probability"))
	}
	for _, class := range classes {
		added = append(added, numberField("probability_"+class))
	}
	return added
}

// appendPrediction appends the values of the predictionFields for one record of a batch to dst.
func (p *predictPipeline) appendPrediction(dst []string, batch scoring.Predictions, row int) (_ []string, finite bool) {
	if p.top > 0 {
		for _, item := range batch.Items[row] {
			dst = append(dst, item.Name, strconv.FormatFloat(float64(item.Score), 'f', -1, 32))
		}
		return append(dst, make([]string, 2*(p.top-len(batch.Items[row])))...), true
	}
	if p.info.Fields != nil {
		return append(dst, batch.Fields[row]...), batch.IsFinite[row]
	}
	values, bits := batch.Values[row*p.info.Width():][:p.info.Width()], 32
	if p.info.Double {
		bits = 64
	}
	finite = !slices.ContainsFunc(values, func(x float64) bool { return x*0 != 0 })
	if p.info.Classes != nil {
		class := batch.Classes[row]
		dst = append(dst, p.info.Classes[class])
		if len(values) > maxProbabilities {
			values = values[class : class+1]
		}
	}
	for _, x := range values {
		dst = append(dst, strconv.FormatFloat(x, 'f', -1, bits))
	}
	return dst, finite
}

// recordBatch is a batch of records that passes through the pipeline.
type recordBatch struct {
	passthrough []string // copied fields, in row-major order
	locations   []dataloader.RecordPlace
	records     scoring.Batch
	predictions scoring.Predictions
}

// batchRecords is the number of records per recordBatch.
const batchRecords = 1024

// run writes all records that the output does not have yet.
func (p *predictPipeline) run(ctx context.Context, output *tableOutput) error {
	skip := output.encoder.Records
	produce := func(ctx context.Context, send func(*recordBatch) error) error {
		return DataError(p.readRecords(ctx, skip, send))
	}
	newWorker := func() func(context.Context, *recordBatch) error { return p.predictBatch }
	var record []string
	return inOrder(ctx, max(runtime.GOMAXPROCS(0), p.gpus), produce, newWorker, func(next *recordBatch) error {
		p.values += next.predictions.Categorical
		p.unknown += next.predictions.Unknown
		for i := range next.records.Rows {
			var finite bool
			record = append(record[:0], next.passthrough[i*len(p.passthrough):(i+1)*len(p.passthrough)]...)
			if record, finite = p.appendPrediction(record, next.predictions, i); !finite {
				p.invalid++
				if p.invalid == 1 {
					p.firstInvalid = next.locations[i]
				}
				clear(record[len(p.passthrough):])
			}
			if err := output.add(ctx, record); err != nil {
				return err
			}
		}
		return nil
	})
}

// readRecords skips the first skip records and sends the rest in batches.
func (p *predictPipeline) readRecords(ctx context.Context, skip int, send func(*recordBatch) error) error {
	next := new(recordBatch)
	builder := scoring.NewBatchBuilder(p.info, p.source.Markers())
	flush := func() error {
		full := next
		full.records = builder.Take()
		next = new(recordBatch)
		return send(full)
	}
	index, size := 0, batchSize(p.info)
	inputs, checked := p.info.Columns(), p.caseCheck.Columns()
	positions := make([]int, len(checked))
	for i, name := range checked {
		positions[i] = len(p.passthrough) + slices.Index(inputs, name)
	}
	values := make([]string, len(checked))
	err := p.copy.Read(ctx, p.open, inputs, func(fields []string, location *dataloader.Place) error {
		if index == 0 {
			p.warnOfDurations(location.PandasTypes())
		}
		for i, position := range positions {
			values[i] = fields[position]
		}
		p.caseCheck.Add(values)
		index++
		if index <= skip {
			return nil
		}
		if err := builder.Add(fields, location); err != nil {
			return err
		}
		next.passthrough = append(next.passthrough, fields[:len(p.passthrough)]...)
		next.locations = append(next.locations, location.Later())
		// Padding makes a module's outputs depend slightly on the batch, so a resumed step keeps the same boundaries.
		if index%size != 0 {
			return nil
		}
		return flush()
	})
	if err != nil || builder.Rows() == 0 {
		return err
	}
	return flush()
}

// warnOfDurations adds a warning with the unit of each input that is a duration, unless the model records the unit that
// it was trained on.
func (p *predictPipeline) warnOfDurations(pandasTypes map[string]string) {
	for _, column := range p.info.Columns() {
		if unit, ok := strings.CutPrefix(pandasTypes[column], "timedelta64"); ok && p.info.Durations[column] == "" {
			p.notes.Notef("column %s: the model receives its durations as integers in %s; check that it was trained on that unit",
				column, strings.Trim(unit, "[]"))
		}
	}
}

// predictBatch runs the model on a batch.
func (p *predictPipeline) predictBatch(ctx context.Context, next *recordBatch) (err error) {
	next.predictions, err = p.model.Predict(ctx, next.records)
	if rejected, ok := errors.AsType[*model.RecordError](err); ok {
		return Permanent(fmt.Errorf("%s: %w", next.locations[rejected.Record], err))
	}
	return err
}

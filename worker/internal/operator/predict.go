package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/workflow"
)

// maxProbabilities is the largest number of classes for which each class gets a probability column.
const maxProbabilities = 100

// batchesBytes is the memory of the batches in progress and of a section of the output.
const batchesBytes = 96 << 20

// Predict implements the "predict" operator, which appends a model's prediction to each record of a table.
var Predict = define("predict", withWorkers(runPredict))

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
	p := &predictPipeline{model: m, top: config.Top, info: m.Info(), passthrough: config.Columns}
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
	files := p.source.Files
	if p.fields, err = p.plan(ctx, step, config.To); err != nil {
		return nil, DataError(err)
	}
	fingerprint, err := fingerprintOf(config, p.fields, files)
	if err != nil {
		return nil, err
	}
	output, err := newTableOutput(ctx, step, config.To, p.fields, p.source.Markers())
	if err != nil {
		return nil, err
	}
	progress := resumable[predictProgress](ctx, step, output, fingerprint)
	p.source.Files = withBytes(ctx, step, files)
	if err := RequireMemory(step.Spec, stepBytes+batchesBytes+scoring.WorkingBytes(m, p.source)); err != nil {
		return nil, err
	}
	scoring.Expect(ctx, m, p.source, p.open)
	if err := p.run(ctx, step, output, progress); err != nil {
		return nil, err
	}
	tally := progress.Tally
	p.warnOfDurations(step.Notes, tally.PandasTypes)
	if tally.Records == 0 {
		return nil, Permanent(fmt.Errorf("no records in %s", files[0].Path))
	}
	if tally.Invalid == tally.Records {
		return nil, Permanent(fmt.Errorf("no record has a valid prediction; the first is %s: %w", tally.FirstInvalid, errNotFinite))
	}
	table, err := output.close(ctx)
	if err != nil {
		return nil, err
	}
	if tally.Invalid > 0 {
		step.Notes.Notef("%d records have no valid prediction; the first is %s: %v", tally.Invalid, tally.FirstInvalid, errNotFinite)
	}
	step.Logger.Debug("predictions written", "records", output.encoder.Records, "bytes", table.Bytes)
	outputs := map[string]any{"table": table, "records": output.encoder.Records}
	if tally.Values > 0 {
		outputs["unknown_share"] = float64(tally.Unknown) / float64(tally.Values)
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
	parts := []any{segmentBytes, config.Model.Digest, config.Model.Schema, config.Header, config.To, fields, files}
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

// predictPipeline turns the records of a table into those of the output.
type predictPipeline struct {
	model  scoring.Model
	info   scoring.Info
	source dataloader.Source
	open   dataloader.Opener
	top    int // items per record, or 0
	// passthrough lists the input columns that are copied to the output.
	passthrough []string
	copy        *dataloader.Copy
	fields      []dataloader.Field // of the output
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

// predictedBatch holds some records of the output table.
type predictedBatch struct {
	Fields []string // in row-major order
	Tally  predictionTally
}

// predictionTally summarizes some records of the output table.
type predictionTally struct {
	Records int
	// Values counts the categorical values, and Unknown those that the model never saw in training.
	Values, Unknown int
	// Invalid counts the records whose prediction is not finite. They get missing values.
	Invalid      int
	FirstInvalid dataloader.RecordPlace
	PandasTypes  map[string]string // of the first record
}

func (t *predictionTally) add(later predictionTally) {
	if t.Records == 0 {
		t.PandasTypes = later.PandasTypes
	}
	if t.Invalid == 0 {
		t.FirstInvalid = later.FirstInvalid
	}
	t.Records += later.Records
	t.Values += later.Values
	t.Unknown += later.Unknown
	t.Invalid += later.Invalid
}

// format returns the output records of a batch.
func (p *predictPipeline) format(b *recordBatch) predictedBatch {
	tally := predictionTally{Records: b.records.Rows, Values: b.predictions.Categorical, Unknown: b.predictions.Unknown, PandasTypes: b.pandasTypes}
	numCopied := len(p.passthrough)
	fields := make([]string, 0, b.records.Rows*len(p.fields))
	for row := range b.records.Rows {
		var finite bool
		fields = append(fields, b.copied[row*numCopied:][:numCopied]...)
		if fields, finite = p.appendPrediction(fields, b.predictions, row); !finite {
			if tally.Invalid == 0 {
				tally.FirstInvalid = b.locations[row]
			}
			tally.Invalid++
			clear(fields[row*len(p.fields)+numCopied:])
		}
	}
	return predictedBatch{fields, tally}
}

// predictProgress is the batch that is being written, with the tally of the earlier ones.
type predictProgress struct {
	At    batchPosition
	Tally predictionTally
}

// run writes all records that the output does not have yet. A resumed output may have some records of the batch in progress.
func (p *predictPipeline) run(ctx context.Context, step Step, output *tableOutput, progress *predictProgress) error {
	scorer := rawScorer[predictedBatch]{
		step: step, model: p.model, source: p.source, open: p.open, copy: p.copy, checksCase: true, result: p.format, locate: atPlace,
	}
	all, err := scorer.newPass(ctx, func(at batchPosition, b predictedBatch) error {
		progress.At = at
		for record := range slices.Chunk(b.Fields[(output.encoder.Records-progress.Tally.Records)*len(p.fields):], len(p.fields)) {
			if err := output.add(ctx, record); err != nil {
				return err
			}
		}
		progress.Tally.add(b.Tally)
		return nil
	})
	if err != nil {
		return err
	}
	all.start = progress.At
	return all.run(ctx, step.workers)
}

// warnOfDurations adds a warning with the unit of each input that is a duration, unless the model records the unit that
// it was trained on.
func (p *predictPipeline) warnOfDurations(notes *Notes, pandasTypes map[string]string) {
	for _, column := range p.info.Columns() {
		if unit, ok := strings.CutPrefix(pandasTypes[column], "timedelta64"); ok && p.info.Durations[column] == "" {
			notes.Notef("column %s: the model receives its durations as integers in %s; check that it was trained on that unit",
				column, strings.Trim(unit, "[]"))
		}
	}
}

package serving

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/sample"
)

// predictor is an Open Inference Protocol v2 client for one model. It reads the model's inputs from its metadata
// endpoint.
type predictor struct {
	client      weirv1.ControlClient
	http        *httpClient
	deployment  string // a deployment name, or a model version such as flats@2
	url         string // the model's URL at a working endpoint
	inputs      []modelTensor
	classes     int    // width of the widest output; 1 for a regression model
	explain     bool   // requests ask for explanations
	catalog     string // the input that names an item of the model's catalog, if any
	keepsInputs bool   // inputs differs from the metadata, so a reconnection must not replace it
	wasReady    bool   // an endpoint has been ready before, so failures are worth retrying
}

// modelTensor is an input or output of a model.
type modelTensor struct {
	Name       string           `json:"name"`
	Shape      []int            `json:"shape"`
	Datatype   string           `json:"datatype"`
	Parameters tensorParameters `json:"parameters"`
}

// tensorParameters are Weir's extensions to a tensor's metadata.
type tensorParameters struct {
	// Columns and MissingValues are set on the input that holds all numeric features.
	Columns       []string `json:"columns,omitempty"`
	MissingValues []string `json:"missing_values,omitempty"`
	// Verbatim is set on the string inputs of an imported model.
	Verbatim bool `json:"verbatim,omitempty"`
	// Separator is set on a list, unless the model splits it by the rules of an earlier edition.
	Separator string `json:"separator,omitempty"`
	// Optional, Kind and Classes are informational.
	Optional       []string   `json:"optional,omitempty"`
	Kind           model.Kind `json:"kind,omitempty"`
	Classes        []string   `json:"classes,omitempty"`
	Catalog        bool       `json:"catalog,omitempty"`
	BinaryDataSize int        `json:"binary_data_size"`
}

func (t *modelTensor) isNumeric() bool { return t.Datatype == "FP32" }

func (t *modelTensor) isRaw() bool {
	return t.Parameters.Kind == model.KindRawText || t.Parameters.Kind == model.KindJSON || t.Parameters.Kind == model.KindFile
}

// width returns the number of values per record.
func (t *modelTensor) width() int {
	width := 1
	for _, n := range t.Shape[min(len(t.Shape), 1):] {
		width *= max(n, 1)
	}
	return width
}

// newPredictor connects to a deployment, or a model version such as flats@2, and fetches the model's metadata.
func newPredictor(ctx context.Context, client weirv1.ControlClient, deployment string) (*predictor, error) {
	p := &predictor{client: client, deployment: deployment}
	return p, p.connect(ctx)
}

var retryBackoff = backoff.Exponential{Initial: 100 * time.Millisecond, Max: 2 * time.Second}

// connect finds a working endpoint and fetches the model's metadata. If the replicas were ready but no longer respond,
// it retries for up to retryTimeout while the coordinators replace them.
func (p *predictor) connect(ctx context.Context) error {
	start := time.Now()
	for attempt := 1; ; attempt++ {
		found, err := findEndpoints(ctx, p.client, p.deployment)
		if err != nil {
			return err
		}
		if p.http == nil {
			p.http = newHTTPClient(ctx, found.authRequired)
		}
		p.wasReady = p.wasReady || len(found.ready) > 0
		address, content, err := p.http.hedgedGet(ctx, slices.Concat(found.ready, found.notReady), sample.ModelPath(p.deployment))
		if err == nil {
			p.url = requestURL(address, sample.ModelPath(p.deployment))
			return p.parseMetadata(content)
		}
		if statusErr := (*statusError)(nil); errors.As(err, &statusErr) && statusErr.code == http.StatusNotFound {
			return exitcode.Usagef("%s", statusErr.message)
		}
		if statusErr := (*statusError)(nil); errors.As(err, &statusErr) && statusErr.code == http.StatusInsufficientStorage {
			return errors.New(statusErr.message)
		}
		if reportsLostFile(err) {
			return fmt.Errorf("request to %s: %w", p.deployment, err)
		}
		if found.problem != "" && p.url == "" { // A command that has begun to predict waits for a gateway instead.
			return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("%s: %s", p.deployment, found.problem))
		}
		if !p.wasReady {
			return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("%s: no replica is ready yet; check 'weir deployment show %s'", p.deployment, p.deployment))
		}
		// A gateway holds the request while it loads an undeployed version.
		isLoading := p.url == "" && strings.Contains(p.deployment, "@") && errors.Is(err, context.DeadlineExceeded)
		if isLoading && time.Since(start) > loadTimeout {
			return exitcode.Wrap(exitcode.Unreachable,
				fmt.Errorf("%s: the version has not loaded within %v; check 'weir doctor'", p.deployment, loadTimeout))
		}
		if !isLoading && time.Since(start) > retryTimeout {
			return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("request to %s: %w", p.deployment, err))
		}
		if !wait.Sleep(ctx, retryBackoff.Delay(attempt)) {
			return context.Cause(ctx)
		}
	}
}

// reportsLostFile reports whether a model cannot be loaded until someone repairs it. Such a response has the status 503, because
// another replica may still have the model in memory.
func reportsLostFile(err error) bool {
	return slices.ContainsFunc([]error{blob.ErrDamaged, blob.ErrNotFound, checkpoint.ErrDamaged}, func(cause error) bool {
		return strings.Contains(err.Error(), cause.Error())
	})
}

// parseMetadata sets the model's inputs and number of classes from a metadata response.
func (p *predictor) parseMetadata(content []byte) error {
	var metadata struct{ Inputs, Outputs []modelTensor }
	if err := json.Unmarshal(content, &metadata); err != nil {
		return fmt.Errorf("%s: invalid model metadata: %w in %.200q", p.deployment, err, content)
	}
	if p.keepsInputs {
		return nil
	}
	p.inputs, p.classes = metadata.Inputs, 1
	if i := slices.IndexFunc(p.inputs, func(t modelTensor) bool { return t.Parameters.Catalog }); i >= 0 {
		p.catalog = p.inputs[i].Name
	}
	for i := range metadata.Outputs {
		p.classes = max(p.classes, metadata.Outputs[i].width())
	}
	return nil
}

// columns returns the names of a record's values, in the model's input order.
func (p *predictor) columns() []string {
	var names []string
	for i := range p.inputs {
		input := &p.inputs[i]
		switch columns := input.Parameters.Columns; {
		case input.width() == 1 && len(columns) == 0:
			names = append(names, input.Name)
		case len(columns) == input.width():
			names = append(names, columns...)
		default: // An imported model may have no column names.
			for j := range input.width() {
				names = append(names, fmt.Sprintf("%s[%d]", input.Name, j))
			}
		}
	}
	return names
}

// rawColumns returns the names of the columns whose values must be read as they are written.
func (p *predictor) rawColumns() (names []string) {
	columns := p.columns()
	for _, input := range p.inputs {
		if input.isRaw() || input.Parameters.Verbatim {
			names = append(names, columns[:input.width()]...)
		}
		columns = columns[input.width():]
	}
	return names
}

// listColumns returns the separators of the columns whose values are lists of categories.
func (p *predictor) listColumns() map[string]string {
	separators := make(map[string]string)
	for _, input := range p.inputs {
		if input.Parameters.Kind == model.KindList {
			separators[input.Name] = input.Parameters.Separator
		}
	}
	return separators
}

// jsonColumns returns the names of the columns whose values are sent as JSON text.
func (p *predictor) jsonColumns() (names []string) {
	for _, input := range p.inputs {
		if input.Parameters.Kind == model.KindJSON {
			names = append(names, input.Name)
		}
	}
	return names
}

// batch holds the records of one request as binary tensors.
type batch struct {
	inputs  []modelTensor
	data    [][]byte // by input
	records int
	bytes   int
	explain bool
	top     *topOptions
	files   []string // by record, if the model's input is a file
}

func (p *predictor) newBatch() *batch {
	return &batch{inputs: p.inputs, data: make([][]byte, len(p.inputs)), explain: p.explain}
}

// Limits of a batch. Servers accept requests of up to 16 MiB, and a response has one number per record and class.
const (
	maxBatchRecords = 4096
	maxBatchBytes   = 4 << 20
	maxBatchOutputs = 1 << 20
	// maxExplainedRecords keeps a request for explanations, which are slow, within its deadline.
	maxExplainedRecords = 64
)

func (p *predictor) isFull(b *batch) bool {
	if p.explain && b.records >= min(maxExplainedRecords, maxBatchOutputs/p.classes/(len(p.columns())+1)) {
		return true
	}
	if b.records >= model.PreparedRows && slices.ContainsFunc(p.inputs, func(t modelTensor) bool { return t.isRaw() }) {
		return true // Such models are slow, and a request has a deadline.
	}
	return b.records >= min(maxBatchRecords, max(maxBatchOutputs/p.classes, 1)) || b.bytes >= maxBatchBytes
}

// add appends a record. If a field is invalid, it returns the field's index and the error, and leaves the batch
// unchanged.
func (b *batch) add(fields []string) (field int, err error) {
	data, files, size := slices.Clone(b.data), b.files, 0
	for i := range b.inputs {
		input := &b.inputs[i]
		for range input.width() {
			if input.Parameters.Kind == model.KindFile {
				files = append(files[:b.records], fields[field])
			}
			if data[i], err = input.appendValue(data[i], fields[field]); err != nil {
				return field, err
			}
			field++
		}
		size += len(data[i])
	}
	b.data, b.files, b.bytes = data, files, size
	b.records++
	return 0, nil
}

// appendValue appends a field to the binary data of the input.
func (t *modelTensor) appendValue(data []byte, text string) (_ []byte, err error) {
	if t.Parameters.Kind == model.KindFile {
		if text, err = readRecordFile(text); err != nil {
			return nil, err
		}
	}
	if !t.isNumeric() {
		return append(binary.LittleEndian.AppendUint32(data, uint32(len(text))), text...), nil
	}
	text = strings.TrimSpace(text)
	value := float32(math.NaN()) // NaN marks a missing value; the model decides whether it is allowed.
	if text != "" && !slices.Contains(t.Parameters.MissingValues, text) {
		if value, err = dataloader.Number(text); err != nil {
			return nil, fmt.Errorf("%w; %s", err, t.numberRemedy(text))
		}
	}
	return binary.LittleEndian.AppendUint32(data, math.Float32bits(value)), nil
}

// numberRemedy returns the fix for a field that is not a valid number.
func (t *modelTensor) numberRemedy(text string) string {
	if advice := model.NumberAdvice(text); advice != "" {
		return advice
	}
	if len(t.Parameters.Columns) == 0 { // The model may be imported, and then has no split step.
		return "correct the value"
	}
	return "correct the value, or, if it denotes a missing value, list it under 'missing_values' in the split step and train again"
}

// maxFileBytes leaves space for the other records of a batch in a request.
const maxFileBytes = 12<<20 - 64<<10

// readRecordFile returns the content of a local file that is the value of an input.
func readRecordFile(path string) (string, error) {
	if strings.ContainsRune(path, 0) { // Binary content, which must not be printed.
		return "", errors.New("the value is not a path; --file expects a table of paths, so pass a single file as an argument")
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close() // read only
	content, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if len(content) > maxFileBytes {
		err = fmt.Errorf("%s: the file is too large for a request; reduce it to less than 11 MiB", path)
	}
	return string(content), err
}

// body encodes the request as a JSON header followed by the binary tensors. header is the length of the JSON in bytes.
func (b *batch) body() (body []byte, header int, err error) {
	inputs := slices.Clone(b.inputs)
	for i := range inputs {
		input := &inputs[i]
		input.Shape = slices.Clone(input.Shape)
		input.Shape[0] = b.records
		if !input.isNumeric() {
			input.Datatype = "BYTES" // The server converts strings to any type without loss.
		}
		input.Parameters = tensorParameters{BinaryDataSize: len(b.data[i])}
	}
	request := map[string]any{"inputs": inputs}
	if b.explain {
		request["parameters"] = map[string]bool{"explain": true}
	} else if b.top != nil {
		request["parameters"] = b.top
	}
	if body, err = json.Marshal(request); err != nil {
		return nil, 0, err
	}
	return slices.Concat(append([][]byte{body}, b.data...)...), len(body), nil
}

// retryTimeout is how long to retry a model that was ready before, such as while its replicas are being replaced.
const retryTimeout = 30 * time.Second

// loadTimeout is how long to wait for an undeployed version, which may need a new process and a large download.
const loadTimeout = 5 * time.Minute

// predictTimeout exceeds a replica's own deadline for reading, computing and responding.
const predictTimeout = 40 * time.Second

// predict returns the predictions for a batch.
func (p *predictor) predict(ctx context.Context, b *batch) (*Predictions, error) {
	code, content, err := p.send(ctx, b)
	if err != nil {
		return nil, err
	}
	return parsePredictions(code, content)
}

// send sends a batch. It retries with backoff after connection errors and the statuses 429 and 503.
func (p *predictor) send(ctx context.Context, b *batch) (code int, content []byte, err error) {
	body, header, err := b.body()
	if err != nil {
		return 0, nil, err
	}
	start := time.Now()
	for attempt := 1; ; attempt++ {
		code, content, err := p.http.do(ctx, predictTimeout, http.MethodPost, p.url+"/infer", body, header)
		if err == nil && code != http.StatusServiceUnavailable && code != http.StatusTooManyRequests {
			p.wasReady = true
			return code, content, nil
		}
		if !p.wasReady || time.Since(start) > retryTimeout || ctx.Err() != nil {
			if err == nil {
				return code, content, nil
			}
			return 0, nil, fmt.Errorf("request to %s: %w", p.deployment, err)
		}
		if !wait.Sleep(ctx, retryBackoff.Delay(attempt)) {
			return 0, nil, context.Cause(ctx)
		}
		if err != nil {
			_ = p.connect(ctx) // If this fails, so does the next attempt, which reports the error.
		}
	}
}

// maxResponseBytes limits how much of a response is read.
const maxResponseBytes = 64 << 20

// Predict returns the predictions for a few records, whose fields are in the order of the model's inputs.
func Predict(ctx context.Context, client weirv1.ControlClient, deployment string, records [][]string) (*Predictions, error) {
	p, err := newPredictor(ctx, client, deployment)
	if err != nil {
		return nil, err
	}
	b, width := p.newBatch(), len(p.columns())
	for _, record := range records {
		if len(record) != width {
			return nil, exitcode.Usagef("record has %d values, but the model expects %d", len(record), width)
		}
		if _, err := b.add(record); err != nil {
			return nil, exitcode.Wrap(exitcode.Usage, err)
		}
	}
	return p.predict(ctx, b)
}

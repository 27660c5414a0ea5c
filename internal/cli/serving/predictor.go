package serving

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/model"
)

// predictor asks a deployed model about records, by the Open Inference Protocol v2. The model itself says what it takes.
type predictor struct {
	client     weirv1.ControlClient
	http       *httpClient
	deployment string // with a version, if one is named: flats@2
	url        string // of the model at an address that answers
	inputs     []modelTensor
	outputs    []modelTensor
	classes    int  // of an answer; 1 for a number
	wasReady   bool // at some time, so the model is there, and will be again
}

// modelTensor is an input or output of a model.
type modelTensor struct {
	Name       string           `json:"name"`
	Shape      []int            `json:"shape"`
	Datatype   string           `json:"datatype"`
	Parameters tensorParameters `json:"parameters"`
}

// tensorParameters say what the protocol does not.
type tensorParameters struct {
	// Columns and MissingValues are there for the input that has all numbers.
	Columns       []string `json:"columns,omitempty"`
	MissingValues []string `json:"missing_values,omitempty"`
	// Optional, Kind and Classes are for people.
	Optional       []string   `json:"optional,omitempty"`
	Kind           model.Kind `json:"kind,omitempty"`
	Classes        []string   `json:"classes,omitempty"`
	BinaryDataSize int        `json:"binary_data_size"`
}

func (t *modelTensor) isNumeric() bool { return t.Datatype == "FP32" }

// width is the number of values of a record.
func (t *modelTensor) width() int {
	width := 1
	for _, n := range t.Shape[min(len(t.Shape), 1):] {
		width *= max(n, 1)
	}
	return width
}

// newPredictor finds who answers for a deployment, or for a version such as flats@2, and asks what the model takes.
func newPredictor(ctx context.Context, client weirv1.ControlClient, deployment string) (*predictor, error) {
	q := &predictor{client: client, deployment: deployment}
	return q, q.connect(ctx)
}

// path returns that of the model in the address of whoever answers.
func (q *predictor) path() string {
	name, version, hasVersion := strings.Cut(q.deployment, "@")
	if !hasVersion {
		return "/v2/models/" + url.PathEscape(name)
	}
	return "/v2/models/" + url.PathEscape(name) + "/versions/" + url.PathEscape(version)
}

// connect finds an address that says what the model takes. When those that were ready do not answer any more, it waits until the coordinators
// have replaced them.
func (q *predictor) connect(ctx context.Context) error {
	began := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		found, err := findEndpoints(ctx, q.client, q.deployment)
		if err != nil {
			return err
		}
		if q.http == nil {
			q.http = newHTTPClient(ctx, found.closed)
		}
		q.wasReady = q.wasReady || len(found.ready) > 0
		address, content, err := q.http.hedgedGet(ctx, slices.Concat(found.ready, found.others), q.path())
		if err == nil {
			q.url = "http://" + address + q.path()
			return q.parseMetadata(content)
		}
		if unknown := (*statusError)(nil); errors.As(err, &unknown) && unknown.code == http.StatusNotFound {
			return exitcode.Usagef("%s", unknown.message)
		}
		if !q.wasReady {
			return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("%s: no replica is ready yet; check 'weir deployment show %s'", q.deployment, q.deployment))
		}
		if time.Since(began) > retryTimeout {
			return exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("request to %s: %w", q.deployment, err))
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// parseMetadata reads what the model takes.
func (q *predictor) parseMetadata(content []byte) error {
	var metadata struct{ Inputs, Outputs []modelTensor }
	if err := json.Unmarshal(content, &metadata); err != nil {
		return fmt.Errorf("%s: invalid model metadata: %w in %.200q", q.deployment, err, content)
	}
	q.inputs, q.outputs, q.classes = metadata.Inputs, metadata.Outputs, 1
	for i := range metadata.Outputs {
		q.classes = max(q.classes, metadata.Outputs[i].width())
	}
	return nil
}

// columns names the values of a record, in the order in which the model takes them.
func (q *predictor) columns() []string {
	var names []string
	for i := range q.inputs {
		input := &q.inputs[i]
		switch known := input.Parameters.Columns; {
		case input.width() == 1 && len(known) == 0:
			names = append(names, input.Name)
		case len(known) == input.width():
			names = append(names, known...)
		default: // The replica is of the first release, or the model from elsewhere.
			for j := range input.width() {
				names = append(names, fmt.Sprintf("%s[%d]", input.Name, j))
			}
		}
	}
	return names
}

// batch has the records of one request, as binary tensors.
type batch struct {
	inputs  []modelTensor
	data    [][]byte // of each input
	records int
	bytes   int
}

func (q *predictor) newBatch() *batch {
	return &batch{inputs: q.inputs, data: make([][]byte, len(q.inputs))}
}

// Bounds of a request: servers take 16 MiB, and answers have a number for each class.
const (
	maxBatchRecords = 4096
	maxBatchBytes   = 4 << 20
	maxBatchOutputs = 1 << 20
)

func (q *predictor) isFull(p *batch) bool {
	return p.records >= min(maxBatchRecords, max(maxBatchOutputs/q.classes, 1)) || p.bytes >= maxBatchBytes
}

// add takes the fields of a record. An error comes with the place of the one that is wrong.
func (p *batch) add(fields []string) (wrong int, err error) {
	next := 0
	for i := range p.inputs {
		input, before := &p.inputs[i], len(p.data[i])
		for _, text := range fields[next : next+input.width()] {
			if !input.isNumeric() {
				p.data[i] = append(binary.LittleEndian.AppendUint32(p.data[i], uint32(len(text))), text...)
				next++
				continue
			}
			value := float32(math.NaN()) // The model knows whether it can do without.
			if text = strings.TrimSpace(text); text != "" && !slices.Contains(input.Parameters.MissingValues, text) {
				if value, err = dataloader.Number(text); err != nil {
					return next, err
				}
			}
			p.data[i] = binary.LittleEndian.AppendUint32(p.data[i], math.Float32bits(value))
			next++
		}
		p.bytes += len(p.data[i]) - before
	}
	p.records++
	return 0, nil
}

// body returns a request, which begins with so many bytes of JSON.
func (p *batch) body() (body []byte, header int, err error) {
	inputs := slices.Clone(p.inputs)
	for i := range inputs {
		input := &inputs[i]
		input.Shape = slices.Clone(input.Shape)
		input.Shape[0] = p.records
		if !input.isNumeric() {
			input.Datatype = "BYTES" // Texts become values of any type, without loss.
		}
		input.Parameters = tensorParameters{BinaryDataSize: len(p.data[i])}
	}
	if body, err = json.Marshal(map[string]any{"inputs": inputs}); err != nil {
		return nil, 0, err
	}
	return slices.Concat(append([][]byte{body}, p.data...)...), len(body), nil
}

// retryTimeout is how long an inquiry that was answered before waits for a model that has gone, as when its replicas are replaced.
const retryTimeout = 30 * time.Second

// predictTimeout is more than a replica allows itself to read a request, compute the answer and send it.
const predictTimeout = 40 * time.Second

// predict sends the records of a portion.
func (q *predictor) predict(ctx context.Context, p *batch) (*Predictions, error) {
	body, header, err := p.body()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		code, content, err := q.http.do(ctx, predictTimeout, http.MethodPost, q.url+"/infer", body, header)
		if err == nil && code != http.StatusServiceUnavailable && code != http.StatusTooManyRequests {
			q.wasReady = true
			return parsePredictions(code, content)
		}
		if !q.wasReady || time.Since(began) > retryTimeout || ctx.Err() != nil {
			if err == nil {
				return parsePredictions(code, content)
			}
			return nil, fmt.Errorf("request to %s: %w", q.deployment, err)
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(pause):
		}
		if err != nil {
			_ = q.connect(ctx) // Otherwise the next try fails as well, and says why.
		}
	}
}

// maxResponseBytes bounds what is read of an answer.
const maxResponseBytes = 64 << 20

// Predict asks about a few records, whose fields are in the order of the model's inputs.
func Predict(ctx context.Context, client weirv1.ControlClient, deployment string, records [][]string) (*Predictions, error) {
	q, err := newPredictor(ctx, client, deployment)
	if err != nil {
		return nil, err
	}
	p, width := q.newBatch(), len(q.columns())
	for _, record := range records {
		if len(record) != width {
			return nil, exitcode.Usagef("record has %d values, but the model expects %d", len(record), width)
		}
		if _, err := p.add(record); err != nil {
			return nil, exitcode.Wrap(exitcode.Usage, err)
		}
	}
	return q.predict(ctx, p)
}

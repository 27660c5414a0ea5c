package cli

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
	"github.com/weir-ml/weir/model"
)

// inquiry asks a deployed model about records, by the Open Inference Protocol v2. The model itself says what it takes.
type inquiry struct {
	client     weirv1.ControlClient
	asker      *asker
	deployment string // with a version, if one is named: flats@2
	url        string // of the model at an address that answers
	inputs     []modelTensor
	outputs    []modelTensor
	classes    int  // of an answer; 1 for a number
	answered   bool // at some time, so the model is there, and will be again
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

// inquire finds who answers for a deployment, or for a version such as flats@2, and asks what the model takes.
func inquire(ctx context.Context, client weirv1.ControlClient, deployment string) (*inquiry, error) {
	q := &inquiry{client: client, deployment: deployment}
	return q, q.connect(ctx)
}

// path returns that of the model in the address of whoever answers.
func (q *inquiry) path() string {
	name, version, hasVersion := strings.Cut(q.deployment, "@")
	if !hasVersion {
		return "/v2/models/" + url.PathEscape(name)
	}
	return "/v2/models/" + url.PathEscape(name) + "/versions/" + url.PathEscape(version)
}

// connect finds an address that says what the model takes. When those that were ready do not answer any more, it waits until the coordinators
// have replaced them.
func (q *inquiry) connect(ctx context.Context) error {
	began := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		found, err := findReplicas(ctx, q.client, q.deployment)
		if err != nil {
			return err
		}
		if q.asker == nil {
			q.asker = newAsker(ctx, found.closed)
		}
		q.answered = q.answered || len(found.ready) > 0
		address, content, err := q.asker.firstAnswer(ctx, slices.Concat(found.ready, found.others), q.path())
		if err == nil {
			q.url = "http://" + address + q.path()
			return q.learn(content)
		}
		if unknown := (*statusError)(nil); errors.As(err, &unknown) && unknown.code == http.StatusNotFound {
			return usageError("%s", unknown.message)
		}
		if !q.answered {
			return wrapExit(exitUnreachable, fmt.Errorf("%s: no replica is ready yet; check 'weir deployment show %s'", q.deployment, q.deployment))
		}
		if time.Since(began) > patience {
			return wrapExit(exitUnreachable, fmt.Errorf("request to %s: %w", q.deployment, err))
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// learn reads what the model takes.
func (q *inquiry) learn(content []byte) error {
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
func (q *inquiry) columns() []string {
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

// portion has the records of one request, as binary tensors.
type portion struct {
	inputs  []modelTensor
	data    [][]byte // of each input
	records int
	bytes   int
}

func (q *inquiry) newPortion() *portion {
	return &portion{inputs: q.inputs, data: make([][]byte, len(q.inputs))}
}

// Bounds of a request: servers take 16 MiB, and answers have a number for each class.
const (
	portionRecords = 4096
	portionBytes   = 4 << 20
	portionNumbers = 1 << 20
)

func (q *inquiry) isFull(p *portion) bool {
	return p.records >= min(portionRecords, max(portionNumbers/q.classes, 1)) || p.bytes >= portionBytes
}

// add takes the fields of a record. An error comes with the place of the one that is wrong.
func (p *portion) add(fields []string) (wrong int, err error) {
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
func (p *portion) body() (body []byte, header int, err error) {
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

// patience is how long an inquiry that was answered before waits for a model that has gone, as when its replicas are replaced.
const patience = 30 * time.Second

// answerTime is more than a replica allows itself to read a request, compute the answer and send it.
const answerTime = 40 * time.Second

// ask sends the records of a portion.
func (q *inquiry) ask(ctx context.Context, p *portion) (*answer, error) {
	body, header, err := p.body()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		code, content, err := q.asker.exchange(ctx, answerTime, http.MethodPost, q.url+"/infer", body, header)
		if err == nil && code != http.StatusServiceUnavailable && code != http.StatusTooManyRequests {
			q.answered = true
			return readAnswer(code, content)
		}
		if !q.answered || time.Since(began) > patience || ctx.Err() != nil {
			if err == nil {
				return readAnswer(code, content)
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

// maxAnswerBytes bounds what is read of an answer.
const maxAnswerBytes = 64 << 20

// predict asks about a few records, whose fields are in the order of the model's inputs.
func predict(ctx context.Context, client weirv1.ControlClient, deployment string, records [][]string) (*answer, error) {
	q, err := inquire(ctx, client, deployment)
	if err != nil {
		return nil, err
	}
	p, width := q.newPortion(), len(q.columns())
	for _, record := range records {
		if len(record) != width {
			return nil, usageError("record has %d values, but the model expects %d", len(record), width)
		}
		if _, err := p.add(record); err != nil {
			return nil, wrapExit(exitUsage, err)
		}
	}
	return q.ask(ctx, p)
}

package feedback

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	maxItems  = 10_000 // per request
	maxValues = 32     // per prediction
	maxName   = 64     // bytes
	// maxMagnitude keeps sums of squares from overflowing.
	maxMagnitude = 1e100
)

// item is a client's feedback on one prediction.
type item struct {
	// Prediction is the value of the Weir-Prediction response header.
	Prediction string `json:"prediction"`
	// PredictionID is the same value as Prediction, under the name that it has in a plain JSON response.
	PredictionID string `json:"prediction_id"`
	// ID is the ID of the request. Record is the position of one of its records, starting at 0.
	ID     string  `json:"id"`
	Record *uint32 `json:"record"`
	// Label is the true label of the record at position Record. Labels has a label for each record of the request.
	Label  label   `json:"label"`
	Labels []label `json:"labels"`
	// Value is short for Values with the name traffic.DefaultMetric.
	Value  *value           `json:"value"`
	Values map[string]value `json:"values"`
	// Time is when the outcome occurred. It defaults to the current time.
	Time *time.Time `json:"time"`
}

// value is a number that also accepts true and false in JSON.
type value float64

func (v *value) UnmarshalJSON(content []byte) error {
	switch string(content) {
	case "true":
		*v = 1
	case "false":
		*v = 0
	default:
		if json.Unmarshal(content, (*float64)(v)) != nil {
			return fmt.Errorf("%.40s is not a number or a boolean", content)
		}
	}
	return nil
}

// Handle stores the body of a POST /v2/models/NAME/feedback request, and returns an HTTP status and a JSON body once it
// is on disk. route is nil for a model that is not deployed.
//
// Requests are atomic and idempotent: the latest feedback for a prediction wins. Feedback for a finished rollout is not
// an error, and is counted separately in the response.
func (j *Journal) Handle(ctx context.Context, route *weirv1.Route, body []byte) (code int, response []byte) {
	b, err := readBatch(route, body, time.Now())
	if err != nil {
		if route.GetName() != "" {
			j.countRejected(route.Name)
		}
		if len(route.GetLabels()) > 0 {
			_, _ = j.labels.addFeedback(route, nil) // The client gets an error anyway.
		}
		return errorResponse(http.StatusBadRequest, err)
	}
	var labelNote string
	if len(route.GetLabels()) > 0 && len(b.byID) > 0 {
		labelNote, err = j.labels.addFeedback(route, b.byID)
	}
	if err == nil && b.numKept > 0 {
		err = j.commit(ctx, route, b.byKey, b.byID)
	}
	if err != nil {
		return errorResponse(http.StatusServiceUnavailable, fmt.Errorf("cannot store the feedback: %w; send it again", err))
	}
	response, _ = json.Marshal(struct { // Marshaling this struct cannot fail.
		Kept  int    `json:"kept"`
		Ended int    `json:"ended,omitempty"`
		Note  string `json:"note,omitempty"`
	}{b.numKept, b.numFinished, cmp.Or(missingMetricNote(route.GetTrial(), b.byKey), labelNote)})
	return http.StatusOK, response
}

// batch holds the journal records of one feedback request.
type batch struct {
	byKey []*weirv1.KeyFeedback
	byID  []*weirv1.RequestFeedback
	// numKept counts the items that have a record, and numFinished counts the items of a finished rollout.
	numKept, numFinished int
}

func readBatch(route *weirv1.Route, body []byte, now time.Time) (*batch, error) {
	items, err := parse(body)
	if err != nil {
		return nil, err
	}
	b := new(batch)
	for i := range items {
		if err := b.add(&items[i], route, now); err != nil && len(items) > 1 {
			return nil, fmt.Errorf("item %d: %w", i+1, err)
		} else if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// add validates an item. An item that has both a request ID and a token counts for the deployment and for its rollout.
func (b *batch) add(it *item, route *weirv1.Route, now time.Time) error {
	it.Prediction = cmp.Or(it.Prediction, it.PredictionID)
	switch {
	case it.ID == "" && (it.Label != "" || it.Labels != nil || it.Record != nil):
		return errors.New("the 'id' field is missing; a label or a record refers to the request that had the same 'id'")
	case it.ID == "" && it.Prediction == "":
		return errors.New("the 'prediction' field is missing; set it to the value of the Weir-Prediction response header, or set 'id' to the ID of the request")
	case it.ID != "" && route.GetName() == "":
		return errors.New("the model is not deployed; send feedback with an 'id' to the deployment that served the request")
	case len(b.byID)+len(it.Labels) > maxOutcomes:
		return fmt.Errorf("too many labels and values; send at most %d per request", maxOutcomes)
	}
	values, err := it.values()
	if err != nil {
		return err
	}
	isKept := it.ID != ""
	if it.ID != "" {
		outcomes, err := it.outcomes(values, now)
		if err != nil {
			return err
		}
		b.byID = append(b.byID, outcomes...)
	}
	if it.Prediction != "" && (it.ID == "" || len(values) > 0) {
		f, err := it.validate(route.GetTrial(), values, now)
		switch {
		case errors.Is(err, errRolloutFinished):
			b.numFinished++
		case err != nil:
			return err
		default:
			b.byKey, isKept = append(b.byKey, f), true
		}
	}
	if isKept {
		b.numKept++
	}
	return nil
}

// missingMetricNote returns a warning if no item has the metric that decides the rollout. This is not an error, because
// clients may send other values separately.
func missingMetricNote(rollout *weirv1.Trial, accepted []*weirv1.KeyFeedback) string {
	plan, err := traffic.ParsePlan(rollout.GetPlan())
	metric := plan.Metric()
	if err != nil || metric == "" || len(accepted) == 0 {
		return ""
	}
	for _, f := range accepted {
		if _, ok := f.Values[metric]; ok {
			return ""
		}
	}
	return fmt.Sprintf("the feedback has no value for %q, the metric that decides the rollout", metric)
}

func errorResponse(code int, err error) (int, []byte) {
	response, _ := json.Marshal(map[string]string{"error": err.Error()}) // Marshaling a string cannot fail.
	return code, response
}

// parse decodes one item or a list of items.
func parse(body []byte) ([]item, error) {
	body = bytes.TrimSpace(body)
	if len(body) == 0 {
		return nil, errors.New(`the body is empty; send {"prediction": "the Weir-Prediction response header", "value": 1}`)
	}
	var items []item
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	var err error
	if body[0] == '[' {
		err = decoder.Decode(&items)
	} else {
		items = make([]item, 1)
		err = decoder.Decode(&items[0])
	}
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &kind):
		return nil, fmt.Errorf(`%s must not be %s; an item has the form {"prediction": "…", "value": 1}`, cmp.Or(kind.Field, "the body"), kind.Value)
	case err != nil:
		return nil, fmt.Errorf("invalid body: %w", err)
	case decoder.More():
		return nil, errors.New("the body has more than one JSON value; send a list of items")
	case len(items) > maxItems:
		return nil, fmt.Errorf("too many items (%d); send at most %d per request", len(items), maxItems)
	}
	return items, nil
}

var errRolloutFinished = errors.New("the rollout has finished")

var errValueCount = fmt.Errorf(`an item must have 1 to %d values, such as "value": 1 or "values": {"clicked": true}`, maxValues)

// values validates and returns the item's values by name.
func (it *item) values() (map[string]float64, error) {
	values := make(map[string]float64)
	for name, v := range it.Values {
		if name == "" || len(name) > maxName {
			return nil, fmt.Errorf("names in 'values' must be 1 to %d bytes long, got %.70q", maxName, name)
		}
		values[name] = float64(v)
	}
	if it.Value != nil {
		values[traffic.DefaultMetric] = float64(*it.Value)
	}
	if len(values) > maxValues {
		return nil, errValueCount
	}
	for name, v := range values {
		if math.Abs(v) > maxMagnitude {
			return nil, fmt.Errorf("the value of %s is too large: its magnitude must be at most 1e100", name)
		}
	}
	return values, nil
}

// validate checks the token of an item, and converts it to a journal record of the rollout.
func (it *item) validate(rollout *weirv1.Trial, values map[string]float64, now time.Time) (*weirv1.KeyFeedback, error) {
	hash, err := traffic.TokenRollout(it.Prediction)
	if err != nil {
		return nil, fmt.Errorf("prediction: %w", err)
	}
	if len(values) == 0 {
		return nil, errValueCount
	}
	if rollout == nil || hash != traffic.RolloutHash(rollout.GetId()) {
		return nil, errRolloutFinished
	}
	p, err := traffic.Verify(rollout, it.Prediction)
	if err != nil {
		return nil, fmt.Errorf("prediction: %w", err)
	}
	if it.Time != nil && it.Time.Before(now) {
		now = *it.Time
	}
	now = wait.Later(p.Time, now)
	return &weirv1.KeyFeedback{Key: p.Key.Hash, Predicted: uint64(p.Time.UnixMicro()), Time: uint64(now.UnixMicro()), Values: values}, nil
}

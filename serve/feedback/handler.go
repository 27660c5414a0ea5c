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
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	maxItems  = 10_000 // per request
	maxValues = 32     // per prediction
	maxName   = 64     // bytes
)

// item is a client's feedback on one prediction.
type item struct {
	// Prediction is the value of the Weir-Prediction response header.
	Prediction string `json:"prediction"`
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

// HandleFeedback stores the body of a POST /v2/models/NAME/feedback request, and returns an HTTP status and a JSON body
// once it is on disk. rollout is the deployment's rollout, or nil if it has none.
//
// Requests are atomic and idempotent: the latest feedback for a prediction wins. Feedback for a finished rollout is not
// an error, and is counted separately in the response.
func (j *Journal) HandleFeedback(ctx context.Context, rollout *weirv1.Trial, body []byte) (code int, response []byte) {
	items, err := parse(body)
	if err != nil {
		return errorResponse(http.StatusBadRequest, err)
	}
	var accepted []*weirv1.KeyFeedback
	numFinished := 0
	for i, it := range items {
		f, err := it.validate(rollout, time.Now())
		switch {
		case errors.Is(err, errRolloutFinished):
			numFinished++
		case err != nil && len(items) > 1:
			return errorResponse(http.StatusBadRequest, fmt.Errorf("item %d: %w", i+1, err))
		case err != nil:
			return errorResponse(http.StatusBadRequest, err)
		default:
			accepted = append(accepted, f)
		}
	}
	if len(accepted) > 0 {
		if err := j.commit(ctx, rollout, accepted); err != nil {
			return errorResponse(http.StatusServiceUnavailable, fmt.Errorf("cannot store the feedback: %w; send it again", err))
		}
	}
	response, _ = json.Marshal(struct { // Marshaling this struct cannot fail.
		Kept  int    `json:"kept"`
		Ended int    `json:"ended,omitempty"`
		Note  string `json:"note,omitempty"`
	}{len(accepted), numFinished, missingMetricNote(rollout, accepted)})
	return http.StatusOK, response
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
		return nil, fmt.Errorf(`%s must not be %s; an item has the form {"prediction": "…", "value": 1}`, fieldName(kind.Field), kind.Value)
	case err != nil:
		return nil, fmt.Errorf("invalid body: %w", err)
	case decoder.More():
		return nil, errors.New("the body has more than one JSON value; send a list of items")
	case len(items) > maxItems:
		return nil, fmt.Errorf("too many items (%d); send at most %d per request", len(items), maxItems)
	}
	return items, nil
}

func fieldName(name string) string {
	return cmp.Or(name, "the body")
}

var errRolloutFinished = errors.New("the rollout has finished")

// validate checks an item and its token, and converts it to a journal record.
func (it *item) validate(rollout *weirv1.Trial, now time.Time) (*weirv1.KeyFeedback, error) {
	if it.Prediction == "" {
		return nil, errors.New("the 'prediction' field is missing; set it to the value of the Weir-Prediction response header")
	}
	hash, err := traffic.TokenTrial(it.Prediction)
	if err != nil {
		return nil, fmt.Errorf("prediction: %w", err)
	}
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
	if len(values) == 0 || len(values) > maxValues {
		return nil, fmt.Errorf(`an item must have 1 to %d values, such as "value": 1 or "values": {"clicked": true}`, maxValues)
	}
	for name, v := range values {
		if math.Abs(v) > 1e100 { // Squares must not overflow.
			return nil, fmt.Errorf("the value of %s is too large: its magnitude must be at most 1e100", name)
		}
	}
	if rollout == nil || hash != traffic.TrialHash(rollout.GetId()) {
		return nil, errRolloutFinished
	}
	p, err := traffic.Verify(rollout, it.Prediction)
	if err != nil {
		return nil, fmt.Errorf("prediction: %w", err)
	}
	if it.Time != nil && it.Time.Before(now) {
		now = *it.Time
	}
	if now.Before(p.Time) {
		now = p.Time
	}
	return &weirv1.KeyFeedback{Key: p.Key.Hash, Predicted: uint64(p.Time.UnixMicro()), Time: uint64(now.UnixMicro()), Values: values}, nil
}

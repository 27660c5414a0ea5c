package serve

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/model"
)

// newServable returns a model with random parameters.
func newServable(t *testing.T, spec model.Spec, schema model.Schema) servable {
	t.Helper()
	m, err := model.New(spec, schema)
	if err != nil {
		t.Fatal(err)
	}
	b := &model.Bundle{Spec: spec, Schema: schema, Parameters: make([]float32, m.NumParameters())}
	m.Initialize(b.Parameters, 0, 1)
	if len(schema.Categories) > 0 {
		if b.Rows, err = m.NewRows(nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	l, err := newNative(b, m)
	if err != nil {
		t.Fatal(err)
	}
	return servable{cacheEntry: &cacheEntry{loadedModel: l}, name: "tried", version: &weirv1.ServedVersion{Version: 1}, stats: new(versionStats)}
}

// newCategoricalModel returns a model whose inputs are two numbers, a city, a date and a list of tags.
func newCategoricalModel(t *testing.T) servable {
	return newServable(t, model.Spec{}, model.Schema{
		Features: []model.Feature{{Name: "width", Offset: 1, Scale: 2}, {Name: "height", Scale: 1}},
		Label:    "sold", Classes: []string{"no", "yes"}, Categories: []string{"city * hour(date)", "each(tags)"},
	})
}

// newDeepModel returns a model with every kind of layer.
func newDeepModel(t *testing.T) servable {
	spec := model.Spec{Image: []int{6, 6}, Layers: []model.Layer{
		{Type: "conv2d", Units: 3, Size: 3},
		{Type: "max_pool", Size: 2},
		{Type: "batch_norm"},
		{Type: "cross"},
		{Type: "dense", Units: 33, Activation: "tanh"},
		{Type: "layer_norm"},
		{Type: "dense", Units: 129, Activation: "sigmoid"},
	}}
	schema := model.Schema{Label: "digit"}
	for i := range 36 {
		schema.Features = append(schema.Features, model.Feature{Name: fmt.Sprint("pixel", i), Offset: 1, Scale: 0.3, Missing: new(float32(2))})
	}
	for i := range 10 {
		schema.Classes = append(schema.Classes, fmt.Sprint(i))
	}
	return newServable(t, spec, schema)
}

// newV1Job returns a job for a V1 protocol request with the given instances.
func newV1Job(t *testing.T, s servable, rows ...string) *job {
	body := fmt.Sprintf(`{"instances":[%s]}`, strings.Join(rows, ","))
	j := newJob(t.Context(), s, &protocol.Request{
		Deployment: s.name, Version: s.version, Method: http.MethodPost, Path: protocol.PathPredictV1, Body: []byte(body), Header: protocol.Header{JSONBytes: -1},
	})
	j.Value = j
	return j
}

const maxTestBytes = 1 << 24

// Batched and unbatched responses must be bit-for-bit identical. The JSON has enough digits to show any difference.
func TestBatchingDoesNotChangeResponses(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	text := func(values ...string) string { return values[random.IntN(len(values))] }
	rows := map[string]func() string{
		"deep": func() string {
			numbers := make([]string, 36)
			for i := range numbers {
				numbers[i] = fmt.Sprint(random.Float32()*4 - 2)
			}
			return "[" + strings.Join(numbers, ",") + "]"
		},
		"categories": func() string {
			return fmt.Sprintf(`{"width":%g,"height":%g,"city":%q,"date":%q,"tags":%q}`, random.Float32(), random.Float32(),
				text("", "Łódź", "Rome"), text("2001-01-14 21:55", "2001-01-14 05:00"), text("", "red", "red|new|old"))
		},
	}
	for name, s := range map[string]servable{"deep": newDeepModel(t), "categories": newCategoricalModel(t)} {
		for range 30 {
			var batched []*item
			var alone []*job
			for range 1 + random.IntN(maxBatchSize) {
				count := 1 + random.IntN(4)
				if random.IntN(20) == 0 {
					count = 300 // more than the predictor computes in one pass
				}
				records := make([]string, count)
				for i := range records {
					records[i] = rows[name]()
				}
				batched = append(batched, &newV1Job(t, s, records...).item)
				alone = append(alone, newV1Job(t, s, records...))
			}
			compute(batched, maxTestBytes)
			for i, a := range alone {
				compute([]*item{&a.item}, maxTestBytes)
				b := batched[i].Value
				if a.err != nil || b.err != nil {
					t.Fatalf("%s: alone %v, together %v", name, a.err, b.err)
				}
				if string(a.response.Body) != string(b.response.Body) || a.result.Unknown.Total != b.result.Unknown.Total || a.result.Unknown.Count() != b.result.Unknown.Count() {
					t.Fatalf("%s: alone %s, together %s; unknown %v, %v", name, a.response.Body, b.response.Body, a.result.Unknown, b.result.Unknown)
				}
				a.release()
				b.release()
			}
		}
	}
}

// panickingEngine is an engine that panics on a width of 13.
type panickingEngine struct{ engine }

func (p panickingEngine) predict(ctx context.Context, jobs []*job) error {
	for _, j := range jobs {
		if j.query.Records.Features[0] == 13 {
			panic("unlucky")
		}
	}
	return p.engine.predict(ctx, jobs)
}

// A request that is invalid or makes the model panic must not fail the rest of its batch.
func TestInvalidRequestDoesNotFailItsBatch(t *testing.T) {
	s := newCategoricalModel(t)
	s.engine = panickingEngine{s.engine}
	row := func(width int, date string) *job {
		return newV1Job(t, s, fmt.Sprintf(`{"width":%d,"height":2,"city":"Rome","date":%q,"tags":"red"}`, width, date))
	}
	jobs := []*job{row(1, "2001-01-14 21:55"), row(1, "yesterday"), row(13, "2001-01-14 21:55"), row(1, "2001-01-14 21:55")}
	var batch []*item
	for _, j := range jobs {
		batch = append(batch, &j.item)
	}
	compute(batch, maxTestBytes)
	if jobs[0].err != nil || jobs[3].err != nil {
		t.Errorf("valid requests failed: %v, %v", jobs[0].err, jobs[3].err)
	}
	if err := jobs[1].err; codeOf(err) != http.StatusBadRequest || !strings.Contains(err.Error(), "yesterday") {
		t.Errorf("invalid date: got %v, want status 400", err)
	}
	if err := jobs[2].err; !errors.As(err, new(*panicError)) || codeOf(err) != http.StatusInternalServerError {
		t.Errorf("panicking request: got %v, want a panic error", err)
	}
}

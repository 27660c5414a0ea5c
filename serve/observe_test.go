package serve

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/inference/scoring"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/serve/feedback"
)

// pushed is a process that serves an imported model as the deployment churn.
type pushed struct {
	*Process
	t       *testing.T
	version *weirv1.ServedVersion
}

// push registers a model file. reference is a CSV table, or empty.
func push(t *testing.T, path string, names imported.Names, reference string) *pushed {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	found, err := imported.Inspect(t.Context(), path, "")
	check(err)
	check(found.Name(path, names))
	if reference != "" {
		source, open := tableIn(t, "reference.csv", []byte(reference))
		check(scoring.UseReference(t.Context(), found, source, open))
	}
	store, err := blob.Open(t.Context(), "mem://")
	check(err)
	found.Description.Files = make(map[string]cas.File)
	for name, path := range found.Paths {
		found.Description.Files[name], err = cas.New(store).PutFile(t.Context(), path)
		check(err)
	}
	exported, err := foreign.Register(t.Context(), store, "churn", &found.Description)
	check(err)
	p := New(Config{Store: store, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	t.Cleanup(p.Close)
	return &pushed{p, t, &weirv1.ServedVersion{Model: "churn", Version: 1, Prefix: exported.Prefix, Digest: exported.Digest, Runtime: exported.Runtime}}
}

func tableIn(t *testing.T, name string, content []byte) (dataloader.Source, dataloader.Opener) {
	t.Helper()
	source, err := dataloader.NewSource([]dataloader.File{{Path: name}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return source, func(context.Context, string) (dataloader.Input, error) {
		return memoryFile{bytes.NewReader(content)}, nil
	}
}

// pushStump serves a tree whose log odds are -1 up to the age of 50, and 3 above. In its reference table, a quarter of
// the records is above.
func pushStump(t *testing.T) *pushed {
	reference := "age,left,plan\n"
	for i := range 400 {
		reference += fmt.Sprintf("%d,%s,%s\n", 21+i%40, []string{"no", "yes"}[min(i%20, 1)], []string{"basic", "basic", "pro", ""}[i%4])
	}
	return push(t, "testdata/stump.txt", imported.Names{Label: "left", Classes: []string{"no", "yes"}}, reference)
}

// call sends a request as a gateway does, and returns the response body. A request without a body gets the statistics.
func (p *pushed) call(want int, r protocol.Request) string {
	p.t.Helper()
	r.Deployment, r.Version, r.Header.JSONBytes, r.Method, r.Path = "churn", p.version, -1, http.MethodPost, protocol.PathPredictV1
	if r.Body == nil {
		r.Method, r.Path = http.MethodGet, protocol.PathStats
	}
	a := p.Answer(p.t.Context(), &r)
	if a.Code != want {
		p.t.Fatalf("%s: got %d %s, want %d", r.Body, a.Code, a.Body, want)
	}
	return string(a.Body)
}

func expectParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%s lacks %s", text, part)
		}
	}
}

func TestDriftAndMetricsOfAnImportedModel(t *testing.T) {
	for _, factor := range []int{1, 100} {
		p := pushStump(t)
		p.metrics.configs.update(&weirv1.HeldModels{Models: []*weirv1.HeldModel{{
			Deployment: "churn", Measures: &weirv1.Measures{Metrics: map[string]string{"adult": "age > 18"}, Slices: []string{"plan"}},
		}}})
		for i := range 400 {
			plan := []string{`"basic"`, `"basic"`, `"pro"`, "null"}[i*factor%4]
			p.call(http.StatusOK, protocol.Request{Body: fmt.Appendf(nil, `{"instances": [{"age": %d, "plan": %s}]}`, factor*(21+i%40), plan)})
		}
		stats := p.call(http.StatusOK, protocol.Request{})
		expectParts(t, stats, `"measured_inputs":2`, `"measured_outputs":true`, `"drift_records":400`, `"adult":{"count":400,"sum":400,"mean":1}`, `"basic"`)
		if factor > 1 {
			expectParts(t, stats, `above 60 in 100% of records`, `\"basic\" in 100% of records, 50% in training`, `"drifted_prediction"`)
		} else if strings.Contains(stats, "drifted_") { // The mean prediction is far from the share of the label, as with class weights.
			t.Errorf("records like the reference table have drifted: %s", stats)
		}
	}
}

func TestExamplesAreMedians(t *testing.T) {
	p := pushStump(t)
	response := p.Answer(t.Context(), &protocol.Request{Deployment: "churn", Version: p.version, Method: http.MethodGet, Path: protocol.PathOpenAPI})
	expectParts(t, string(response.Body), `"age":{"examples":[40]`)
}

func TestLogAndFeedbackOfAnImportedModel(t *testing.T) {
	p, created := pushStump(t), time.Now()
	const instances = `"instances": [{"age": 30.000000001, "plan": "pro", "order": 17}, {"age": 70, "plan": null, "order": 18}]}`
	p.call(http.StatusOK, protocol.Request{Body: []byte(`{"id": "r1", ` + instances), Keep: true, KeepColumns: "order\nage\nabsent", Track: true})
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	p.requestLog.run(stopped)
	p.recorder.Run(stopped)

	objects, err := p.cfg.Store.List(t.Context(), "requests/")
	if err != nil || len(objects) != 1 {
		t.Fatal(objects, err)
	}
	content, err := p.cfg.Store.Get(t.Context(), objects[0].Key, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	source, open := tableIn(t, "log.parquet", content)
	var got []string
	columns := []string{"weir_id", "weir_record", "order", "absent", "age", "plan", "weir_prediction"}
	err = source.Read(t.Context(), open, columns, func(fields []string, _ *dataloader.Place) error {
		got = append(got, strings.Join(fields, ","))
		return nil
	})
	if want := []string{"r1,0,17,,30.000000001,pro,no", "r1,1,18,,70,,yes"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("logged %q, %v, want %q", got, err, want)
	}

	dir := t.TempDir()
	journal, err := feedback.Open(dir, p.cfg.Logger)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		defer stop()
		journal.Handle(ctx, &weirv1.Route{Name: "churn"}, []byte(`{"id": "r1", "labels": ["no", "no"]}`))
	}()
	_ = journal.Run(ctx)
	if err := feedback.Upload(t.Context(), dir, p.cfg.Store, "node"); err != nil {
		t.Fatal(err)
	}
	live, err := feedback.NewBoard(p.cfg.Store).Live(t.Context(), "churn", created, time.Now())
	if err != nil || live.GetMatched() != 2 || live.Versions[0].Total.GetAccuracy() != 0.5 {
		t.Errorf("got %v, %v", live, err)
	}
}

func TestExplanation(t *testing.T) {
	p := pushStump(t)
	const instances = `"instances": [{"age": 30, "plan": "pro"}, {"age": 70, "plan": "pro"}]}`
	response := p.call(http.StatusOK, protocol.Request{Body: []byte(`{"parameters": {"explain": true}, ` + instances)})
	expectParts(t, response, `"contributions":[0,-1],"bias":0`, `"contributions":[0,3],"bias":0`,
		`"explained_columns":"[\"plan\",\"age\"]"`, `"explained_classes":"[\"yes\"]"`)
	l := p.cache.find(p.version).loadedModel
	if plain, explained := *(flow{model: l}).estimate(), *(flow{model: l, explains: true}).estimate(); plain != 0 || explained == 0 {
		t.Errorf("the cost of predictions is %v, and that of explanations %v", plain, explained)
	}
	if response := p.call(http.StatusOK, protocol.Request{Body: []byte(`{` + instances)}); strings.Contains(response, "bias") {
		t.Errorf("an explanation was not requested: %s", response)
	}

	p = push(t, "../model/onnx/testdata/scikit-logistic.onnx", imported.Names{}, "")
	row := strings.Repeat(",0", int(p.inputWidth()))[1:]
	response = p.call(http.StatusBadRequest, protocol.Request{Body: []byte(`{"parameters": {"explain": true}, "instances": [[` + row + `]]}`)})
	expectParts(t, response, "cannot explain its predictions")
}

func (p *pushed) inputWidth() int64 {
	d, err := foreign.Read(p.t.Context(), p.cfg.Store, p.version.Prefix)
	if err != nil {
		p.t.Fatal(err)
	}
	return d.Signature.Inputs[0].Shape[0]
}

func TestUnseenCategoriesOfAnImportedModel(t *testing.T) {
	p := push(t, "../model/forest/lightgbm/testdata/model.txt", imported.Names{Columns: []string{"age", "city", "shop"}}, "")
	infer := func(shop string) string {
		return string(p.Answer(t.Context(), &protocol.Request{
			Deployment: "churn", Version: p.version, Method: http.MethodPost, Path: protocol.PathInfer, Header: protocol.Header{JSONBytes: -1},
			Body: fmt.Appendf(nil, `{"inputs": [{"name": "age", "shape": [1], "datatype": "FP64", "data": [30]},
				{"name": "city", "shape": [1], "datatype": "BYTES", "data": ["Oslo"]},
				{"name": "shop", "shape": [1], "datatype": "BYTES", "data": [%q]}]}`, shop),
		}).Body)
	}
	expectParts(t, infer("11"), `"unknown_categories":"shop"`, `"unknown_share":0.5`)
	if body := infer("10"); strings.Contains(body, "unknown") {
		t.Errorf("known categories: %s", body)
	}
	expectParts(t, p.call(http.StatusOK, protocol.Request{}), `"unknown_values":{"shop":0.5}`)
}

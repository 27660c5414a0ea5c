package serve

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

// fittedCase is a record with its library's prediction. Want is nil if the library rejects the record.
type fittedCase struct {
	Record json.RawMessage
	Want   []float64
	Label  string
}

// A record gets its library's prediction, in a separate request, in any batch, and when requests are merged.
func TestPythonFittedModelsPredictAsTheirLibrariesInAnyBatch(t *testing.T) {
	const seed = 1
	interpreter := python.With(t, "catboost", "lightgbm", "xgboost", "sklearn", "skl2onnx", "onnxruntime", "pandas", "pyarrow")
	t.Setenv("WEIR_PYTHON", interpreter)
	dir := t.TempDir()
	save := exec.CommandContext(t.Context(), interpreter, "-B", "testdata/fitted.py", strconv.Itoa(seed), dir)
	save.Env = append(save.Environ(), "PYTHONPATH=../python")
	if output, err := save.CombinedOutput(); err != nil {
		t.Fatalf("seed %d: %v\n%s", seed, err, output[max(len(output)-3000, 0):])
	}
	var models map[string]struct {
		Runtime string
		Cases   []fittedCase
	}
	content, err := os.ReadFile(filepath.Join(dir, "cases.json"))
	if err != nil || json.Unmarshal(content, &models) != nil || len(models) == 0 {
		t.Fatalf("no models: %v", err)
	}
	for name, m := range models {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, random := serveFitted(t, filepath.Join(dir, name), m.Runtime), rand.New(rand.NewPCG(seed, 0))
			for _, c := range m.Cases {
				checkRequests(t, s, [][]fittedCase{{c}})
			}
			for range 8 {
				requests := make([][]fittedCase, 1+random.IntN(3))
				for i := range requests {
					for range 1 + random.IntN(6) {
						requests[i] = append(requests[i], m.Cases[random.IntN(len(m.Cases))])
					}
				}
				checkRequests(t, s, requests)
			}
		})
	}
}

// serveFitted registers a saved model, which must have verification records, and loads it as a serving process does.
func serveFitted(t *testing.T, dir, runtime string) servable {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	found, err := imported.Inspect(t.Context(), dir, "")
	check(err)
	check(found.Name(dir, imported.Names{}))
	d := &found.Description
	if d.Runtime != runtime || d.Verification == nil {
		t.Fatalf("runtime %s with %d bytes of records, want %s: %q", d.Runtime, len(d.Verification), runtime, found.Warnings)
	}
	store, err := blob.Open(t.Context(), "mem://")
	check(err)
	d.Files = make(map[string]cas.File)
	for name, path := range found.Paths {
		d.Files[name], err = cas.New(store).PutFile(t.Context(), path)
		check(err)
	}
	exported, err := foreign.Register(t.Context(), store, "m", d)
	check(err)
	cache, version := newModelCache(store, 4<<30, imported.Config{Store: store}), &weirv1.ServedVersion{Version: 1, Prefix: exported.Prefix}
	t.Cleanup(cache.close)
	entry, err := cache.acquire(t.Context(), version, true)
	check(err)
	return servable{cacheEntry: entry, name: "m", version: version, stats: new(versionStats)}
}

// checkRequests computes requests as one batch. Only those with a record that the library rejects may fail.
func checkRequests(t *testing.T, s servable, requests [][]fittedCase) {
	t.Helper()
	var batch []*item
	for _, cases := range requests {
		var records [][]byte
		for _, c := range cases {
			records = append(records, c.Record)
		}
		j := newJob(t.Context(), s, &protocol.Request{
			Deployment: s.name, Version: s.version, Method: http.MethodPost, Path: protocol.PathPredictV1, Header: protocol.Header{JSONBytes: -1},
			Body: slices.Concat([]byte(`{"instances":[`), bytes.Join(records, []byte(",")), []byte("]}")),
		})
		j.Value = j
		batch = append(batch, &j.item)
	}
	compute(batch, maxTestBytes)
	for i, cases := range requests {
		j := batch[i].Value
		if isRejected := slices.ContainsFunc(cases, func(c fittedCase) bool { return c.Want == nil }); isRejected != (j.err != nil) {
			t.Fatalf("the library rejects a record: %v, but the request has the error %v", isRejected, j.err)
		} else if isRejected {
			continue
		}
		var response struct{ Predictions []json.RawMessage }
		if err := json.Unmarshal(j.response.Body, &response); err != nil || len(response.Predictions) != len(cases) {
			t.Fatalf("response %s: %v", j.response.Body, err)
		}
		for k, c := range cases {
			if !isPrediction(response.Predictions[k], c) {
				t.Errorf("%s in a batch of %d requests: got %s, want %v %s", c.Record, len(requests), response.Predictions[k], c.Want, c.Label)
			}
		}
	}
}

// isPrediction allows for the rounding of the runtimes that compute in float32.
func isPrediction(content json.RawMessage, c fittedCase) bool {
	var got struct {
		Label         string
		Probabilities []float64
	}
	values := make([]float64, 1)
	if json.Unmarshal(content, &values[0]) != nil && json.Unmarshal(content, &got) == nil {
		values = got.Probabilities[max(len(got.Probabilities)-len(c.Want), 0):] // A binary booster predicts only the second class.
	}
	isClose := func(a, b float64) bool { return math.Abs(a-b) <= 1e-5*max(1, math.Abs(b)) }
	return (c.Label == "" || got.Label == c.Label) && slices.EqualFunc(values, c.Want, isClose)
}

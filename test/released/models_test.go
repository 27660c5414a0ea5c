package released

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/test/python"
)

// libraryTolerance allows for the rounding of other builds of a Python library. What Weir computes itself must be equal.
const libraryTolerance = 1e-5

func TestModelsKeepTheirAnswers(t *testing.T) {
	for _, r := range openRecordings[recordedModel](t, modelsDir) {
		if len(r.index.Modules) == 0 {
			t.Run(r.name, func(t *testing.T) { checkAnswers(t, r, 0) })
		}
	}
}

func TestPythonModelsKeepTheirAnswers(t *testing.T) {
	for _, r := range openRecordings[recordedModel](t, modelsDir) {
		if len(r.index.Modules) > 0 {
			t.Run(r.name, func(t *testing.T) {
				t.Setenv("WEIR_PYTHON", python.With(t, r.index.Modules...))
				checkAnswers(t, r, libraryTolerance)
			})
		}
	}
}

func checkAnswers(t *testing.T, r recording[recordedModel], tolerance float64) {
	address := deploy(t, r)
	for i, want := range r.index.Exchanges {
		status, body := send(t, address, r.index.Name, want)
		if status != want.Status {
			t.Fatalf("request %d: the answer is %d %s; release %s answered %d", i, status, body, r.index.Release, want.Status)
		}
		if status != http.StatusOK {
			continue
		}
		if got, want := outputsOf(t, body), outputsOf(t, want.Response); !agrees(got, want, tolerance) {
			t.Errorf("request %d: the outputs are\n%v\nrelease %s answered\n%v", i, got, r.index.Release, want)
		}
	}
}

// send posts the request of an exchange to a deployment.
func send(t *testing.T, address, deployment string, e exchange) (status int, body []byte) {
	t.Helper()
	url := "http://" + address + "/v2/models/" + deployment + "/" + e.Path
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, bytes.NewReader(e.Request))
	check(t, err)
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	body, err = io.ReadAll(response.Body)
	check(t, err)
	check(t, response.Body.Close())
	return response.StatusCode, body
}

// outputsOf decodes the outputs of a response. Its other fields repeat what the coordinators have told the process.
func outputsOf(t *testing.T, body []byte) []any {
	t.Helper()
	var response struct{ Outputs []any }
	if err := json.Unmarshal(body, &response); err != nil || len(response.Outputs) == 0 {
		t.Fatalf("the response has no outputs (%v): %s", err, body)
	}
	return response.Outputs
}

// agrees compares decoded JSON values.
func agrees(got, want any, tolerance float64) bool {
	elementsAgree := func(got, want any) bool { return agrees(got, want, tolerance) }
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		return ok && maps.EqualFunc(got, want, elementsAgree)
	case []any:
		got, ok := got.([]any)
		return ok && slices.EqualFunc(got, want, elementsAgree)
	case float64:
		got, ok := got.(float64)
		return ok && math.Abs(got-want) <= tolerance*max(1, math.Abs(want))
	}
	return got == want
}

// deploy starts a serving process with the recorded model, and returns its address.
func deploy(t *testing.T, r recording[recordedModel]) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	config := serve.Config{Listener: listener, Store: storeOf(t, r.files), Logger: slog.New(slog.DiscardHandler), RequestTimeout: hang.Timeout}
	s := session{make(chan *weirv1.TaskOrder, 1), make(chan *weirv1.ServingStatus)}
	done := make(chan error, 1)
	go func() { done <- serve.Run(t.Context(), config, s) }()
	t.Cleanup(func() { check(t, <-done) })

	held := &weirv1.HeldModel{Deployment: r.index.Name, Versions: []*weirv1.ServedVersion{{Model: r.index.Name, Version: 1, Prefix: r.index.Prefix}}}
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: &weirv1.HeldModels{Models: []*weirv1.HeldModel{held}}}}
	select {
	case status := <-s.statuses:
		if len(status.GetModels()) != 1 || status.Models[0].GetError() != "" {
			t.Fatalf("the model is not loaded: %v", status)
		}
	case <-time.After(hang.Timeout):
		t.Fatal("the serving process has reported no status")
	}
	return listener.Addr().String()
}

func storeOf(t *testing.T, files fs.FS) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	check(t, err)
	for name, content := range readTree(t, files, storeDir) {
		check(t, store.Put(t.Context(), strings.TrimPrefix(name, storeDir+"/"), content))
	}
	return store
}

// readTree returns the files below a directory, by their paths.
func readTree(t *testing.T, files fs.FS, dir string) map[string][]byte {
	t.Helper()
	contents := make(map[string][]byte)
	check(t, fs.WalkDir(files, dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			contents[name], err = fs.ReadFile(files, name)
		}
		return err
	}))
	return contents
}

// session takes the place of the coordinators.
type session struct {
	orders   chan *weirv1.TaskOrder
	statuses chan *weirv1.ServingStatus
}

func (s session) Orders() <-chan *weirv1.TaskOrder { return s.orders }

func (s session) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	select {
	case s.statuses <- report.GetServing():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

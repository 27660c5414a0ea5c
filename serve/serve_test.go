package serve_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds waits that end promptly unless the test fails.
const testTimeout = time.Minute

// session is a fake connection to the coordinators.
type session struct {
	orders   chan *weirv1.TaskOrder
	statuses chan *weirv1.ServingStatus
}

func (s *session) Orders() <-chan *weirv1.TaskOrder { return s.orders }

func (s *session) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	select {
	case s.statuses <- report.GetServing():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// replica is a running server with its store, session and client.
type replica struct {
	t       *testing.T
	store   blob.Store
	session *session
	address string
	client  *http.Client
	// stop shuts down the server and returns Run's error.
	stop func() error
}

func start(t *testing.T, cfg serve.Config) *replica {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg.Listener, cfg.Store, cfg.Version = listener, store, "v1.2.3"
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.DrainTimeout = testTimeout
	r := &replica{
		t: t, store: store, address: listener.Addr().String(), client: &http.Client{Transport: &http.Transport{DisableCompression: true}},
		session: &session{orders: make(chan *weirv1.TaskOrder), statuses: make(chan *weirv1.ServingStatus)},
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- serve.Run(ctx, cfg, r.session) }()
	r.stop = sync.OnceValue(func() error {
		cancel()
		r.client.CloseIdleConnections()
		return <-done
	})
	t.Cleanup(func() {
		if err := r.stop(); err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	return r
}

// deploy stores and deploys a model that predicts the class "v<version>". It returns the reported status.
func (r *replica) deploy(version uint64) *weirv1.HeldStatus {
	r.t.Helper()
	return r.deployBundle(version, newBundle(r.t, fmt.Sprintf("v%d", version)))
}

func (r *replica) deployBundle(version uint64, b model.Bundle) *weirv1.HeldStatus {
	r.t.Helper()
	prefix := fmt.Sprintf("models/shapes/%d", version)
	description, weights, err := b.Marshal()
	if err != nil {
		r.t.Fatal(err)
	}
	for name, content := range map[string][]byte{model.DescriptionFile: description, model.WeightsFile: weights} {
		if err := r.store.Put(r.t.Context(), path.Join(prefix, name), content); err != nil {
			r.t.Fatal(err)
		}
	}
	return r.order(version, prefix)
}

func (r *replica) order(version uint64, prefix string) *weirv1.HeldStatus {
	r.t.Helper()
	return r.assign("shapes", version, prefix)
}

func (r *replica) assign(name string, version uint64, prefix string) *weirv1.HeldStatus {
	r.t.Helper()
	held := &weirv1.HeldModel{Deployment: "shapes", Versions: []*weirv1.ServedVersion{{Model: name, Version: version, Prefix: prefix}}}
	r.session.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Held{Held: &weirv1.HeldModels{Models: []*weirv1.HeldModel{held}}}}
	select {
	case status := <-r.session.statuses:
		return status.GetModels()[0]
	case <-time.After(testTimeout):
		r.t.Fatalf("no status for version %d", version)
		return nil
	}
}

// newBundle returns a model with two features and the classes "other" and winner. Its output is 2·(width-1) + height for the
// winner and 0 for the other.
func newBundle(t *testing.T, winner string) model.Bundle {
	t.Helper()
	b := model.Bundle{
		Name: "shapes",
		Schema: model.Schema{
			Features: []model.Feature{{Name: "width", Offset: 1, Scale: 2}, {Name: "height", Scale: 1}},
			Label:    "shape", Classes: []string{"other", winner},
		},
		Parameters: []float32{0, 0 /* bias */, 0, 1, 0, 1 /* weight */},
	}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	b.Digest = m.Digest(b.Parameters)
	return b
}

// newTableBundle returns a model with one feature and the given categories. Its embedding table has one row per key of
// the record in fields, with the given weights. The logit of "late" is the feature plus the weights of a record's keys.
func newTableBundle(t *testing.T, categories, fields []string, weights []float32) model.Bundle {
	t.Helper()
	b := model.Bundle{
		Name: "flights",
		Schema: model.Schema{
			Features: []model.Feature{{Name: "delay", Scale: 1}}, Categories: categories,
			Label: "late", Classes: []string{"punctual", "late"},
		},
		Parameters: []float32{0 /* bias */, 1 /* weight */},
	}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := model.ParseCategories(categories)
	if err != nil {
		t.Fatal(err)
	}
	reader, err := model.BindCategories(parsed, func(name string) (int, error) { return slices.Index(model.Columns(parsed), name), nil })
	if err != nil {
		t.Fatal(err)
	}
	keys, _, err := reader.Read(nil, fields)
	if err != nil {
		t.Fatal(err)
	}
	if keys[0] > keys[1] {
		slices.Reverse(keys)
		slices.Reverse(weights)
	}
	if b.Rows, err = m.NewRows(keys, weights); err != nil {
		t.Fatal(err)
	}
	b.Digest = m.Digest(b.Parameters, b.Rows.Digest()...)
	return b
}

const oneRecord = `{"inputs":[{"name":"features","datatype":"FP32","shape":[1,2],"data":[3,1]}]}`

type inferResponse struct {
	Version string `json:"model_version"`
	Outputs []struct{ Data []any }
	Error   string
}

// infer posts an inference request and returns the response and its status.
func (r *replica) infer(body io.Reader) (*inferResponse, int, error) {
	response, err := r.client.Post("http://"+r.address+"/v2/models/shapes/infer", "", body)
	if err != nil {
		return nil, 0, err
	}
	defer response.Body.Close()
	result := new(inferResponse)
	return result, response.StatusCode, json.NewDecoder(response.Body).Decode(result)
}

// Swapping versions fails no request, and each response comes from the version that it names.
func TestSwapUnderLoad(t *testing.T) {
	r := start(t, serve.Config{})
	if status := r.deploy(1); status.Version != 1 || status.Error != "" {
		t.Fatal(status)
	}
	const clients, swaps = 4, 30
	var wg sync.WaitGroup
	done, served := make(chan struct{}), make(chan string)
	for range clients {
		wg.Go(func() {
			for {
				a, code, err := r.infer(strings.NewReader(oneRecord))
				if err != nil || code != http.StatusOK {
					t.Errorf("a request failed: %d %v %+v", code, err, a)
					return
				}
				if label := a.Outputs[0].Data[0]; label != "v"+a.Version {
					t.Errorf("version %s predicted %v", a.Version, label)
					return
				}
				select {
				case served <- a.Version:
				case <-done:
					return
				default: // The test is not waiting for a response.
				}
			}
		})
	}
	for version := uint64(2); version <= swaps; version++ {
		if status := r.deploy(version); status.Version != version || status.Error != "" {
			t.Errorf("version %d is not loaded: %v", version, status)
		}
		awaitVersion(t, served, fmt.Sprint(version))
	}
	close(done)
	wg.Wait()
}

// awaitVersion waits until a client gets a response from the given version.
func awaitVersion(t *testing.T, served <-chan string, version string) {
	t.Helper()
	timeout := time.After(testTimeout)
	for {
		select {
		case got := <-served:
			if got == version {
				return
			}
		case <-timeout:
			t.Fatalf("no response from version %s", version)
		}
	}
}

// A regression model's predictions are in the units of its label.
func TestNumbersArePredicted(t *testing.T) {
	r := start(t, serve.Config{})
	b := newBundle(t, "")
	b.Schema.Classes, b.Schema.Target = nil, &model.Feature{Name: "area", Offset: 10, Scale: 0.5}
	b.Parameters = []float32{1 /* bias */, 0.5, 2 /* weight */}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		t.Fatal(err)
	}
	b.Digest = m.Digest(b.Parameters)
	if status := r.deployBundle(1, b); status.Error != "" {
		t.Fatal(status)
	}
	// The features are 2·(3-1) and 1, so the output is 1 + 2 + 2 and the prediction is 5/0.5 + 10.
	a, code, err := r.infer(strings.NewReader(oneRecord))
	if err != nil || code != http.StatusOK || len(a.Outputs) != 1 || a.Outputs[0].Data[0] != 20.0 {
		t.Errorf("response %+v, code %d, error %v", a, code, err)
	}
	desired := strings.TrimSuffix(oneRecord, "}") + `,"outputs":[{"name":"label"}]}`
	if a, _, err := r.infer(strings.NewReader(desired)); err != nil || !strings.Contains(a.Error, `output "label" in the request; the model has "prediction"`) {
		t.Errorf("request for a label: %+v, error %v", a, err)
	}
}

// Switching models must be reported even if the version number and the parameters are the same.
func TestEveryAssignmentGetsAStatus(t *testing.T) {
	r := start(t, serve.Config{})
	first := r.deploy(1)
	b := newBundle(t, "v1")
	if first.Digest != b.Digest {
		t.Errorf("got digest %s, want %s", first.Digest, b.Digest)
	}
	if second := r.assign("other", 1, "models/shapes/1"); second.Version != 1 || second.Digest != b.Digest || second.Error != "" {
		t.Errorf("got %v", second)
	}
}

func TestFailedLoadKeepsCurrentVersion(t *testing.T) {
	r := start(t, serve.Config{})
	if status := r.order(1, "models/shapes/absent"); !strings.Contains(status.Error, "models/shapes/absent/model.json") {
		t.Errorf("status of a model without files: %v", status)
	}
	if a, code, err := r.infer(strings.NewReader(oneRecord)); err != nil || code != http.StatusServiceUnavailable || !strings.Contains(a.Error, "absent") {
		t.Errorf("response without a model: %d %v %v", code, a, err)
	}
	r.deploy(2)

	// Corrupt the weights, so that their digest does not match the description.
	prefix := "models/shapes/damaged"
	description, weights, err := newBundle(t, "v3").Marshal()
	if err != nil {
		t.Fatal(err)
	}
	weights[len(weights)-1] ^= 1
	for name, content := range map[string][]byte{model.DescriptionFile: description, model.WeightsFile: weights} {
		if err := r.store.Put(t.Context(), path.Join(prefix, name), content); err != nil {
			t.Fatal(err)
		}
	}
	if status := r.order(3, prefix); !strings.Contains(status.Error, "digest") {
		t.Errorf("status after a damaged model: %v", status)
	}
	if a, code, err := r.infer(strings.NewReader(oneRecord)); err != nil || code != http.StatusOK || a.Version != "2" {
		t.Errorf("response after a corrupt model: %d %v %v", code, a, err)
	}
}

// blockingBody is a request body that blocks until it is opened.
type blockingBody struct {
	reached chan struct{} // closed when the server requests the body
	open    chan struct{} // closed to send it
	body    io.Reader
	once    sync.Once
}

func newBlockingBody() *blockingBody {
	return &blockingBody{reached: make(chan struct{}), open: make(chan struct{}), body: strings.NewReader(oneRecord)}
}

func (b *blockingBody) Read(p []byte) (int, error) {
	b.once.Do(func() { close(b.reached) })
	<-b.open
	return b.body.Read(p)
}

// startBlockedRequest returns once a request is in flight. The request completes after its body is unblocked.
func (r *replica) startBlockedRequest() (*blockingBody, <-chan error) {
	g, ended := newBlockingBody(), make(chan error, 1)
	request, err := http.NewRequest(http.MethodPost, "http://"+r.address+"/v2/models/shapes/infer", g)
	if err != nil {
		r.t.Fatal(err)
	}
	// With Expect, the client sends the body only after the server has started to handle the request.
	request.Header.Set("Expect", "100-continue")
	r.client.Transport.(*http.Transport).ExpectContinueTimeout = testTimeout
	go func() {
		response, err := r.client.Do(request)
		if err == nil {
			var content []byte
			content, err = io.ReadAll(response.Body)
			response.Body.Close()
			if response.StatusCode != http.StatusOK {
				err = fmt.Errorf("status %d: %s", response.StatusCode, content)
			}
		}
		ended <- err
	}()
	<-g.reached
	return g, ended
}

func TestShutdownDrainsInFlightRequests(t *testing.T) {
	r := start(t, serve.Config{RequestTimeout: testTimeout})
	r.deploy(1)
	g, served := r.startBlockedRequest()
	stopped := make(chan error, 1)
	go func() { stopped <- r.stop() }()
	for {
		// New connections are refused once shutdown has begun.
		conn, err := net.Dial("tcp", r.address)
		if err != nil {
			break
		}
		conn.Close()
	}
	close(g.open)
	if err := <-served; err != nil {
		t.Errorf("the request in progress: %v", err)
	}
	if err := <-stopped; err != nil {
		t.Errorf("Run: %v", err)
	}
}

func TestStopOrderShutsDownReplica(t *testing.T) {
	r := start(t, serve.Config{})
	r.session.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{Reason: "test"}}}
	for {
		conn, err := net.Dial("tcp", r.address)
		if err != nil {
			return
		}
		conn.Close()
	}
}

func TestOversizedRequestIsRejected(t *testing.T) {
	r := start(t, serve.Config{MaxBodyBytes: 1000})
	r.deploy(1)
	if a, code, err := r.infer(bytes.NewReader(make([]byte, 1001))); err != nil || code != http.StatusRequestEntityTooLarge || a.Error == "" {
		t.Errorf("%d %v %v", code, a, err)
	}
}

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/python"
)

// deploy trains a model for the given number of epochs, deploys it, and returns its address and version.
func (c *cluster) deploy(t *testing.T, epochs int) (address, version string) {
	t.Helper()
	step := c.mustSucceed(t, filepath.Join("testdata", "served.yaml"), "-p", "epochs="+strconv.Itoa(epochs)).step(t, "deploy")
	var number int
	step.output(t, "endpoint", &address)
	step.output(t, "version", &number)
	return strings.TrimPrefix(address, "http://"), strconv.Itoa(number)
}

// load is a load generator that sends prediction requests until it is stopped.
type load struct {
	address       string
	dial          func(ctx context.Context, network, address string) (net.Conn, error) // may be nil
	retry         bool                                                                 // retry a request once on a new connection if it gets no response
	stopped       atomic.Bool
	clients       sync.WaitGroup
	failed        atomic.Int64
	retried       atomic.Int64
	latestVersion atomic.Value // string; the version in the latest response

	mu          sync.Mutex // guards the fields below
	predictions map[string]string
	counts      map[string]int
	times       []time.Duration
}

// startLoad starts the given number of clients, each of which sends requests back to back.
func startLoad(t *testing.T, address string, clients int) *load {
	return (&load{address: address}).start(t, clients)
}

// startRetryingLoad is like startLoad, but a client retries once on a new connection if it gets no response.
func startRetryingLoad(t *testing.T, address string, clients int) *load {
	return (&load{address: address, retry: true}).start(t, clients)
}

func (l *load) start(t *testing.T, clients int) *load {
	l.predictions, l.counts = make(map[string]string), make(map[string]int)
	for range clients {
		l.clients.Go(func() {
			client := http.Client{Timeout: hang.Timeout, Transport: &http.Transport{DialContext: l.dial}}
			defer client.CloseIdleConnections()
			for !l.stopped.Load() {
				if err := l.predict(&client); err != nil {
					l.failed.Add(1)
					t.Error(err)
					return
				}
			}
		})
	}
	t.Cleanup(l.stop)
	return l
}

// stop waits until no request is in flight.
func (l *load) stop() {
	l.stopped.Store(true)
	l.clients.Wait()
}

// predict sends one request. All responses that name the same version must have identical outputs.
func (l *load) predict(client *http.Client) error {
	record := strings.TrimSuffix(strings.Repeat("0,3,9,16,", 16), ",")
	request := `{"inputs": [{"name": "features", "shape": [1, 64], "datatype": "FP32", "data": [` + record + `]}]}`
	start := time.Now()
	status, content, err := l.post(client, request)
	if err != nil && l.retry {
		l.retried.Add(1)
		client.CloseIdleConnections()
		status, content, err = l.post(client, request)
	}
	elapsed := time.Since(start)
	var response struct {
		Version string `json:"model_version"`
		Outputs json.RawMessage
	}
	if err == nil {
		err = json.Unmarshal(content, &response)
	}
	if err != nil || status != http.StatusOK {
		return fmt.Errorf("%d %s: %w", status, content, err)
	}
	l.latestVersion.Store(response.Version)
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, ok := l.predictions[response.Version]; ok && known != string(response.Outputs) {
		return fmt.Errorf("version %s returned two different predictions:\n%s\n%s", response.Version, known, response.Outputs)
	}
	l.predictions[response.Version] = string(response.Outputs)
	l.counts[response.Version]++
	l.times = append(l.times, elapsed)
	return nil
}

func (l *load) post(client *http.Client, request string) (status int, content []byte, err error) {
	response, err := client.Post("http://"+l.address+"/v2/models/served/infer", "application/json", strings.NewReader(request))
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	content, err = io.ReadAll(response.Body)
	return response.StatusCode, content, err
}

// report logs the latency distribution. Call it after stop.
func (l *load) report(t *testing.T, kills int) {
	slices.Sort(l.times)
	at := func(quantile float64) time.Duration {
		return l.times[int(quantile*float64(len(l.times)-1))].Round(10 * time.Microsecond)
	}
	t.Logf("%d requests during %d kills: %d failed, %d retried; p50 %v, p99 %v, max %v; by version %v",
		len(l.times), kills, l.failed.Load(), l.retried.Load(), at(.5), at(.99), at(1), l.counts)
}

// TestSwapsUnderLoad deploys ten versions in sequence, over at least 20 seconds, while four clients send requests
// continuously. No request may fail, and each response must match the version that it names.
func TestSwapsUnderLoad(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	const swaps, minDuration = 10, 20 * time.Second
	c := pooledCluster(t)
	address, first := c.deploy(t, 1)
	start := time.Now()
	l := startLoad(t, address, 4)
	deployed := []string{first}
	for swap := 1; swap <= swaps; swap++ {
		time.Sleep(time.Until(start.Add(time.Duration(swap) * minDuration / (swaps + 1)))) // Give each version an equal share of the time.
		now, version := c.deploy(t, 1+swap)
		deployed = append(deployed, version)
		if now != address {
			t.Errorf("version %s is served at %s, want %s", version, now, address)
		}
		for deadline := time.Now().Add(hang.Timeout); l.latestVersion.Load() != version; {
			if time.Now().After(deadline) || l.failed.Load() > 0 {
				t.Fatalf("version %s is not being served", version)
			}
			time.Sleep(time.Millisecond)
		}
	}
	time.Sleep(time.Until(start.Add(minDuration)))
	l.stop()
	elapsed := time.Since(start)

	// A version that an earlier test deployed may have served the first requests.
	maps.DeleteFunc(l.predictions, func(version, _ string) bool { return !slices.Contains(deployed, version) })
	distinct := make(map[string]bool)
	for _, response := range l.predictions {
		distinct[response] = true
	}
	if len(l.predictions) != swaps+1 || len(distinct) != swaps+1 {
		t.Errorf("%d versions returned %d distinct predictions, want %d", len(l.predictions), len(distinct), swaps+1)
	}
	slices.Sort(l.times)
	at := func(quantile float64) time.Duration {
		return l.times[int(quantile*float64(len(l.times)-1))].Round(10 * time.Microsecond)
	}
	t.Logf("%d requests in %v during %d swaps: %d failed; p50 %v, p99 %v, max %v; by version %v",
		len(l.times), elapsed.Round(time.Second), swaps, l.failed.Load(), at(.5), at(.99), at(1), l.counts)
}

// TestTritonClient calls a deployed model with NVIDIA's Triton client.
func TestTritonClient(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	interpreter := python.Environment(t, "tritonclient[all]==2.73.0")
	address, _ := pooledCluster(t).deploy(t, 3)
	var transcript bytes.Buffer
	command := exec.CommandContext(t.Context(), interpreter, filepath.Join("testdata", "triton.py"), address, "served")
	command.Stdout, command.Stderr = &transcript, &transcript
	err := command.Run()
	t.Logf("\n%s", &transcript)
	if err != nil {
		t.Error(err)
	}
}

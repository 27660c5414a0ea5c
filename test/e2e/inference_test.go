package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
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

	"github.com/weir-ml/weir/test/python"
)

// deploy trains and serves a model that depends on the number of epochs, and returns its address and version.
func (c *cluster) deploy(t *testing.T, epochs int) (address, version string) {
	t.Helper()
	step := c.succeed(t, filepath.Join("testdata", "served.yaml"), "-p", "epochs="+strconv.Itoa(epochs)).step(t, "deploy")
	var number int
	step.output(t, "endpoint", &address)
	step.output(t, "version", &number)
	return strings.TrimPrefix(address, "http://"), strconv.Itoa(number)
}

// load asks a model again and again until it is stopped.
type load struct {
	address  string
	repeats  bool // once, on a new connection, what got no answer
	stopped  atomic.Bool
	clients  sync.WaitGroup
	failed   atomic.Int64
	repeated atomic.Int64
	newest   atomic.Value // string, version of the last answer

	mu      sync.Mutex // guards the fields below
	answers map[string]string
	counts  map[string]int
	times   []time.Duration
}

// startLoad begins with a number of clients, each of which sends one request after the other.
func startLoad(t *testing.T, address string, clients int) *load {
	return (&load{address: address}).start(t, clients)
}

// startPatientLoad is startLoad with clients that repeat what got no answer once, on a new connection.
func startPatientLoad(t *testing.T, address string, clients int) *load {
	return (&load{address: address, repeats: true}).start(t, clients)
}

func (l *load) start(t *testing.T, clients int) *load {
	l.answers, l.counts = make(map[string]string), make(map[string]int)
	for range clients {
		l.clients.Go(func() {
			client := http.Client{Timeout: patience, Transport: &http.Transport{}}
			defer client.CloseIdleConnections()
			for !l.stopped.Load() {
				if err := l.ask(&client); err != nil {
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

// stop returns when no request is in progress.
func (l *load) stop() {
	l.stopped.Store(true)
	l.clients.Wait()
}

// ask sends a request. An answer that names a version must be that of the version, byte by byte.
func (l *load) ask(client *http.Client) error {
	record := strings.TrimSuffix(strings.Repeat("0,3,9,16,", 16), ",")
	request := `{"inputs": [{"name": "features", "shape": [1, 64], "datatype": "FP32", "data": [` + record + `]}]}`
	began := time.Now()
	status, content, err := l.post(client, request)
	if err != nil && l.repeats {
		l.repeated.Add(1)
		client.CloseIdleConnections()
		status, content, err = l.post(client, request)
	}
	took := time.Since(began)
	var answer struct {
		Version string `json:"model_version"`
		Outputs json.RawMessage
	}
	if err == nil {
		err = json.Unmarshal(content, &answer)
	}
	if err != nil || status != http.StatusOK {
		return fmt.Errorf("%d %s: %w", status, content, err)
	}
	l.newest.Store(answer.Version)
	l.mu.Lock()
	defer l.mu.Unlock()
	if known, ok := l.answers[answer.Version]; ok && known != string(answer.Outputs) {
		return fmt.Errorf("version %s gave two answers:\n%s\n%s", answer.Version, known, answer.Outputs)
	}
	l.answers[answer.Version] = string(answer.Outputs)
	l.counts[answer.Version]++
	l.times = append(l.times, took)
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

// report logs how long answers took, after stop.
func (l *load) report(t *testing.T, deaths int) {
	slices.Sort(l.times)
	at := func(share float64) time.Duration {
		return l.times[int(share*float64(len(l.times)-1))].Round(10 * time.Microsecond)
	}
	t.Logf("%d requests through %d deaths: %d failed, %d were repeated; median %v, 99 %% within %v, longest %v; by version %v",
		len(l.times), deaths, l.failed.Load(), l.repeated.Load(), at(.5), at(.99), at(1), l.counts)
}

// TestSwapsUnderLoad deploys ten new versions, one after the other, while four clients ask without a pause, for a minute at
// least. No request may fail, and every answer is that of the version which it names.
func TestSwapsUnderLoad(t *testing.T) {
	onlyInSoak(t)
	const swaps, atLeast = 10, time.Minute
	c := pooledCluster(t)
	address, first := c.deploy(t, 1)
	began := time.Now()
	l := startLoad(t, address, 4)
	deployed := []string{first}
	for swap := 1; swap <= swaps; swap++ {
		time.Sleep(time.Until(began.Add(time.Duration(swap) * atLeast / (swaps + 1)))) // so that every version has its share
		now, version := c.deploy(t, 1+swap)
		if deployed = append(deployed, version); now != address {
			t.Errorf("version %s is at %s, not at %s", version, now, address)
		}
		for deadline := time.Now().Add(patience); l.newest.Load() != version; {
			if time.Now().After(deadline) || l.failed.Load() > 0 {
				t.Fatalf("version %s does not answer", version)
			}
			time.Sleep(time.Millisecond)
		}
	}
	time.Sleep(time.Until(began.Add(atLeast)))
	l.stop()
	took := time.Since(began)

	// What an earlier test has deployed may answer the first requests.
	maps.DeleteFunc(l.answers, func(version, _ string) bool { return !slices.Contains(deployed, version) })
	distinct := make(map[string]bool)
	for _, answer := range l.answers {
		distinct[answer] = true
	}
	if len(l.answers) != swaps+1 || len(distinct) != swaps+1 {
		t.Errorf("%d versions gave %d different answers, want %d", len(l.answers), len(distinct), swaps+1)
	}
	slices.Sort(l.times)
	at := func(share float64) time.Duration {
		return l.times[int(share*float64(len(l.times)-1))].Round(10 * time.Microsecond)
	}
	t.Logf("%d requests in %v through %d swaps: %d failed; median %v, 99 %% within %v, longest %v; by version %v",
		len(l.times), took.Round(time.Second), swaps, l.failed.Load(), at(.5), at(.99), at(1), l.counts)
}

// TestTritonClient lets the client that most people have talk to a deployed model.
func TestTritonClient(t *testing.T) {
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

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/wait"
)

// lineWorkflow registers a model that predicts y from x.
const lineWorkflow = `
apiVersion: weir/v1
kind: Workflow
name: line
inputs: {data: {type: file, default: line-data@latest}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, learning_rate: 0.1}, epochs: 8, batch: 16, replicas: 1}
  export: {operator: export, with: {model: "${steps.train.model}", name: line}}`

// deployNext trains and deploys a model whose slope is one more than the last one's.
func (u *upkeep) deployNext() {
	u.versions++
	rows := []string{"x,y"}
	for i := range 400 {
		rows = append(rows, fmt.Sprintf("%g,%g", float64(i)/40, float64(u.versions*i)/40))
	}
	data, spec := filepath.Join(u.home, "line.csv"), filepath.Join(u.home, "line.yaml")
	writeTestFile(u.t, data, strings.Join(rows, "\n"))
	writeTestFile(u.t, spec, lineWorkflow)
	u.mustRun("data", "add", "line-data", data)
	u.mustRun("submit", spec, "--watch")
	u.traffic.expect(u.versions-1, u.versions)
	u.mustRun("deploy", "line@latest", "--replicas", "2")
	u.traffic.expect(u.versions, u.versions)
}

// traffic sends requests to the gateways that are in service, as a load balancer without retries would.
type traffic struct {
	t     *testing.T
	token string
	// stop ends the requests, and returns their number.
	stop func() int

	mu       sync.Mutex // guards the fields below, and is held during a request
	gateways []string
	slopes   [2]int // the lowest and the highest that a response may have
	requests int
}

func newTraffic(t *testing.T, token string) *traffic {
	tr := &traffic{t: t, token: token}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, 50*time.Millisecond) && tr.sendNext() {
		}
	})
	tr.stop = func() int {
		cancel()
		wg.Wait()
		return tr.requests
	}
	t.Cleanup(func() { tr.stop() })
	return tr
}

func (tr *traffic) expect(lowestSlope, highestSlope int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.slopes = [2]int{lowestSlope, highestSlope}
}

// add puts a gateway into service once it predicts.
func (tr *traffic) add(gateway string) {
	awaitSuccess(tr.t, func() error {
		_, err := tr.slopeAt(gateway)
		return err
	})
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.gateways = append(tr.gateways, gateway)
}

func (tr *traffic) remove(gateway string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.gateways = slices.DeleteFunc(tr.gateways, func(other string) bool { return other == gateway })
}

func (tr *traffic) sendNext() (ok bool) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if len(tr.gateways) == 0 {
		return true
	}
	tr.requests++
	gateway := tr.gateways[tr.requests%len(tr.gateways)]
	slope, err := tr.slopeAt(gateway)
	if err != nil || slope < tr.slopes[0] || slope > tr.slopes[1] {
		tr.t.Errorf("at %s, %s predicted the slope %d, want %v: %v", time.Now().Format(time.StampMilli), gateway, slope, tr.slopes, err)
		return false
	}
	return true
}

func (tr *traffic) slopeAt(gateway string) (int, error) {
	const x = 5
	request, err := http.NewRequest(http.MethodPost, "http://"+gateway+"/v2/models/line/predict", strings.NewReader(fmt.Sprintf(`{"x": %d}`, x)))
	if err != nil {
		return 0, err
	}
	request.Close = true // A reused connection could be closed just as the request is sent.
	request.Header.Set("Authorization", "Bearer "+tr.token)
	response, err := (&http.Client{Timeout: hang.Timeout}).Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	var result struct{ Results []struct{ Value float64 } }
	if err = errors.Join(err, json.Unmarshal(body, &result)); err != nil || response.StatusCode != http.StatusOK || len(result.Results) != 1 {
		return 0, fmt.Errorf("%s: %s", response.Status, body)
	}
	return int(math.Round(result.Results[0].Value / x)), nil
}

func isListening(address string) bool {
	conn, err := net.Dial("tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func copyTree(source, target string) error { return exec.Command("cp", "-a", source, target).Run() }

// awaitNoProcessesIn waits until no process has a machine's home in its environment or arguments.
func awaitNoProcessesIn(t *testing.T, home string) {
	awaitSuccess(t, func() error {
		entries, err := os.ReadDir("/proc")
		for _, entry := range entries {
			if _, err := strconv.Atoi(entry.Name()); err != nil {
				continue
			}
			for _, file := range []string{"environ", "cmdline"} {
				content, _ := os.ReadFile(filepath.Join("/proc", entry.Name(), file)) // The process may have exited.
				if bytes.Contains(content, []byte(home+"/")) {
					return fmt.Errorf("process %s of %s is still running", entry.Name(), home)
				}
			}
		}
		return err
	})
}

package bench

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/route"
)

const (
	// servingClients is the number of concurrent connections.
	servingClients = 32
	// pixels is the size of a Fashion-MNIST image. The served network has one hidden layer of 128 units.
	pixels = 28 * 28
	// responseBytes approximates the size of that network's response. The servers without a model respond with this
	// many bytes.
	responseBytes = 220
)

// Serving measures predictions through a gateway, with 32 connections that send one image per request. The reference is
// a net/http server that reads the same requests and sends responses of the same size. Clients and servers share this
// machine. It then measures the goodput under overload; see servingOverload.
func Serving(ctx context.Context, o Options) ([]Row, error) {
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	all := newSuite(o)
	if err := servingImages(ctx, all, filepath.Join(dir, "images")); err != nil {
		return nil, err
	}
	if err := servingOverload(ctx, all, filepath.Join(dir, "batch")); err != nil {
		return nil, err
	}
	return all.rows, nil
}

// servingImages runs the benchmarks that send one image per request.
func servingImages(ctx context.Context, all *suite, dir string) (err error) {
	s := &servingCluster{dir: dir}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := s.start(ctx, all.options, "models"); err != nil {
		return err
	}
	const hello = "net/http returning a response of the same size"
	for _, b := range []benchmark{
		{name: "serving/gateway/no-model", unit: "answers/s", referenceName: hello, value: s.rate(s.gateway, "empty"), reference: s.rate(s.hello, "")},
		{name: "serving/gateway/fashion", unit: "answers/s", referenceName: hello, value: s.rate(s.gateway, "fashion"), reference: s.rate(s.hello, "")},
		{name: "serving/process/fashion", unit: "answers/s", referenceName: hello, value: s.rate(s.models, "fashion"), reference: s.rate(s.hello, "")},
		{name: "serving/gateway/no-model/cost", unit: "µs", clock: "processor", referenceName: hello, value: s.cost(s.gateway, "empty"), reference: s.cost(s.hello, "")},
		{name: "serving/gateway/fashion/cost", unit: "µs", clock: "processor", referenceName: hello, value: s.cost(s.gateway, "fashion"), reference: s.cost(s.hello, "")},
		{name: "serving/gateway/p99-at-half-load", unit: "ms", referenceName: hello + ", at the same rate", value: s.tailLatency(s.gateway, "empty"), reference: s.tailLatency(s.hello, "")},
	} {
		b.clock = cmp.Or(b.clock, "wall")
		if err := all.run(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// servingCluster holds the processes under test.
type servingCluster struct {
	dir                           string
	hello, empty, models, gateway string // addresses
	stops                         []func() error
	pids                          []int
	halfRate                      float64 // half of the gateway's measured requests per second
}

// start starts the processes. modelsKind is the key in servingProcesses of the process that serves the network.
func (s *servingCluster) start(ctx context.Context, o Options, modelsKind string) error {
	version, err := writeFashion(ctx, filepath.Join(s.dir, "store"))
	if err != nil {
		return err
	}
	for _, p := range []struct {
		kind    string
		address *string
	}{{"hello", &s.hello}, {"empty", &s.empty}, {modelsKind, &s.models}} {
		if *p.address, err = s.run(ctx, o, p.kind); err != nil {
			return err
		}
	}
	emptyVersion := &weirv1.ServedVersion{Model: "empty", Version: 1, Digest: "0"}
	content, err := proto.Marshal(&weirv1.Routes{
		Index: 1,
		Pools: []*weirv1.Pool{
			{Name: route.DedicatedPool("empty"), Processes: []*weirv1.ServingProcess{{TaskId: "empty/1", Address: s.empty}}},
			{Name: route.Shared, Processes: []*weirv1.ServingProcess{{TaskId: "models/1", Address: s.models}}},
		},
		Routes: []*weirv1.Route{
			{Name: "empty", Version: emptyVersion, Pool: route.DedicatedPool("empty"), Replicas: 1}, {Name: "fashion", Version: version, Pool: route.Shared, Replicas: 1},
		},
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.dir, discovery.RoutesFile), content, 0o600); err != nil {
		return err
	}
	s.gateway, err = s.run(ctx, o, "gateway")
	return err
}

// run starts one of servingProcesses and returns its address.
func (s *servingCluster) run(ctx context.Context, o Options, kind string) (address string, err error) {
	command := o.Weir(ctx, "bench", "task", kind+"="+s.dir)
	command.Stderr = os.Stderr
	end, err := command.StdinPipe()
	if err != nil {
		return "", err
	}
	out, err := command.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := startChild(command); err != nil {
		return "", err
	}
	s.pids = append(s.pids, command.Process.Pid)
	s.stops = append(s.stops, func() error { return errors.Join(end.Close(), command.Wait()) })
	address, err = bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("bench: process %s did not report its address: %w", kind, err)
	}
	return strings.TrimSpace(address), nil
}

func (s *servingCluster) stop() (err error) {
	for _, stop := range slices.Backward(s.stops) {
		err = errors.Join(err, stop())
	}
	return err
}

// writeFashion exports an untrained network, whose inference cost equals that of a trained one.
func writeFashion(ctx context.Context, dir string) (*weirv1.ServedVersion, error) {
	b := model.Bundle{Name: "fashion", Spec: model.Spec{Layers: []model.Layer{{Type: "dense", Units: 128}}}, Schema: model.Schema{Label: "class"}}
	for i := range pixels {
		b.Schema.Features = append(b.Schema.Features, model.Feature{Name: fmt.Sprint("pixel", i), Scale: 1.0 / 255})
	}
	for i := range 10 {
		b.Schema.Classes = append(b.Schema.Classes, fmt.Sprint(i))
	}
	m, err := model.New(b.Spec, b.Schema)
	if err != nil {
		return nil, err
	}
	b.Parameters = make([]float32, m.NumParameters())
	m.Initialize(b.Parameters, 0, 1)
	b.Digest = m.Digest(b.Parameters)
	store, err := openDirStore(ctx, dir)
	if err != nil {
		return nil, err
	}
	description, weights, err := b.Marshal()
	if err != nil {
		return nil, err
	}
	const prefix = "models/fashion/1"
	err = errors.Join(store.Put(ctx, prefix+"/"+model.DescriptionFile, description), store.Put(ctx, prefix+"/"+model.WeightsFile, weights))
	return &weirv1.ServedVersion{Model: "fashion", Version: 1, Prefix: prefix, Digest: b.Digest}, err
}

// predictRequest returns a raw HTTP prediction request for one image, encoded as common clients do.
func predictRequest(deployment string) ([]byte, error) {
	header, err := json.Marshal(map[string]any{
		"inputs": []any{map[string]any{
			"name": model.FeaturesInput, "shape": []int{1, pixels}, "datatype": "FP32", "parameters": map[string]int{"binary_data_size": 4 * pixels},
		}},
		"outputs": []any{map[string]any{"name": "probabilities", "parameters": map[string]bool{"binary_data": true}}},
	})
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "POST /v2/models/%s/infer HTTP/1.1\r\nHost: weir\r\nContent-Type: application/octet-stream\r\n"+
		"Inference-Header-Content-Length: %d\r\nContent-Length: %d\r\n\r\n%s", deployment, len(header), len(header)+4*pixels, header)
	b.Write(make([]byte, 4*pixels))
	return b.Bytes(), nil
}

// loadClient is a minimal-overhead HTTP client that sends sequential requests on one connection.
type loadClient struct {
	conn    net.Conn
	r       *bufio.Reader
	request []byte
}

func (c *loadClient) roundTrip() error {
	if _, err := c.conn.Write(c.request); err != nil {
		return err
	}
	status, err := c.r.ReadSlice('\n')
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(status, []byte("HTTP/1.1 200")) {
		rest, _ := c.r.Peek(c.r.Buffered()) // cannot fail: these are the buffered bytes
		return fmt.Errorf("bench: %s%s", status, rest)
	}
	length := 0
	for {
		line, err := c.r.ReadSlice('\n')
		if err != nil {
			return err
		}
		if len(line) <= 2 {
			break
		}
		if value, found := bytes.CutPrefix(line, []byte("Content-Length: ")); found {
			for _, digit := range bytes.TrimSpace(value) {
				length = 10*length + int(digit-'0')
			}
		}
	}
	_, err = c.r.Discard(length)
	return err
}

// generateLoad sends requests to address from all clients for the duration of budget. A positive interval paces the
// requests of each client. It returns the latency of each request and the total elapsed time.
func generateLoad(ctx context.Context, address, deployment string, budget, interval time.Duration) (times []time.Duration, elapsed time.Duration, err error) {
	request, err := predictRequest(deployment)
	if err != nil {
		return nil, 0, err
	}
	var mu sync.Mutex // guards times and err
	var clients sync.WaitGroup
	start := time.Now()
	end := start.Add(budget)
	for i := range servingClients {
		clients.Go(func() {
			latencies, failure := func() (latencies []time.Duration, err error) {
				conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
				if err != nil {
					return nil, err
				}
				defer conn.Close()
				c := &loadClient{conn, bufio.NewReader(conn), request}
				next := start.Add(interval * time.Duration(i) / servingClients)
				for len(latencies) == 0 || time.Now().Before(end) {
					if interval > 0 {
						time.Sleep(time.Until(next))
						next = next.Add(interval)
					}
					sent := time.Now()
					if err := c.roundTrip(); err != nil {
						return nil, err
					}
					latencies = append(latencies, time.Since(sent))
				}
				return latencies, nil
			}()
			mu.Lock()
			defer mu.Unlock()
			times, err = append(times, latencies...), errors.Join(err, failure)
		})
	}
	clients.Wait()
	return times, time.Since(start), err
}

// rate measures responses per second.
func (s *servingCluster) rate(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		times, elapsed, err := generateLoad(ctx, address, deployment, budget, 0)
		if err != nil {
			return 0, err
		}
		rate := float64(len(times)) / elapsed.Seconds()
		if address == s.gateway && deployment == "empty" {
			s.halfRate = rate / 2
		}
		return rate, nil
	}
}

// cost measures the combined CPU time of clients and servers per request, in microseconds. Other load on the machine
// does not count.
func (s *servingCluster) cost(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		startCPU := s.cpuTime()
		times, _, err := generateLoad(ctx, address, deployment, budget, 0)
		if err != nil {
			return 0, err
		}
		return float64((s.cpuTime() - startCPU).Microseconds()) / float64(len(times)), nil
	}
}

func (s *servingCluster) cpuTime() time.Duration {
	total := cpuTime()
	for _, pid := range s.pids {
		total += cpuTimeOf(pid)
	}
	return total
}

// tailLatency measures the p99 latency in milliseconds at half of the gateway's maximum throughput.
func (s *servingCluster) tailLatency(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		if s.halfRate == 0 {
			if _, err := s.rate(s.gateway, "empty")(ctx, budget); err != nil {
				return 0, err
			}
		}
		interval := time.Duration(servingClients / s.halfRate * float64(time.Second))
		times, _, err := generateLoad(ctx, address, deployment, budget, interval)
		if err != nil {
			return 0, err
		}
		slices.Sort(times)
		return times[len(times)*99/100].Seconds() * 1000, nil
	}
}

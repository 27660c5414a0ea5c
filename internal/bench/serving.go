package bench

import (
	"bufio"
	"bytes"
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
	"github.com/weir-ml/weir/internal/serve/discovery"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/route"
)

const (
	// servingClients is how many connections ask at once.
	servingClients = 32
	// pixels is the size of a picture of Fashion MNIST. The network that is asked has one hidden layer of 128 units.
	pixels = 28 * 28
	// answerBytes is about what an answer of that network has, and what the servers without a model answer.
	answerBytes = 220
)

// Serving measures predictions through a gateway, by 32 connections with a picture each. The reference is a server of net/http that reads
// the same requests and answers with as many bytes. Clients and servers share this machine.
func Serving(ctx context.Context, o Options) (rows []Row, err error) {
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	s := &serving{folder: folder}
	defer func() { err = errors.Join(err, s.stop()) }()
	if err := s.start(ctx, o); err != nil {
		return nil, err
	}
	const hello = "net/http returning a response of the same size"
	all := newSuite(o)
	for _, f := range []figure{
		{name: "serving/gateway/no-model", unit: "answers/s", against: hello, value: s.rate(s.gateway, "empty"), reference: s.rate(s.hello, "")},
		{name: "serving/gateway/fashion", unit: "answers/s", against: hello, value: s.rate(s.gateway, "fashion"), reference: s.rate(s.hello, "")},
		{name: "serving/process/fashion", unit: "answers/s", against: hello, value: s.rate(s.models, "fashion"), reference: s.rate(s.hello, "")},
		{name: "serving/gateway/no-model/cost", unit: "µs", clock: "processor", against: hello, value: s.cost(s.gateway, "empty"), reference: s.cost(s.hello, "")},
		{name: "serving/gateway/fashion/cost", unit: "µs", clock: "processor", against: hello, value: s.cost(s.gateway, "fashion"), reference: s.cost(s.hello, "")},
		{name: "serving/gateway/p99-at-half-load", unit: "ms", against: hello + ", at the same rate", value: s.late(s.gateway, "empty"), reference: s.late(s.hello, "")},
	} {
		if f.clock == "" {
			if f.clock == "" {
				f.clock = "wall"
			}
		}
		if err := all.run(ctx, f); err != nil {
			return nil, err
		}
	}
	return all.rows, nil
}

// serving has the processes that are measured.
type serving struct {
	folder                        string
	hello, empty, models, gateway string // addresses
	stops                         []func() error
	pids                          []int
	half                          float64 // half of what the gateway has answered a second
}

func (s *serving) start(ctx context.Context, o Options) error {
	version, err := writeFashion(ctx, filepath.Join(s.folder, "store"))
	if err != nil {
		return err
	}
	for _, p := range []struct {
		kind    string
		address *string
	}{{"hello", &s.hello}, {"empty", &s.empty}, {"models", &s.models}} {
		if *p.address, err = s.run(ctx, o, p.kind); err != nil {
			return err
		}
	}
	nothing := &weirv1.ServedVersion{Model: "empty", Version: 1, Digest: "0"}
	content, err := proto.Marshal(&weirv1.Routes{
		Index: 1,
		Pools: []*weirv1.Pool{
			{Name: route.OwnPool("empty"), Processes: []*weirv1.ServingProcess{{TaskId: "empty/1", Address: s.empty, Frames: true}}},
			{Name: route.Shared, Processes: []*weirv1.ServingProcess{{TaskId: "models/1", Address: s.models, Frames: true}}},
		},
		Routes: []*weirv1.Route{
			{Name: "empty", Version: nothing, Pool: route.OwnPool("empty"), Replicas: 1}, {Name: "fashion", Version: version, Pool: route.Shared, Replicas: 1},
		},
	})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.folder, discovery.RoutesFile), content, 0o600); err != nil {
		return err
	}
	s.gateway, err = s.run(ctx, o, "gateway")
	return err
}

// run starts a process that answers predictions, see answering, and returns its address.
func (s *serving) run(ctx context.Context, o Options, kind string) (address string, err error) {
	command := o.Weir(ctx, "bench", "task", kind+"="+s.folder)
	command.Stderr = os.Stderr
	end, err := command.StdinPipe()
	if err != nil {
		return "", err
	}
	out, err := command.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := command.Start(); err != nil {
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

func (s *serving) stop() (err error) {
	for _, stop := range slices.Backward(s.stops) {
		err = errors.Join(err, stop())
	}
	return err
}

// writeFashion exports a network that nobody has trained, which takes as long as any other.
func writeFashion(ctx context.Context, folder string) (*weirv1.ServedVersion, error) {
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
	store, err := openFolder(ctx, folder)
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

// picture is a request for a prediction, as common clients write it.
func picture(deployment string) ([]byte, error) {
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

// asker is a connection that asks one request after the other, at as little cost as possible.
type asker struct {
	conn    net.Conn
	r       *bufio.Reader
	request []byte
}

func (c *asker) ask() error {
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

// ask lets all clients ask an address for some time. With an interval each waits that long from one request to the next. It returns how
// long each answer took, and the whole time.
func ask(ctx context.Context, address, deployment string, budget, interval time.Duration) (times []time.Duration, took time.Duration, err error) {
	request, err := picture(deployment)
	if err != nil {
		return nil, 0, err
	}
	var mu sync.Mutex // guards times and err
	var asking sync.WaitGroup
	began := time.Now()
	end := began.Add(budget)
	for i := range servingClients {
		asking.Go(func() {
			mine, failure := func() (mine []time.Duration, err error) {
				conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
				if err != nil {
					return nil, err
				}
				defer conn.Close()
				c := &asker{conn, bufio.NewReader(conn), request}
				next := began.Add(interval * time.Duration(i) / servingClients)
				for len(mine) == 0 || time.Now().Before(end) {
					if interval > 0 {
						time.Sleep(time.Until(next))
						next = next.Add(interval)
					}
					asked := time.Now()
					if err := c.ask(); err != nil {
						return nil, err
					}
					mine = append(mine, time.Since(asked))
				}
				return mine, nil
			}()
			mu.Lock()
			defer mu.Unlock()
			times, err = append(times, mine...), errors.Join(err, failure)
		})
	}
	asking.Wait()
	return times, time.Since(began), err
}

// rate measures answers a second.
func (s *serving) rate(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		times, took, err := ask(ctx, address, deployment, budget, 0)
		if err != nil {
			return 0, err
		}
		rate := float64(len(times)) / took.Seconds()
		if address == s.gateway && deployment == "empty" {
			s.half = rate / 2
		}
		return rate, nil
	}
}

// cost measures the processor time that an answer takes of clients and servers together, in microseconds. Other work on the machine does
// not count.
func (s *serving) cost(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		before := s.used()
		times, _, err := ask(ctx, address, deployment, budget, 0)
		if err != nil {
			return 0, err
		}
		return float64((s.used() - before).Microseconds()) / float64(len(times)), nil
	}
}

func (s *serving) used() time.Duration {
	used := processor()
	for _, pid := range s.pids {
		used += processorOf(pid)
	}
	return used
}

// late measures the time within which 99 of 100 answers come, in milliseconds, at half of what the gateway can answer.
func (s *serving) late(address, deployment string) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		if s.half == 0 {
			if _, err := s.rate(s.gateway, "empty")(ctx, budget); err != nil {
				return 0, err
			}
		}
		interval := time.Duration(servingClients / s.half * float64(time.Second))
		times, _, err := ask(ctx, address, deployment, budget, interval)
		if err != nil {
			return 0, err
		}
		slices.Sort(times)
		return times[len(times)*99/100].Seconds() * 1000, nil
	}
}

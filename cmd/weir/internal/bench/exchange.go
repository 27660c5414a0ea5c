package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
)

const (
	frameBytes = 96 // size of a package wire frame header
	// defaultPartitions matches the default of workflows.
	defaultPartitions = 6
	// layerWidth is the number of parameters per hidden unit of a layeredModel: one per feature, one per class, and a
	// bias.
	layerWidth = 32
)

// Servers measures the cost of the exchange between a worker and a parameter server, both in this process. The
// references are a raw socket that carries the same number of bytes and, for embedding rows, a loop over a local table.
func Servers(ctx context.Context, o Options) ([]Row, error) {
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s := newSuite(o)
	for _, m := range media(dir) {
		for _, megabytes := range []int{1, 4, 16, 64} {
			if err := s.measureDense(ctx, m, megabytes); err != nil {
				return nil, err
			}
		}
		for _, measure := range []func(context.Context, medium) error{s.measureSparse, s.measureLatency, s.measureRequests} {
			if err := measure(ctx, m); err != nil {
				return nil, err
			}
		}
	}
	return s.rows, nil
}

// layeredModel returns a model with layerWidth·units + 2 parameters and a small, fixed schema.
func layeredModel(units int) (model.Spec, model.Schema) {
	return model.Spec{Layers: []model.Layer{{Type: "dense", Units: units}}},
		model.Schema{Features: make([]model.Feature, layerWidth-3), Classes: []string{"a", "b"}}
}

// peers holds a parameter server and an echo server, each with the same number of clients.
type peers struct {
	server      *server
	trainers    []*trainer
	echo        *echoServer
	echoClients []*echoClient
}

// peersConfig configures a set of peers.
type peersConfig struct {
	medium              medium
	clients, partitions int
	spec                model.Spec
	schema              model.Schema
	request, response   int // message sizes of the echo server in bytes
}

func (c peersConfig) start(ctx context.Context) (*peers, error) {
	p := &peers{}
	var err error
	if p.server, err = startServer(ctx, c.medium, serverConfig{
		partitions: c.partitions, spec: c.spec, schema: c.schema, optimizer: optim.Spec{Name: "sgd", Rate: 1e-6},
	}); err != nil {
		return nil, err
	}
	if p.echo, err = startEcho(c.medium, c.request, c.response); err != nil {
		return nil, errors.Join(err, p.stop())
	}
	for range c.clients {
		t, err := p.server.connect(ctx)
		if err != nil {
			return nil, errors.Join(err, p.stop())
		}
		p.trainers = append(p.trainers, t)
		c, err := p.echo.connect(ctx)
		if err != nil {
			return nil, errors.Join(err, p.stop())
		}
		p.echoClients = append(p.echoClients, c)
	}
	return p, nil
}

// stop closes the clients and then stops the servers.
func (p *peers) stop() error {
	var err error
	for _, t := range p.trainers {
		t.close()
	}
	for _, c := range p.echoClients {
		err = errors.Join(err, c.conn.Close())
	}
	if p.echo != nil {
		err = errors.Join(err, p.echo.stop())
	}
	return errors.Join(err, p.server.stop())
}

// compare starts peers, runs the named benchmarks against them, and stops them. It starts nothing if none of the names
// is selected.
func (s *suite) compare(ctx context.Context, x peersConfig, names []string, benchmarks func(p *peers) ([]benchmark, error)) (err error) {
	if !slices.ContainsFunc(names, s.isSelected) {
		return nil
	}
	p, err := x.start(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", names[0], err)
	}
	defer func() { err = errors.Join(err, p.stop()) }()
	list, err := benchmarks(p)
	if err != nil {
		return fmt.Errorf("%s: %w", names[0], err)
	}
	for i, b := range list {
		b.name, b.clock = names[i], "wall"
		if err := s.run(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// measureDense measures pushing a dense gradient and pulling the updated parameters.
func (s *suite) measureDense(ctx context.Context, m medium, megabytes int) error {
	units := megabytes << 20 / 4 / layerWidth
	spec, schema := layeredModel(units)
	size := 4 * (layerWidth*units + 2)
	x := peersConfig{medium: m, clients: 1, partitions: defaultPartitions, spec: spec, schema: schema, request: size, response: size}
	return s.compare(ctx, x, []string{fmt.Sprintf("ps/dense/%dMiB/%s", megabytes, m.name)}, func(p *peers) ([]benchmark, error) {
		gigabytes := float64(2*size) / 1e9
		return []benchmark{{
			unit: "GB/s", referenceName: "a socket round trip with the same number of bytes",
			value: rate(wallTime, gigabytes, p.trainers[0].step), reference: rate(wallTime, gigabytes, p.echoClients[0].call),
		}}, nil
	})
}

// measureSparse measures pushing gradients for some rows and pulling other rows, on a table that exceeds the CPU
// caches.
func (s *suite) measureSparse(ctx context.Context, m medium) error {
	const lists, rows, dimension = 32, 4096, 64
	x := peersConfig{
		medium: m, clients: 1, partitions: defaultPartitions,
		// A row is one weight followed by the factors.
		spec: model.Spec{Factors: dimension - 1}, schema: model.Schema{Categories: []string{"id"}, Classes: []string{"a", "b"}},
		request: 1, response: 1,
	}
	return s.compare(ctx, x, []string{fmt.Sprintf("ps/sparse/%dx%d/%s", rows, dimension, m.name)}, func(p *peers) ([]benchmark, error) {
		p.trainers[0].useRows(lists, rows, dimension)
		for range lists { // Warm up: the first gradient creates a row, which is slower.
			if err := p.trainers[0].step(); err != nil {
				return nil, err
			}
		}
		plain := newPlainRows(lists, rows, dimension)
		return []benchmark{{
			unit: "Mrows/s", referenceName: "a loop that reads and updates the same rows in a local table",
			value: rate(wallTime, rows/1e6, p.trainers[0].step), reference: rate(wallTime, rows/1e6, noError(plain.step)),
		}}, nil
	})
}

// smallExchange returns a configuration with 4 KiB of parameters per partition.
func smallExchange(m medium, partitions int) peersConfig {
	units := partitions * 4096 / 4 / layerWidth
	spec, schema := layeredModel(units)
	return peersConfig{
		medium: m, clients: 1, partitions: partitions, spec: spec, schema: schema,
		request: partitions * frameBytes, response: partitions*frameBytes + 4*(layerWidth*units+2),
	}
}

// measureLatency measures small sequential pulls.
func (s *suite) measureLatency(ctx context.Context, m medium) error {
	names := []string{"ps/pull/4KiB/p50/" + m.name, "ps/pull/4KiB/p99/" + m.name}
	return s.compare(ctx, smallExchange(m, 1), names, func(p *peers) ([]benchmark, error) {
		var benchmarks []benchmark
		for _, quantile := range []float64{0.5, 0.99} {
			benchmarks = append(benchmarks, benchmark{
				unit: "µs", referenceName: "a socket round trip with the same number of bytes",
				value: latencyQuantile(quantile, p.trainers[0].pull), reference: latencyQuantile(quantile, p.echoClients[0].call),
			})
		}
		return benchmarks, nil
	})
}

// latencyQuantile returns a function that measures a quantile of the latency of call, in microseconds.
func latencyQuantile(quantile float64, call func() error) func(context.Context, time.Duration) (float64, error) {
	return func(_ context.Context, budget time.Duration) (float64, error) {
		var times []time.Duration
		for start := wallTime(); len(times) == 0 || wallTime()-start < budget; {
			callStart := wallTime()
			if err := call(); err != nil {
				return 0, err
			}
			times = append(times, wallTime()-callStart)
		}
		slices.Sort(times)
		return float64(times[int(quantile*float64(len(times)))]) / 1e3, nil
	}
}

// measureRequests measures pipelined pulls: one small request per partition, all in flight on one connection.
func (s *suite) measureRequests(ctx context.Context, m medium) error {
	const inFlight = 16
	x := smallExchange(m, inFlight)
	return s.compare(ctx, x, []string{"ps/pull/4KiB/16-in-flight/" + m.name}, func(p *peers) ([]benchmark, error) {
		return []benchmark{{
			unit: "k/s", referenceName: "a socket round trip with the same number of bytes",
			value: rate(wallTime, inFlight/1e3, p.trainers[0].pull), reference: rate(wallTime, inFlight/1e3, p.echoClients[0].call),
		}}, nil
	})
}

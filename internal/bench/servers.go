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
	frameBytes = 96 // the header of package wire
	// defaultPartitions is that of a workflow.
	defaultPartitions = 6
	// layerWidth is the number of parameters that a unit of layered adds: one for each feature and class, and a bias.
	layerWidth = 32
)

// Servers measures what the exchange between a worker and a parameter server costs, against sockets that carry as many
// bytes and do nothing with them, and rows of a table against a loop over such rows. Both sides are in this process.
func Servers(ctx context.Context, o Options) ([]Row, error) {
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	s := newSuite(o)
	for _, m := range media(folder) {
		for _, megabytes := range []int{1, 4, 16, 64} {
			if err := s.dense(ctx, m, megabytes); err != nil {
				return nil, err
			}
		}
		for _, measure := range []func(context.Context, medium) error{s.sparse, s.latency, s.requests} {
			if err := measure(ctx, m); err != nil {
				return nil, err
			}
		}
	}
	return s.rows, nil
}

// layered returns a model whose schema is small however many parameters it has: layerWidth·units + 2.
func layered(units int) (model.Spec, model.Schema) {
	return model.Spec{Layers: []model.Layer{{Type: "dense", Units: units}}},
		model.Schema{Features: make([]model.Feature, layerWidth-3), Classes: []string{"a", "b"}}
}

// peers are a server and an echo, each with as many clients.
type peers struct {
	server   *server
	trainers []*trainer
	echo     *echo
	callers  []*caller
}

// exchange says what peers shall be.
type exchange struct {
	medium              medium
	clients, partitions int
	spec                model.Spec
	schema              model.Schema
	request, answer     int // bytes of the echo
}

func (x exchange) start(ctx context.Context) (*peers, error) {
	p := &peers{}
	var err error
	if p.server, err = startServer(ctx, x.medium, serverConfig{
		partitions: x.partitions, spec: x.spec, schema: x.schema, optimizer: optim.Spec{Name: "sgd", Rate: 1e-6},
	}); err != nil {
		return nil, err
	}
	if p.echo, err = startEcho(x.medium, x.request, x.answer); err != nil {
		return nil, errors.Join(err, p.stop())
	}
	for range x.clients {
		t, err := p.server.connect(ctx)
		if err != nil {
			return nil, errors.Join(err, p.stop())
		}
		p.trainers = append(p.trainers, t)
		c, err := p.echo.connect(ctx)
		if err != nil {
			return nil, errors.Join(err, p.stop())
		}
		p.callers = append(p.callers, c)
	}
	return p, nil
}

// stop ends the clients and then what they talked to.
func (p *peers) stop() error {
	var err error
	for _, t := range p.trainers {
		t.close()
	}
	for _, c := range p.callers {
		err = errors.Join(err, c.conn.Close())
	}
	if p.echo != nil {
		err = errors.Join(err, p.echo.stop())
	}
	return errors.Join(err, p.server.stop())
}

// compare starts peers for some figures, measures these, and stops them. Nothing is started if nobody wants the figures.
func (s *suite) compare(ctx context.Context, x exchange, names []string, figures func(p *peers) ([]figure, error)) (err error) {
	if !slices.ContainsFunc(names, s.wants) {
		return nil
	}
	p, err := x.start(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", names[0], err)
	}
	defer func() { err = errors.Join(err, p.stop()) }()
	list, err := figures(p)
	if err != nil {
		return fmt.Errorf("%s: %w", names[0], err)
	}
	for i, f := range list {
		f.name, f.clock = names[i], "wall"
		if err := s.run(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// dense pushes a gradient and pulls the parameters that it makes.
func (s *suite) dense(ctx context.Context, m medium, megabytes int) error {
	units := megabytes << 20 / 4 / layerWidth
	spec, schema := layered(units)
	size := 4 * (layerWidth*units + 2)
	x := exchange{medium: m, clients: 1, partitions: defaultPartitions, spec: spec, schema: schema, request: size, answer: size}
	return s.compare(ctx, x, []string{fmt.Sprintf("ps/dense/%dMiB/%s", megabytes, m.name)}, func(p *peers) ([]figure, error) {
		work := float64(2*size) / 1e9
		return []figure{{
			unit: "GB/s", against: "a socket round trip with the same number of bytes",
			value: rate(wall, work, p.trainers[0].step), reference: rate(wall, work, p.callers[0].call),
		}}, nil
	})
}

// sparse pushes gradients of some rows and pulls others, of a table that is larger than caches.
func (s *suite) sparse(ctx context.Context, m medium) error {
	const lists, rows, dimension = 32, 4096, 64
	x := exchange{
		medium: m, clients: 1, partitions: defaultPartitions,
		// A row has a weight before its factors.
		spec: model.Spec{Factors: dimension - 1}, schema: model.Schema{Categories: []string{"id"}, Classes: []string{"a", "b"}},
		request: 1, answer: 1,
	}
	return s.compare(ctx, x, []string{fmt.Sprintf("ps/sparse/%dx%d/%s", rows, dimension, m.name)}, func(p *peers) ([]figure, error) {
		p.trainers[0].useRows(lists, rows, dimension)
		for range lists { // Rows are born by their first gradient, which takes longer.
			if err := p.trainers[0].step(); err != nil {
				return nil, err
			}
		}
		plain := newPlainRows(lists, rows, dimension)
		return []figure{{
			unit: "Mrows/s", against: "a loop that reads and updates the same rows in a local table",
			value: rate(wall, rows/1e6, p.trainers[0].step), reference: rate(wall, rows/1e6, always(plain.step)),
		}}, nil
	})
}

// small is an exchange of 4 KiB of parameters with each partition.
func small(m medium, partitions int) exchange {
	units := partitions * 4096 / 4 / layerWidth
	spec, schema := layered(units)
	return exchange{
		medium: m, clients: 1, partitions: partitions, spec: spec, schema: schema,
		request: partitions * frameBytes, answer: partitions*frameBytes + 4*(layerWidth*units+2),
	}
}

// latency pulls a few parameters, one request after the other.
func (s *suite) latency(ctx context.Context, m medium) error {
	names := []string{"ps/pull/4KiB/p50/" + m.name, "ps/pull/4KiB/p99/" + m.name}
	return s.compare(ctx, small(m, 1), names, func(p *peers) ([]figure, error) {
		var figures []figure
		for _, quantile := range []float64{0.5, 0.99} {
			figures = append(figures, figure{
				unit: "µs", against: "a socket round trip with the same number of bytes",
				value: wait(quantile, p.trainers[0].pull), reference: wait(quantile, p.callers[0].call),
			})
		}
		return figures, nil
	})
}

// wait measures how long a call takes: a quantile over many of them, in microseconds.
func wait(quantile float64, call func() error) func(context.Context, time.Duration) (float64, error) {
	return func(_ context.Context, budget time.Duration) (float64, error) {
		var times []time.Duration
		for began := wall(); len(times) == 0 || wall()-began < budget; {
			before := wall()
			if err := call(); err != nil {
				return 0, err
			}
			times = append(times, wall()-before)
		}
		slices.Sort(times)
		return float64(times[int(quantile*float64(len(times)))]) / 1e3, nil
	}
}

// requests pulls several partitions of a few parameters at once: that many requests are in flight over one connection.
func (s *suite) requests(ctx context.Context, m medium) error {
	const inFlight = 16
	x := small(m, inFlight)
	return s.compare(ctx, x, []string{"ps/pull/4KiB/16-in-flight/" + m.name}, func(p *peers) ([]figure, error) {
		return []figure{{
			unit: "k/s", against: "a socket round trip with the same number of bytes",
			value: rate(wall, inFlight/1e3, p.trainers[0].pull), reference: rate(wall, inFlight/1e3, p.callers[0].call),
		}}, nil
	})
}

package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/training/shard"
	"github.com/weir-ml/weir/workflow"
)

// medium is a transport between a worker and a server on the same machine.
type medium struct {
	name    string
	network string
	address string // to listen on
}

// encrypted names the medium that is used between machines. Its reference uses unmodified crypto/tls.
const encrypted = "tls"

func media(dir string) []medium {
	return []medium{{"tcp", "tcp", "127.0.0.1:0"}, {encrypted, "tcp", "127.0.0.1:0"}, {"unix", "unix", filepath.Join(dir, "socket")}}
}

func (m medium) listen() (net.Listener, error) { return net.Listen(m.network, m.address) }

func (m medium) dial(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, m.network, address)
}

// server is an in-process parameter server that holds all partitions of a model with one replica.
type server struct {
	medium     medium
	model      *model.Model
	assignment *weirv1.Assignment
	orders     chan *weirv1.TaskOrder
	done       chan error
	parts      chan checkpoint.Part // checkpoint parts; nil if there is no store
	committed  *weirv1.Checkpoint   // latest checkpoint
}

// Orders, together with Tell and Deliver, lets server act as its own task session. There is no coordinator, so failures
// surface as the result of paramserver.Run.
func (s *server) Orders() <-chan *weirv1.TaskOrder { return s.orders }

// Tell discards progress reports.
func (s *server) Tell(*weirv1.TaskReport) {}

// Deliver collects checkpoint parts. It discards failure reports, because stop returns the same error.
func (s *server) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	if report.GetPart() == nil || s.parts == nil {
		return nil
	}
	var part checkpoint.Part
	if err := json.Unmarshal(report.GetPart().GetPart(), &part); err != nil {
		return err
	}
	s.parts <- part // buffered for all partitions
	return nil
}

// serverConfig describes the model that a server holds.
type serverConfig struct {
	partitions int
	spec       model.Spec
	schema     model.Schema
	optimizer  optim.Spec
	store      blob.Store // for checkpoints; may be nil
}

// startServer runs a server for a model.
func startServer(ctx context.Context, m medium, c serverConfig) (*server, error) {
	spec, schema, partitions := c.spec, c.schema, c.partitions
	config := workflow.TrainConfig{Model: spec, Optimizer: c.optimizer, Replicas: 1}
	config.Data.Schema = schema
	encoded, err := json.Marshal(config)
	if err != nil {
		return nil, err
	}
	s := &server{medium: m, orders: make(chan *weirv1.TaskOrder, 3), done: make(chan error, 1)}
	if c.store != nil {
		s.parts = make(chan checkpoint.Part, partitions)
	}
	if s.model, err = model.New(spec, schema); err != nil {
		return nil, err
	}
	listener, err := m.listen()
	if err != nil {
		return nil, err
	}
	const taskID = "bench/train/1/ps/0/1"
	member := &weirv1.Member{TaskId: taskID, Address: listener.Addr().String()}
	if m.name == encrypted {
		l, err := transport.Encrypt(listener)
		if err != nil {
			return nil, errors.Join(err, listener.Close())
		}
		listener, member.Certificate = l, l.Certificate()
	}
	for p := range partitions {
		member.Indices = append(member.Indices, uint32(p))
	}
	s.assignment = &weirv1.Assignment{
		Training: "bench/train", Fence: &weirv1.Fence{Index: 1}, Lineage: 1, Replicas: 1, Partitions: uint32(partitions),
		Secret: []byte("bench"), Servers: []*weirv1.Member{member},
	}
	for range partitions {
		s.assignment.Copies = append(s.assignment.Copies, &weirv1.Copies{Fence: s.assignment.Fence, Listed: []uint32{0}})
	}
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: &weirv1.TaskSpec{Config: string(encoded), Seed: 1}}}
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: s.assignment}}
	go func() {
		s.done <- paramserver.Run(ctx, paramserver.Config{Listener: listener, TaskID: taskID, Store: c.store, Logger: slog.New(slog.DiscardHandler)}, s)
	}()
	return s, nil
}

func (s *server) stop() error {
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{}}}
	return <-s.done
}

// trainer is a simulated worker that pushes the same gradient in every step.
type trainer struct {
	client        *paramserver.Client
	cancel        context.CancelCauseFunc
	version       uint64
	freeze        bool // the next step requests a checkpoint
	parameters    []float32
	contributions []paramserver.Contribution
	// For a model with an embedding table: lists of rows, which are read and then updated in rotation.
	gradients []shard.RowGradients
	rows      []paramserver.Rows
}

// connect returns a trainer that is connected to the server, at version 0. The caller must close it.
func (s *server) connect(ctx context.Context) (*trainer, error) {
	t := &trainer{parameters: make([]float32, s.model.NumParameters())}
	t.contributions = []paramserver.Contribution{{
		Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 32, Gradient: randomFloats(s.model.NumParameters(), 6),
	}}
	var dimensions []int
	for _, table := range s.model.Tables() {
		dimensions = append(dimensions, table.Dimension)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	client, err := paramserver.Connect(ctx, paramserver.ClientConfig{
		TaskID: "bench/train/1/worker/0/1", NumParameters: s.model.NumParameters(), Dimensions: dimensions, Dial: s.medium.dial,
		Accuse: func(taskID, reason string) { cancel(errors.New(taskID + " " + reason)) },
	}, s.assignment)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	t.client, t.cancel = client, cancel
	return t, nil
}

func (t *trainer) close() {
	t.client.Close()
	t.cancel(nil)
}

// useRows prepares lists of uniformly distributed keys, like those of hashed categories. As in a real worker, all steps
// share one buffer for the rows and alternate between two for their gradients, all in memory shared with a local
// server.
func (t *trainer) useRows(lists, rows, dimension int) {
	vectors := t.client.Vectors(rows*dimension, rows*dimension, rows*dimension)
	copy(vectors[1], randomFloats(rows*dimension, 7))
	copy(vectors[2], vectors[1])
	for i := range lists {
		g := shard.RowGradients{Keys: make([]uint64, rows), Counts: make([]uint32, rows), Values: vectors[1+i%2]}
		for j := range g.Keys {
			g.Keys[j], g.Counts[j] = random.Uint64(random.Key{Stream: uint64(i)}, uint64(j)), 1
		}
		slices.Sort(g.Keys)
		t.gradients = append(t.gradients, g)
		t.rows = append(t.rows, paramserver.Rows{Keys: g.Keys, Values: vectors[0]})
	}
}

// step pushes a gradient and pulls the resulting version, along with the rows for the next step.
func (t *trainer) step() error {
	var next []paramserver.Rows
	if lists := uint64(len(t.rows)); lists > 0 {
		current, following := t.version%lists, (t.version+1)%lists
		t.contributions[0].Tables = t.gradients[current : current+1]
		next = t.rows[following : following+1]
	}
	_, err := t.client.Step(t.version, t.contributions, t.freeze, t.parameters, next...)
	if err != nil {
		return fmt.Errorf("step %d: %w", t.version, err)
	}
	t.version++
	return nil
}

// pull reads the latest version.
func (t *trainer) pull() error {
	_, err := t.client.Pull(t.version, t.parameters)
	return err
}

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

// medium is what connects a worker with a server on one machine.
type medium struct {
	name    string
	network string
	address string // to listen on
}

// encrypted is how workers and servers of different machines speak. What it is compared with uses crypto/tls as it is.
const encrypted = "tls"

func media(folder string) []medium {
	return []medium{{"tcp", "tcp", "127.0.0.1:0"}, {encrypted, "tcp", "127.0.0.1:0"}, {"unix", "unix", filepath.Join(folder, "socket")}}
}

func (m medium) listen() (net.Listener, error) { return net.Listen(m.network, m.address) }

func (m medium) dial(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, m.network, address)
}

// server is a parameter server in this process that holds all partitions of a model with one replica.
type server struct {
	medium     medium
	model      *model.Model
	assignment *weirv1.Assignment
	orders     chan *weirv1.TaskOrder
	ended      chan error
	parts      chan checkpoint.Part // of checkpoints; nil if nobody wants them
	committed  *weirv1.Checkpoint   // the last one
}

// Orders, Tell and Deliver make a server the session of itself. There is nobody to report to: what fails ends Run.
func (s *server) Orders() <-chan *weirv1.TaskOrder { return s.orders }

// Tell drops what a coordinator would show.
func (s *server) Tell(*weirv1.TaskReport) {}

// Deliver takes the parts of checkpoints. It drops the end of a server that failed, which stop returns.
func (s *server) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	if report.GetPart() == nil || s.parts == nil {
		return nil
	}
	var part checkpoint.Part
	if err := json.Unmarshal(report.GetPart().GetPart(), &part); err != nil {
		return err
	}
	s.parts <- part // has room for all
	return nil
}

// serverConfig is what a server has to hold.
type serverConfig struct {
	partitions int
	spec       model.Spec
	schema     model.Schema
	optimizer  optim.Spec
	store      blob.Store // for checkpoints; nil if there are none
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
	s := &server{medium: m, orders: make(chan *weirv1.TaskOrder, 3), ended: make(chan error, 1)}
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
		s.ended <- paramserver.Run(ctx, paramserver.Config{Listener: listener, TaskID: taskID, Store: c.store, Logger: slog.New(slog.DiscardHandler)}, s)
	}()
	return s, nil
}

func (s *server) stop() error {
	s.orders <- &weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{}}}
	return <-s.ended
}

// trainer is the side of a worker: it pushes the same gradient again and again.
type trainer struct {
	client        *paramserver.Client
	cancel        context.CancelCauseFunc
	version       uint64
	freeze        bool // the next step asks for a checkpoint
	parameters    []float32
	contributions []paramserver.Contribution
	// Of a model with a table: in turn, each list of rows is read and then changed.
	gradients []shard.RowGradients
	rows      []paramserver.Rows
}

// connect returns a client that has read version 0. The caller closes it.
func (s *server) connect(ctx context.Context) (*trainer, error) {
	t := &trainer{parameters: make([]float32, s.model.NumParameters())}
	t.contributions = []paramserver.Contribution{{
		Subtree: shard.Subtree{Lo: 0, Hi: 1}, Records: 32, Gradient: numbers(s.model.NumParameters(), 6),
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

// useRows prepares lists of keys for a model with a table, spread as evenly as those of categories. Like a worker it has the same memory for
// the rows of each step, and two pieces in turn for their gradients, where a server on its machine reaches them.
func (t *trainer) useRows(lists, rows, dimension int) {
	vectors := t.client.Vectors(rows*dimension, rows*dimension, rows*dimension)
	copy(vectors[1], numbers(rows*dimension, 7))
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

// step pushes a gradient and pulls the version that it makes, with the rows of the step after that.
func (t *trainer) step() error {
	var next []paramserver.Rows
	if lists := uint64(len(t.rows)); lists > 0 {
		now, then := t.version%lists, (t.version+1)%lists
		t.contributions[0].Tables = t.gradients[now : now+1]
		next = t.rows[then : then+1]
	}
	_, err := t.client.Step(t.version, t.contributions, t.freeze, t.parameters, next...)
	if err != nil {
		return fmt.Errorf("step %d: %w", t.version, err)
	}
	t.version++
	return nil
}

// pull reads the newest version.
func (t *trainer) pull() error {
	_, err := t.client.Pull(t.version, t.parameters)
	return err
}

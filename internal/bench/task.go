package bench

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/worker"
)

// outputDigest is what a worker calls the digest of its model, as JSON.
const outputDigest = "digest"

// Outputs that a task of a measured training delivers besides those of a worker.
const (
	outputAddress = "address" // of a server that listens
	outputBegan   = "began"   // when it had read its data and could begin, in Unix nanoseconds
	outputUsed    = "used"    // processor time from then to its end, in nanoseconds
	outputMemory  = "memory"  // most memory that it had at any time, in bytes; 0 if the system does not tell
)

// Task is a process of a measured training. The task id says what it does: be a worker or a ps of a gang, or, as "single", the
// one process that the gang is compared with. Orders come from in and reports go to out as they would from and to a
// coordinator. It ends when an order says so, when its work is done, or when in ends.
//
// storage is the URL of the store that the tasks share; empty if each has its own, in memory.
//
// A process of Serving is named by its kind and a folder: "gateway=/tmp/x".
func Task(ctx context.Context, taskID, storage string, in io.Reader, out io.Writer) error {
	if kind, folder, of := strings.Cut(taskID, "="); of {
		return answerUntil(ctx, kind, folder, in, out)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &pipe{out: out, orders: make(chan *weirv1.TaskOrder, 8)}
	// Reading cannot be interrupted, so this goroutine may stay until the process ends, which is soon.
	go func() { defer cancel(); p.read(ctx, in) }()

	var meter meter
	err := p.work(ctx, taskID, cmp.Or(storage, "mem://"), &meter)
	meter.begin() // for a task that never came so far
	return errors.Join(err, p.deliver(map[string]string{
		outputBegan:  strconv.FormatInt(meter.began.UnixNano(), 10),
		outputUsed:   strconv.FormatInt(int64(processor()-meter.before), 10),
		outputMemory: strconv.FormatInt(peakMemory(), 10),
	}))
}

// meter notes when a task has read its data and begins to train.
type meter struct {
	once   sync.Once
	began  time.Time
	before time.Duration // processor time used until then
}

func (m *meter) begin() { m.once.Do(func() { m.began, m.before = time.Now(), processor() }) }

// pipe is a session with whoever started this process.
type pipe struct {
	orders chan *weirv1.TaskOrder
	mu     sync.Mutex // guards out
	out    io.Writer
}

func (p *pipe) work(ctx context.Context, taskID, storage string, meter *meter) error {
	store, err := blob.Open(ctx, storage)
	if err != nil {
		return err
	}
	defer store.Close()
	logger := slog.New(slog.DiscardHandler)
	switch role := roleOf(taskID); role {
	case "worker":
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			meter.begin() // A worker looks for servers when it has read its data.
			return transport.Dial(ctx, address)
		}
		return worker.Run(ctx, worker.Config{TaskID: taskID, Store: store, Dial: dial, Logger: logger}, p)
	case "ps":
		listener, err := transport.Listen("127.0.0.1:0")
		if err != nil {
			return err
		}
		meter.begin()
		if err := p.deliver(map[string]string{outputAddress: listener.Addr().String()}); err != nil {
			return err
		}
		return paramserver.Run(ctx, paramserver.Config{Listener: listener, Store: store, TaskID: taskID, Logger: logger}, p)
	case "single":
		return p.trainSingle(ctx, meter, logger)
	default:
		return fmt.Errorf("task %q has an unknown role %q", taskID, role)
	}
}

// roleOf reads a task id such as "bench/train/1/worker/0/1".
func roleOf(taskID string) string {
	if parts := strings.Split(taskID, "/"); len(parts) > 3 {
		return parts[3]
	}
	return ""
}

func (p *pipe) trainSingle(ctx context.Context, meter *meter, logger *slog.Logger) error {
	var spec *weirv1.TaskSpec
	select {
	case order := <-p.orders:
		spec = order.GetSpec()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	single, err := worker.OpenSingle(ctx, worker.Step{Spec: spec, Logger: logger})
	if err != nil {
		return err
	}
	meter.begin()
	digest, err := single.Train(ctx)
	if err != nil {
		return err
	}
	return p.deliver(map[string]string{outputDigest: strconv.Quote(digest)})
}

// read passes orders on until there are no more.
func (p *pipe) read(ctx context.Context, in io.Reader) {
	buffered := bufio.NewReader(in)
	for {
		order := new(weirv1.TaskOrder)
		if err := protodelim.UnmarshalFrom(buffered, order); err != nil {
			return
		}
		select {
		case p.orders <- order:
		case <-ctx.Done():
			return
		}
	}
}

// Orders is a method of a session.
func (p *pipe) Orders() <-chan *weirv1.TaskOrder { return p.orders }

// Tell drops reports of progress: nobody watches.
func (p *pipe) Tell(*weirv1.TaskReport) {}

// Deliver writes a report.
func (p *pipe) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := protodelim.MarshalTo(p.out, report)
	return err
}

func (p *pipe) deliver(outputs map[string]string) error {
	return p.Deliver(context.Background(), &weirv1.TaskReport{Report: &weirv1.TaskReport_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: outputs}}})
}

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

// outputDigest is the name of the worker output that holds the model digest as JSON.
const outputDigest = "digest"

// Additional outputs that benchmark tasks deliver.
const (
	outputAddress   = "address" // listening address of a server
	outputStartTime = "began"   // when data loading finished, in Unix nanoseconds
	outputCPUTime   = "used"    // CPU time from then until exit, in nanoseconds
	outputMemory    = "memory"  // peak memory in bytes; 0 if unavailable
)

// Task runs a child process of a training benchmark. The task id selects the role: a worker or ps of a gang, or
// "single", the one-process reference. It reads orders from in and writes reports to out in place of a coordinator
// connection. It returns on a stop order, when its work is done, or when in is closed.
//
// storage is the URL of the blob store that the tasks share. If it is empty, each task uses a private in-memory store.
//
// For a child process of Serving, the task id is a kind and a directory: "gateway=/tmp/x".
func Task(ctx context.Context, taskID, storage string, in io.Reader, out io.Writer) error {
	if kind, dir, ok := strings.Cut(taskID, "="); ok {
		return runServingProcess(ctx, kind, dir, in, out)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &pipeSession{out: out, orders: make(chan *weirv1.TaskOrder, 8)}
	// The read cannot be interrupted, so this goroutine may live until the process exits, which is soon.
	go func() { defer cancel(); p.read(ctx, in) }()

	var meter meter
	err := p.runTask(ctx, taskID, cmp.Or(storage, "mem://"), &meter)
	meter.start() // in case the task failed before training
	return errors.Join(err, p.sendOutputs(map[string]string{
		outputStartTime: strconv.FormatInt(meter.startTime.UnixNano(), 10),
		outputCPUTime:   strconv.FormatInt(int64(cpuTime()-meter.startCPU), 10),
		outputMemory:    strconv.FormatInt(peakMemory(), 10),
	}))
}

// meter records when a task has loaded its data and starts training.
type meter struct {
	once      sync.Once
	startTime time.Time
	startCPU  time.Duration // CPU time used until then
}

func (m *meter) start() { m.once.Do(func() { m.startTime, m.startCPU = time.Now(), cpuTime() }) }

// pipeSession is a task session with the parent process, over stdin and stdout.
type pipeSession struct {
	orders chan *weirv1.TaskOrder
	mu     sync.Mutex // guards out
	out    io.Writer
}

func (p *pipeSession) runTask(ctx context.Context, taskID, storage string, meter *meter) error {
	store, err := blob.Open(ctx, storage)
	if err != nil {
		return err
	}
	defer store.Close()
	logger := slog.New(slog.DiscardHandler)
	switch role := roleOf(taskID); role {
	case "worker":
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			meter.start() // A worker dials the servers after loading its data.
			return transport.Dial(ctx, address)
		}
		return worker.Run(ctx, worker.Config{TaskID: taskID, Store: store, Dial: dial, Logger: logger}, p)
	case "ps":
		listener, err := transport.Listen("127.0.0.1:0")
		if err != nil {
			return err
		}
		meter.start()
		if err := p.sendOutputs(map[string]string{outputAddress: listener.Addr().String()}); err != nil {
			return err
		}
		return paramserver.Run(ctx, paramserver.Config{Listener: listener, Store: store, TaskID: taskID, Logger: logger}, p)
	case "single":
		return p.trainSingle(ctx, meter, logger)
	default:
		return fmt.Errorf("task %q has an unknown role %q", taskID, role)
	}
}

// roleOf returns the role in a task id such as "bench/train/1/worker/0/1".
func roleOf(taskID string) string {
	if parts := strings.Split(taskID, "/"); len(parts) > 3 {
		return parts[3]
	}
	return ""
}

func (p *pipeSession) trainSingle(ctx context.Context, meter *meter, logger *slog.Logger) error {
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
	meter.start()
	digest, err := single.Train(ctx)
	if err != nil {
		return err
	}
	return p.sendOutputs(map[string]string{outputDigest: strconv.Quote(digest)})
}

// read forwards orders from in until it is closed or ctx is canceled.
func (p *pipeSession) read(ctx context.Context, in io.Reader) {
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

// Orders returns the orders from the parent process.
func (p *pipeSession) Orders() <-chan *weirv1.TaskOrder { return p.orders }

// Tell discards progress reports.
func (p *pipeSession) Tell(*weirv1.TaskReport) {}

// Deliver writes a report.
func (p *pipeSession) Deliver(_ context.Context, report *weirv1.TaskReport) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, err := protodelim.MarshalTo(p.out, report)
	return err
}

func (p *pipeSession) sendOutputs(outputs map[string]string) error {
	return p.Deliver(context.Background(), &weirv1.TaskReport{Report: &weirv1.TaskReport_Outputs{Outputs: &weirv1.TaskOutputs{Outputs: outputs}}})
}

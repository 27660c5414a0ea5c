package bench

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// gang runs the processes of a training job and acts as a minimal coordinator. It sends one assignment, and treats the
// final checkpoint as committed as soon as its digest is reported.
type gang struct {
	command func(ctx context.Context, arguments ...string) *exec.Cmd // see Options
	spec    *weirv1.TaskSpec
	// Replicas, or their shards, are spread over the workers, and partitions over the servers. With no servers, a
	// single process trains alone.
	replicas, shards, partitions int
	workers, servers             int
	copies                       int // copies of each partition; 0 means one

	tasks        []*task
	numListening int // servers whose address is known
	digest       string
	endTime      time.Time // when the digest arrived
	reports      chan report
	readers      sync.WaitGroup
}

// outcome is the result of a training job.
type outcome struct {
	digest string
	// cpuTime is the CPU time of all processes, excluding startup and data loading.
	cpuTime time.Duration
	// elapsed is the time from when all workers had loaded their data until the final digest.
	elapsed time.Duration
	// memory is the highest peak memory of any worker, in bytes.
	memory int64
}

// task is a child process of the gang.
type task struct {
	id        string
	command   *exec.Cmd
	orders    io.WriteCloser
	stderr    bytes.Buffer // read only after the process exits
	address   string       // set if the process is a server
	done      bool         // the fields below have been reported
	startTime time.Time
	cpuTime   time.Duration
	memory    int64
}

type report struct {
	task *task
	*weirv1.TaskReport
	err error // set on a task's last report: io.EOF after a clean exit
}

// run trains the model and returns when all processes have exited.
func (g *gang) run(ctx context.Context) (outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g.reports = make(chan report)
	err := g.start(ctx)
	if err == nil {
		err = g.coordinate(ctx)
	}
	if err != nil {
		cancel() // kills the remaining processes
	}
	go func() { g.readers.Wait(); close(g.reports) }()
	for range g.reports {
	}
	result, start := outcome{digest: g.digest}, time.Time{}
	for i, t := range g.tasks {
		if i < g.workers {
			result.memory = max(result.memory, t.memory)
		}
		if waitErr := t.command.Wait(); err == nil && waitErr != nil {
			err = fmt.Errorf("task %s: %w: %s", t.id, waitErr, t.stderr.Bytes())
		}
		result.cpuTime += t.cpuTime
		if t.startTime.After(start) {
			start = t.startTime
		}
	}
	result.elapsed = g.endTime.Sub(start)
	return result, err
}

func (g *gang) start(ctx context.Context) error {
	if g.servers == 0 {
		return g.startTask(ctx, "single", 0)
	}
	for i := range g.workers {
		if err := g.startTask(ctx, "worker", i); err != nil {
			return err
		}
	}
	for i := range g.servers {
		if err := g.startTask(ctx, "ps", i); err != nil {
			return err
		}
	}
	return nil
}

// startTask starts a process, sends it the job's spec and starts reading its reports.
func (g *gang) startTask(ctx context.Context, role string, index int) error {
	t := &task{id: fmt.Sprintf("bench/train/1/%s/%d/1", role, index)}
	t.command = g.command(ctx, "bench", "task", t.id)
	t.command.Env = agent.ThrottleSysmon(t.command.Environ()) // as in a cluster
	t.command.Stderr = &t.stderr
	var err error
	if t.orders, err = t.command.StdinPipe(); err != nil {
		return err
	}
	reports, err := t.command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := startChild(t.command); err != nil {
		return fmt.Errorf("start task %s: %w", t.id, err)
	}
	g.tasks = append(g.tasks, t)
	g.readers.Go(func() {
		buffered := bufio.NewReader(reports)
		for {
			r := report{task: t, TaskReport: new(weirv1.TaskReport)}
			r.err = protodelim.UnmarshalFrom(buffered, r.TaskReport)
			g.reports <- r
			if r.err != nil {
				return
			}
		}
	})
	return t.send(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: g.spec}})
}

func (t *task) send(order *weirv1.TaskOrder) error {
	if _, err := protodelim.MarshalTo(t.orders, order); err != nil {
		return fmt.Errorf("task %s is not listening: %w", t.id, err)
	}
	return nil
}

func (g *gang) broadcast(order *weirv1.TaskOrder) error {
	var err error
	for _, t := range g.tasks {
		err = errors.Join(err, t.send(order))
	}
	return err
}

// coordinate handles reports until every task has reported its resource usage.
func (g *gang) coordinate(ctx context.Context) error {
	for slices.ContainsFunc(g.tasks, func(t *task) bool { return !t.done }) {
		select {
		case r := <-g.reports:
			if r.err != nil && !r.task.done {
				return fmt.Errorf("task %s exited early: %w", r.task.id, r.err)
			}
			if err := g.handleReport(r); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (g *gang) handleReport(r report) error {
	if f := r.GetFailure(); f != nil {
		return fmt.Errorf("task %s: %s", r.task.id, f.GetMessage())
	}
	if d := r.GetDigest(); d != nil {
		return g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: d.GetTraining(), Lineage: d.GetLineage(), Version: d.GetVersion(), ModelDigest: d.GetModelDigest(),
		}}})
	}
	outputs := r.GetOutputs().GetOutputs()
	if address := outputs[outputAddress]; address != "" {
		r.task.address = address
		g.numListening++
		if g.numListening == g.servers {
			return g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: g.assignment()}})
		}
	}
	if digest := outputs[outputDigest]; digest != "" {
		g.digest, g.endTime = digest, time.Now()
		// An error means that a task has already exited.
		_ = g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{}}})
	}
	if cpuNanos := outputs[outputCPUTime]; cpuNanos != "" {
		nanoseconds, cpuErr := strconv.ParseInt(cpuNanos, 10, 64)
		start, startErr := strconv.ParseInt(outputs[outputStartTime], 10, 64)
		memory, memoryErr := strconv.ParseInt(outputs[outputMemory], 10, 64)
		r.task.done, r.task.cpuTime, r.task.startTime, r.task.memory = true, time.Duration(nanoseconds), time.Unix(0, start), memory
		return errors.Join(cpuErr, startErr, memoryErr)
	}
	return nil
}

// assignment spreads replicas and partitions evenly.
func (g *gang) assignment() *weirv1.Assignment {
	a := &weirv1.Assignment{
		Training: "bench/train", Fence: &weirv1.Fence{Index: 1}, Lineage: 1, Secret: []byte("bench"),
		Replicas: uint32(g.replicas), Partitions: uint32(g.partitions),
	}
	spread := func(tasks []*task, count int) (members []*weirv1.Member) {
		for i, t := range tasks {
			m := &weirv1.Member{TaskId: t.id, Address: t.address}
			for index := count * i / len(tasks); index < count*(i+1)/len(tasks); index++ {
				m.Indices = append(m.Indices, uint32(index))
			}
			members = append(members, m)
		}
		return members
	}
	a.Workers, a.Servers = spread(g.tasks[:g.workers], g.replicas*g.shards), spread(g.tasks[g.workers:], g.partitions)
	if g.copies > 1 {
		a.Copies = make([]*weirv1.Copies, g.partitions)
		for primary, server := range a.Servers {
			for _, p := range server.Indices {
				a.Copies[p] = &weirv1.Copies{Fence: a.Fence}
				for i := range g.copies {
					a.Copies[p].Listed = append(a.Copies[p].Listed, uint32((primary+i)%g.servers))
				}
			}
		}
	}
	return a
}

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

// gang is a training's processes, with as much of a coordinator as they need: they get one assignment, and the checkpoint of
// the last version counts as committed as soon as its digest is there.
type gang struct {
	weir func(ctx context.Context, arguments ...string) *exec.Cmd // see Options
	spec *weirv1.TaskSpec
	// replicas, or their shards, and partitions are spread over workers and servers. Without servers there is one process, which trains alone.
	replicas, shards, partitions int
	workers, servers             int
	copies                       int // of each partition; 0 means one

	tasks     []*task
	listening int // servers whose address is known
	digest    string
	ended     time.Time // when it was
	reports   chan report
	reading   sync.WaitGroup
}

// outcome is what a training came to.
type outcome struct {
	digest string
	// used is the processor time of all processes, but not that to start them and to read data.
	used time.Duration
	// took is the time from when all workers had read their data to the digest of the last version.
	took time.Duration
	// memory is the most that any worker had, in bytes.
	memory int64
}

// task is a process.
type task struct {
	id      string
	command *exec.Cmd
	orders  io.WriteCloser
	stderr  bytes.Buffer // read when it has ended
	address string       // of a server
	done    bool         // it has said the following
	began   time.Time
	used    time.Duration
	memory  int64
}

type report struct {
	task *task
	*weirv1.TaskReport
	err error // the last one of a task has an error: io.EOF if it ended well
}

// run trains and returns when all processes have ended.
func (g *gang) run(ctx context.Context) (outcome, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g.reports = make(chan report)
	err := g.start(ctx)
	if err == nil {
		err = g.lead(ctx)
	}
	if err != nil {
		cancel() // kills what is left
	}
	go func() { g.reading.Wait(); close(g.reports) }()
	for range g.reports {
	}
	result, began := outcome{digest: g.digest}, time.Time{}
	for i, t := range g.tasks {
		if i < g.workers {
			result.memory = max(result.memory, t.memory)
		}
		if waitErr := t.command.Wait(); err == nil && waitErr != nil {
			err = fmt.Errorf("task %s: %w: %s", t.id, waitErr, t.stderr.Bytes())
		}
		result.used += t.used
		if t.began.After(began) {
			began = t.began
		}
	}
	result.took = g.ended.Sub(began)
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

// startTask starts a process, gives it the training's spec and reads its reports.
func (g *gang) startTask(ctx context.Context, role string, index int) error {
	t := &task{id: fmt.Sprintf("bench/train/1/%s/%d/1", role, index)}
	t.command = g.weir(ctx, "bench", "task", t.id)
	t.command.Env = agent.CalmRuntime(t.command.Environ()) // as in a cluster
	t.command.Stderr = &t.stderr
	var err error
	if t.orders, err = t.command.StdinPipe(); err != nil {
		return err
	}
	reports, err := t.command.StdoutPipe()
	if err != nil {
		return err
	}
	if err := t.command.Start(); err != nil {
		return fmt.Errorf("start task %s: %w", t.id, err)
	}
	g.tasks = append(g.tasks, t)
	g.reading.Go(func() {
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
	return t.order(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: g.spec}})
}

func (t *task) order(order *weirv1.TaskOrder) error {
	if _, err := protodelim.MarshalTo(t.orders, order); err != nil {
		return fmt.Errorf("task %s is not listening: %w", t.id, err)
	}
	return nil
}

func (g *gang) tell(order *weirv1.TaskOrder) error {
	var err error
	for _, t := range g.tasks {
		err = errors.Join(err, t.order(order))
	}
	return err
}

// lead answers reports until every task has said what it used.
func (g *gang) lead(ctx context.Context) error {
	for slices.ContainsFunc(g.tasks, func(t *task) bool { return !t.done }) {
		select {
		case r := <-g.reports:
			if r.err != nil && !r.task.done {
				return fmt.Errorf("task %s exited early: %w", r.task.id, r.err)
			}
			if err := g.take(r); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (g *gang) take(r report) error {
	if f := r.GetFailure(); f != nil {
		return fmt.Errorf("task %s: %s", r.task.id, f.GetMessage())
	}
	if d := r.GetDigest(); d != nil {
		return g.tell(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: &weirv1.Checkpoint{
			Training: d.GetTraining(), Lineage: d.GetLineage(), Version: d.GetVersion(), Manifest: "none", ModelDigest: d.GetModelDigest(),
		}}})
	}
	outputs := r.GetOutputs().GetOutputs()
	if address := outputs[outputAddress]; address != "" {
		r.task.address = address
		if g.listening++; g.listening == g.servers {
			return g.tell(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: g.assignment()}})
		}
	}
	if digest := outputs[outputDigest]; digest != "" {
		g.digest, g.ended = digest, time.Now()
		// An error is that of a task which has ended already.
		_ = g.tell(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{}}})
	}
	if used := outputs[outputUsed]; used != "" {
		nanoseconds, usedErr := strconv.ParseInt(used, 10, 64)
		began, beganErr := strconv.ParseInt(outputs[outputBegan], 10, 64)
		memory, memoryErr := strconv.ParseInt(outputs[outputMemory], 10, 64)
		r.task.done, r.task.used, r.task.began, r.task.memory = true, time.Duration(nanoseconds), time.Unix(0, began), memory
		return errors.Join(usedErr, beganErr, memoryErr)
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

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/serve"
	"github.com/weir-ml/weir/worker"
)

// startNode adds a node with an agent. The functions in configure modify the agent's configuration.
func (c *cluster) startNode(name string, configure ...func(*agent.Config)) *launcher {
	c.t.Helper()
	l := &launcher{cluster: c, node: name, running: make(map[string]*process)}
	cfg := agent.Config{
		Node: name, Host: name, Resources: &weirv1.Resources{CpuMillis: 8000, MemoryBytes: 8 << 30},
		Storage: "mem://", Directory: c.t.TempDir(), Labels: map[string]string{"user-code": "allow"},
		CPUClass: kernel.ISA(), Numerics: kernel.Numerics, Logger: c.logger.With("node", name),
	}
	for _, f := range configure {
		f(&cfg)
	}
	a, err := agent.New(cfg, c.clientAt(name, coordinator.NodeToken(secret)), c.blobs, l)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := a.Run(ctx); err != nil {
			c.t.Errorf("agent %s: %v", name, err)
		}
	})
	l.stop = func() { cancel(); running.Wait() }
	c.t.Cleanup(l.stop)
	c.nodes = append(c.nodes, l)
	return l
}

// launcher runs the tasks of a node as goroutines. Each task is a separate network host, so that it can be killed like
// a process.
type launcher struct {
	cluster *cluster
	node    string
	stop    func() // stops the agent and all its tasks

	mu      sync.Mutex          // guards running
	running map[string]*process // by task id
}

type process struct {
	pid     int
	host    *memnet.Host
	name    string
	network *memnet.Network
	cancel  context.CancelCauseFunc
	exit    chan *weirv1.Exit
}

var errKilled = errors.New("killed")

func (p *process) PID() int { return p.pid }

func (p *process) Signal(signal syscall.Signal) {
	if signal == syscall.SIGKILL {
		p.network.Isolate(p.name) // Drop whatever the task sends while it shuts down.
		p.cancel(errKilled)
		return
	}
	p.cancel(context.Canceled)
}

func (p *process) Wait() *weirv1.Exit { return <-p.exit }

func (l *launcher) Start(launch agent.Launch) (agent.Process, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	pid := int(l.cluster.lastPID.Add(1))
	ctx, cancel := context.WithCancelCause(context.Background())
	network := l.cluster.network
	name := fmt.Sprintf("%s-%d", launch.Spec.Node, pid)
	p := &process{
		pid: pid, name: name, host: network.Host(name), network: network,
		cancel: cancel, exit: make(chan *weirv1.Exit, 1),
	}
	l.running[launch.Spec.TaskId] = p
	onExit := func() {}
	if l.cluster.onTaskStart != nil {
		onExit = l.cluster.onTaskStart(launch)
	}
	go func() { // Wait returns the exit status of this goroutine.
		err := l.runTask(ctx, p, launch)
		exit := &weirv1.Exit{}
		switch {
		case errors.Is(context.Cause(ctx), errKilled):
			exit.Signal = "SIGKILL"
		case err != nil && ctx.Err() == nil:
			fmt.Fprintln(launch.Stderr, err)
			exit.Code = 1
		}
		cancel(nil)
		l.mu.Lock()
		delete(l.running, launch.Spec.TaskId)
		l.mu.Unlock()
		onExit()
		p.exit <- exit
	}()
	return p, nil
}

// isolateTask cuts the running task whose id contains part off from the network. Its agent still sees it running.
func (l *launcher) isolateTask(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.running {
		if strings.Contains(id, part) {
			l.cluster.network.Isolate(p.name)
			return true
		}
	}
	return false
}

// isolate cuts the node and all its tasks off from the network.
func (l *launcher) isolate() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cluster.network.Isolate(l.node)
	for _, p := range l.running {
		l.cluster.network.Isolate(p.name)
	}
}

// hang stalls the traffic of the node and all its tasks until the test ends. Their connections stay open.
func (l *launcher) hang() {
	l.mu.Lock()
	defer l.mu.Unlock()
	hosts := []string{l.node}
	for _, p := range l.running {
		hosts = append(hosts, p.name)
	}
	for _, host := range hosts {
		l.cluster.network.Stall(host)
		l.cluster.t.Cleanup(func() { l.cluster.network.Resume(host) })
	}
}

// freeze stalls the traffic of the task whose id contains part, until thaw is called or the test ends.
func (l *launcher) freeze(part string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.running {
		if strings.Contains(id, part) {
			l.cluster.network.Stall(p.name)
			l.cluster.t.Cleanup(func() { l.cluster.network.Resume(p.name) })
		}
	}
}

// thaw resumes the traffic of the task whose id contains part.
func (l *launcher) thaw(part string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.running {
		if strings.Contains(id, part) {
			l.cluster.network.Resume(p.name)
		}
	}
}

// rejoin reverses isolate.
func (l *launcher) rejoin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cluster.network.Rejoin(l.node)
	for _, p := range l.running {
		l.cluster.network.Rejoin(p.name)
	}
}

// tasks returns the sorted ids of the running tasks.
func (l *launcher) tasks() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.running))
}

// kill kills a running task whose id contains part, and reports whether there was one.
func (l *launcher) kill(part string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range l.running {
		if strings.Contains(id, part) {
			p.Signal(syscall.SIGKILL)
			return true
		}
	}
	return false
}

// runTask is the in-process equivalent of the task subcommands of the weir binary.
func (l *launcher) runTask(ctx context.Context, p *process, launch agent.Launch) error {
	spec := launch.Spec
	if spec.Role == weirv1.Role_ROLE_COMMAND {
		return runFakeCommand(ctx, launch)
	}
	hello := &weirv1.TaskHello{TaskId: spec.TaskId, Pid: uint32(p.pid), CpuClass: kernel.ISA(), Numerics: kernel.Numerics, Copies: spec.Role != weirv1.Role_ROLE_SERVE}
	hello.Frames = spec.Role == weirv1.Role_ROLE_SERVE
	hello.Layouts = hello.Frames
	hello.DroppedInputs = hello.Frames
	var listener net.Listener
	if spec.Role != weirv1.Role_ROLE_WORKER || spec.Hosting != nil {
		var err error
		if listener, err = p.network.Listen(p.name + ":0"); err != nil {
			return err
		}
		hello.Address = listener.Addr().String()
	}
	client, err := control.New(control.Config{Addresses: l.cluster.addresses(), Token: spec.Token, Keys: pki.KeyringOf(secret), Dial: p.host.Dial})
	if err != nil {
		return err
	}
	defer client.Close()
	session := client.Join(hello)
	taskCtx, cancelTask := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancelTask()
	wg.Go(func() {
		if err := session.Run(taskCtx); err != nil {
			l.cluster.t.Errorf("task %s: %v", spec.TaskId, err)
		}
	})
	logger := slog.New(slog.NewTextHandler(launch.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	if spec.Role == weirv1.Role_ROLE_SERVE {
		return serve.Run(ctx, serve.Config{Listener: listener, Store: l.cluster.blobs, Dial: p.host.Dial, Logger: logger}, session)
	}
	faults := fault.New(faultTarget{inject.Process{Out: launch.Stderr}, p})
	if err := faults.Add(spec.Fault); err != nil {
		return err
	}
	var d disturbance
	if l.cluster.disturb != nil {
		d = l.cluster.disturb(spec)
	}
	disturbed, store := d.apply(taskCtx, &wg, session, l.cluster.blobs)
	if err := faults.Add(d.delays()); err != nil {
		return err
	}
	cfg := worker.Config{TaskID: spec.TaskId, Store: store, Dial: p.host.Dial, Faults: faults, Logger: logger}
	server := paramserver.Config{Listener: listener, Store: store, TaskID: spec.TaskId, Dial: p.host.Dial, Logger: logger}
	switch {
	case spec.Hosting != nil:
		return worker.RunHosting(ctx, cfg, server, disturbed)
	case spec.Role == weirv1.Role_ROLE_WORKER:
		return worker.Run(ctx, cfg, disturbed)
	}
	server.Faults = faults
	return paramserver.Run(ctx, server, disturbed)
}

// runFakeCommand implements the commands that test workflows use:
//
//   - "output JSON" writes JSON to $WEIR_OUTPUTS.
//   - "getenv VARIABLE" outputs the value of an environment variable and its length.
//   - "sleep DURATION" sleeps.
//   - "learn X" logs and outputs a loss; see fakeTraining.
//   - "fail TEXT" fails with that message.
func runFakeCommand(ctx context.Context, launch agent.Launch) error {
	command := launch.Spec.Command
	fmt.Fprintln(launch.Stdout, strings.Join(command, " "))
	if command[0] == "fail" {
		return errors.New(command[1])
	}
	if command[0] == "learn" {
		return fakeTraining(ctx, launch)
	}
	if command[0] == "sleep" {
		duration, err := time.ParseDuration(command[1])
		if err != nil {
			return err
		}
		select {
		case <-time.After(duration):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if command[0] == "getenv" {
		prefix := command[1] + "="
		for _, variable := range launch.Environment { // The last definition wins, as in a real process.
			if value, ok := strings.CutPrefix(variable, prefix); ok {
				command = []string{"output", fmt.Sprintf(`{"value": %q, "length": %d}`, value, len(value))}
			}
		}
	}
	for _, variable := range launch.Environment {
		if path, ok := strings.CutPrefix(variable, "WEIR_OUTPUTS="); ok {
			return os.WriteFile(path, []byte(command[1]), 0o600)
		}
	}
	return errors.New("WEIR_OUTPUTS is not set")
}

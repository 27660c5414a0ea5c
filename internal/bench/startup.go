package bench

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/examples"
	"github.com/weir-ml/weir/internal/control"
)

const (
	// startRepeats is the number of clusters that are started if there is a second or more, commandRepeats that of commands in each.
	startRepeats   = 3
	commandRepeats = 7
)

// A training of one step, so that its first report of progress comes when that is done.
const firstStepSpec = `apiVersion: weir/v1
kind: Workflow
name: first-step
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, holdout: 0.2}
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}, epochs: 1, batch: 2000, replicas: 1, partitions: 1, workers: 1, servers: 1}
`

const commandSpec = `apiVersion: weir/v1
kind: Workflow
name: nothing
steps:
  nothing:
    operator: command
    with: {command: ["true"]}
`

// Startup measures how long people wait who start a cluster, a first training and a command that does nothing. The references
// are the start of this program, and of that command, by themselves. It takes as long as that takes.
func Startup(ctx context.Context, o Options) ([]Row, error) {
	figures := [3]figure{
		{name: "startup/ready", against: "the run time of 'weir version'"},
		{name: "startup/first-step", against: "the run time of 'weir version'"},
		{name: "startup/command", against: "the same command without a cluster"},
	}
	var values, references [3][]float64
	clusters := startRepeats
	if o.Seconds < 1 {
		clusters = 1
	}
	for range clusters {
		began := time.Now()
		if err := o.Weir(ctx, "version").Run(); err != nil {
			return nil, fmt.Errorf("weir version: %w", err)
		}
		version := milliseconds(time.Since(began))
		references[0], references[1] = append(references[0], version), append(references[1], version)
		if err := measureCluster(ctx, o, &values, &references[2]); err != nil {
			return nil, err
		}
	}
	s := newSuite(o)
	for i, f := range figures {
		f.unit, f.clock = "ms", "wall"
		if s.wants(f.name) {
			s.add(f, values[i], references[i])
		}
	}
	return s.rows, nil
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }

// measureCluster starts a cluster in a folder of its own, uses it, and stops it.
func measureCluster(ctx context.Context, o Options, values *[3][]float64, commands *[]float64) (err error) {
	folder, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder)
	if err := os.CopyFS(folder, examples.Digits); err != nil {
		return fmt.Errorf("unpack the example: %w", err)
	}
	contextPath := filepath.Join(folder, "context.json")
	dev := o.Weir(ctx, "dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(folder, "cluster"))
	dev.Env = append(os.Environ(), "WEIR_CONTEXT="+contextPath)
	began := time.Now()
	stop, err := startCluster(dev)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	values[0] = append(values[0], milliseconds(time.Since(began)))

	client, err := connect(contextPath)
	if err != nil {
		return err
	}
	defer client.Close()
	took, err := firstStep(ctx, client.Control(), filepath.Join(folder, "digits", "digits.csv.gz"))
	if err != nil {
		return err
	}
	values[1] = append(values[1], milliseconds(took))
	for range commandRepeats {
		began := time.Now()
		if err := exec.CommandContext(ctx, "true").Run(); err != nil {
			return err
		}
		*commands = append(*commands, milliseconds(time.Since(began)))
		took, err := runCommand(ctx, client.Control())
		if err != nil {
			return err
		}
		values[2] = append(values[2], milliseconds(took))
	}
	return nil
}

// startCluster returns when 'weir dev' says that the cluster is ready. stop ends it as Ctrl-C does.
func startCluster(dev *exec.Cmd) (stop func() error, err error) {
	output, err := dev.StdoutPipe()
	if err != nil {
		return nil, err
	}
	dev.Cancel = func() error { return dev.Process.Signal(syscall.SIGTERM) } // it ends its processes
	if err := dev.Start(); err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		if lines.Text() != "cluster ready" {
			continue
		}
		drained := make(chan struct{})
		go func() {
			defer close(drained)
			_, _ = io.Copy(io.Discard, output) // ends with the process
		}()
		return func() error {
			_ = dev.Process.Signal(syscall.SIGTERM) // fails if it has ended, which Wait tells
			<-drained
			return dev.Wait()
		}, nil
	}
	return nil, fmt.Errorf("the development cluster exited before it was ready: %w", dev.Wait())
}

// here is what 'weir dev' writes for other commands.
type here struct {
	Addresses []string `json:"addresses"`
	Token     string   `json:"token"`
}

func readContext(path string) (h here, err error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return h, err
	}
	if err := json.Unmarshal(content, &h); err != nil {
		return h, fmt.Errorf("%s: %w", path, err)
	}
	return h, nil
}

func connect(contextPath string) (*control.Client, error) {
	here, err := readContext(contextPath)
	if err != nil {
		return nil, err
	}
	return control.New(control.Config{Addresses: here.Addresses, Token: here.Token})
}

// firstStep submits a training and returns the time until its first training step is done.
func firstStep(ctx context.Context, client weirv1.ControlClient, path string) (time.Duration, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	sum := sha256.Sum256(content)
	name, err := json.Marshal(path)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	_, err = follow(ctx, client, &weirv1.SubmitRunRequest{
		RequestId: fmt.Sprint("first-step-", began.UnixNano()), SpecName: "first-step.yaml", Spec: firstStepSpec,
		Inputs: map[string]string{"data": string(name)}, Fresh: true,
		Files: []*weirv1.InputFile{{Path: path, Sha256: hex.EncodeToString(sum[:]), Bytes: uint64(len(content))}},
	}, func(update *weirv1.WatchRunResponse) bool {
		return len(update.GetProgress()) > 0 && update.GetProgress()[0].GetVersion() > 0
	})
	return time.Since(began), err
}

// runCommand runs a command that does nothing and returns the time from when its step was queued to its end.
func runCommand(ctx context.Context, client weirv1.ControlClient) (time.Duration, error) {
	run, err := follow(ctx, client, &weirv1.SubmitRunRequest{
		RequestId: fmt.Sprint("nothing-", time.Now().UnixNano()), SpecName: "nothing.yaml", Spec: commandSpec,
	}, func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
	if err != nil {
		return 0, err
	}
	step := run.GetSteps()[0]
	return step.GetEndedAt().AsTime().Sub(step.GetQueuedAt().AsTime()), nil
}

// follow submits a run and returns its state when enough has happened. It may go on.
func follow(ctx context.Context, client weirv1.ControlClient, request *weirv1.SubmitRunRequest, enough func(*weirv1.WatchRunResponse) bool) (*weirv1.Run, error) {
	submitted, err := client.SubmitRun(ctx, request)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.WatchRun(ctx, &weirv1.WatchRunRequest{Run: submitted.GetRun().GetId()})
	if err != nil {
		return nil, err
	}
	for {
		update, err := stream.Recv()
		if err != nil {
			return nil, fmt.Errorf("run %s: %w", request.GetSpecName(), err)
		}
		if run := update.GetRun(); run.GetState() == weirv1.RunState_RUN_STATE_FAILED {
			return nil, fmt.Errorf("run %s failed: %v", request.GetSpecName(), run.GetEvents()[len(run.GetEvents())-1].GetMessage())
		}
		if enough(update) {
			return update.GetRun(), nil
		}
	}
}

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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/examples"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/login"
)

const (
	// startRepeats is the number of clusters to start if the budget is at least one second, and commandRepeats is the
	// number of commands to run in each.
	startRepeats   = 3
	commandRepeats = 7
)

// firstStepSpec trains for a single step, so that its first progress report marks the end of that step.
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

// Startup measures the latency of starting a cluster, a first training job and a no-op command. The references are
// running this binary and that command directly. Its duration is not bounded by Options.Seconds.
func Startup(ctx context.Context, o Options) ([]Row, error) {
	benchmarks := [3]benchmark{
		{name: "startup/ready", referenceName: "the run time of 'weir version'"},
		{name: "startup/first-step", referenceName: "the run time of 'weir version'"},
		{name: "startup/command", referenceName: "the same command without a cluster"},
	}
	var values, references [3][]float64
	clusters := startRepeats
	if o.Seconds < 1 {
		clusters = 1
	}
	for range clusters {
		start := time.Now()
		if err := o.Weir(ctx, "version").Run(); err != nil {
			return nil, fmt.Errorf("weir version: %w", err)
		}
		version := milliseconds(time.Since(start))
		references[0], references[1] = append(references[0], version), append(references[1], version)
		if err := measureCluster(ctx, o, &values, &references[2]); err != nil {
			return nil, err
		}
	}
	s := newSuite(o)
	for i, b := range benchmarks {
		b.unit, b.clock = "ms", "wall"
		if s.isSelected(b.name) {
			s.add(b, values[i], references[i])
		}
	}
	return s.rows, nil
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e3 }

// measureCluster starts a cluster in a temporary directory, takes the measurements, and stops it.
func measureCluster(ctx context.Context, o Options, values *[3][]float64, commands *[]float64) (err error) {
	dir, err := os.MkdirTemp("", "weir-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, examples.Digits); err != nil {
		return fmt.Errorf("unpack the example: %w", err)
	}
	contextPath := filepath.Join(dir, "context.json")
	dev := o.Weir(ctx, "dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(dir, "cluster"))
	dev.Env = append(os.Environ(), "WEIR_CONTEXT="+contextPath)
	start := time.Now()
	stop, err := startCluster(dev)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	values[0] = append(values[0], milliseconds(time.Since(start)))

	client, err := connect(contextPath)
	if err != nil {
		return err
	}
	defer client.Close()
	elapsed, err := firstStep(ctx, client.Control(), filepath.Join(dir, "digits", "digits.csv.gz"))
	if err != nil {
		return err
	}
	values[1] = append(values[1], milliseconds(elapsed))
	for range commandRepeats {
		start := time.Now()
		if err := exec.CommandContext(ctx, "true").Run(); err != nil {
			return err
		}
		*commands = append(*commands, milliseconds(time.Since(start)))
		elapsed, err := runCommand(ctx, client.Control())
		if err != nil {
			return err
		}
		values[2] = append(values[2], milliseconds(elapsed))
	}
	return nil
}

// startCluster starts 'weir dev' and waits until it reports that the cluster is ready. stop shuts it down gracefully.
func startCluster(dev *exec.Cmd) (stop func() error, err error) {
	output, err := dev.StdoutPipe()
	if err != nil {
		return nil, err
	}
	dev.Cancel = func() error { return dev.Process.Signal(syscall.SIGTERM) } // lets it stop its children
	if err := startChild(dev); err != nil {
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
			_, _ = io.Copy(io.Discard, output) // returns when the process exits
		}()
		return func() error {
			_ = dev.Process.Signal(syscall.SIGTERM) // fails only if it has exited, which Wait reports
			<-drained
			return dev.Wait()
		}, nil
	}
	return nil, fmt.Errorf("the development cluster exited before it was ready: %w", dev.Wait())
}

func connect(contextPath string) (*control.Client, error) {
	dev, err := login.Read(contextPath)
	if err != nil {
		return nil, err
	}
	return control.New(control.Config{Addresses: dev.Addresses, Token: dev.Token})
}

// firstStep submits a training job and returns the time until its first training step completes.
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
	start := time.Now()
	_, err = submitAndWatch(ctx, client, &weirv1.SubmitRunRequest{
		RequestId: fmt.Sprint("first-step-", start.UnixNano()), SpecName: "first-step.yaml", Spec: firstStepSpec,
		Inputs: map[string]string{"data": string(name)}, Fresh: true,
		Files: []*weirv1.InputFile{{Path: path, Sha256: hex.EncodeToString(sum[:]), Bytes: uint64(len(content))}},
	}, func(update *weirv1.WatchRunResponse) bool {
		return len(update.GetProgress()) > 0 && update.GetProgress()[0].GetVersion() > 0
	})
	return time.Since(start), err
}

// runCommand runs a no-op command and returns the time from when its step was queued until it ended.
func runCommand(ctx context.Context, client weirv1.ControlClient) (time.Duration, error) {
	run, err := submitAndWatch(ctx, client, &weirv1.SubmitRunRequest{
		RequestId: fmt.Sprint("nothing-", time.Now().UnixNano()), SpecName: "nothing.yaml", Spec: commandSpec,
	}, func(update *weirv1.WatchRunResponse) bool { return update.GetRun().GetEndedAt() != nil })
	if err != nil {
		return 0, err
	}
	step := run.GetSteps()[0]
	return step.GetEndedAt().AsTime().Sub(step.GetQueuedAt().AsTime()), nil
}

// submitAndWatch submits a run and watches it until done returns true. The run may still be active on return.
func submitAndWatch(
	ctx context.Context, client weirv1.ControlClient, request *weirv1.SubmitRunRequest, done func(*weirv1.WatchRunResponse) bool,
) (*weirv1.Run, error) {
	submitted, err := client.SubmitRun(ctx, request)
	if err != nil {
		return nil, err
	}
	return watchRun(ctx, client, submitted.GetRun().GetId(), request.GetSpecName(), done)
}

// watchRun watches a run until done returns true or the run fails. name identifies the run in errors.
func watchRun(ctx context.Context, client weirv1.ControlClient, id, name string, done func(*weirv1.WatchRunResponse) bool) (*weirv1.Run, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch := &weirv1.WatchRunRequest{Run: id}
	stream, err := client.WatchRun(ctx, watch)
	if err != nil {
		return nil, err
	}
	for {
		update, err := stream.Recv()
		if status.Code(err) == codes.Unavailable { // The leader has changed.
			if stream, err = client.WatchRun(ctx, watch); err == nil {
				continue
			}
		}
		if err != nil {
			return nil, fmt.Errorf("run %s: %w", name, err)
		}
		if run := update.GetRun(); run.GetState() == weirv1.RunState_RUN_STATE_FAILED {
			return nil, fmt.Errorf("run %s failed: %v", name, run.GetEvents()[len(run.GetEvents())-1].GetMessage())
		}
		if done(update) {
			return update.GetRun(), nil
		}
	}
}

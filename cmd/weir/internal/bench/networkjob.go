package bench

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

// The model of the network benchmarks, as in ddp.py.
const networkInputs, networkUnits, networkLayers, networkClasses = 64, 700, 4, 2

// warmUpSteps are not measured. They open connections and let TCP's congestion windows grow.
const warmUpSteps = 3

// workerDevice is a custom device that ties workers to a host. Servers never request devices.
const workerDevice = "worker"

//go:embed ddp.py
var ddpScript []byte

// writeNetworkInputs writes the files that the workflow of a networkJob refers to.
func writeNetworkInputs(dir string) error {
	var table bytes.Buffer
	for i := range networkInputs {
		fmt.Fprintf(&table, "x%d,", i)
	}
	fmt.Fprintln(&table, "label")
	random := mathrand.New(mathrand.NewPCG(1, 1))
	for range 16_384 {
		for range networkInputs {
			fmt.Fprintf(&table, "%.2f,", random.NormFloat64())
		}
		fmt.Fprintf(&table, "c%d\n", random.IntN(networkClasses))
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, "points.csv"), table.Bytes(), 0o644), // An agent with user IDs reads only public files.
		os.Mkdir(filepath.Join(dir, "code"), 0o700), os.WriteFile(filepath.Join(dir, "code", "ddp.py"), ddpScript, 0o600),
		os.WriteFile(filepath.Join(dir, "code", "sleeper.py"), sleeperScript, 0o600))
}

// networkJob is a training job in which each process requests one CPU. It runs until its cluster is stopped.
type networkJob struct {
	replicas, workers, servers, copies, batch int
	links                                     linkKind
	// precision is the job's transfer_precision, or "". If it is set, DDP uses its 16-bit compression hook.
	precision string
	// module selects the PyTorch module instead of the built-in model.
	module bool
	// pinned requires all workers, and no server, to run on the first host.
	pinned bool
	// roundTrip is the delay between any two hosts. If it is set, the job uses distantRate and distantUnits.
	roundTrip time.Duration
	// sleeps selects the module in sleeper.py, and makes the samples include CPU times.
	sleeps bool
	// binary runs the cluster. It is empty for this release.
	binary string
}

// on returns the same job for another release.
func (j networkJob) on(release *Release) networkJob {
	j.binary = release.Path
	return j
}

// linkKind describes how the rates of a job's links differ from networkJob.rate.
type linkKind int

const (
	equalLinks    linkKind = iota
	oneSlowLink            // The link of the last host has half the rate.
	unshapedLinks          // Only the CPU limits the rate.
)

// isUniform reports whether all hosts have the same processes and links, and send 32 bits, as stepLimit assumes.
func (j networkJob) isUniform() bool {
	return j.links == equalLinks && j.servers == j.workers && j.precision == ""
}

// rate returns the rate of the job's links in bits per second.
func (j networkJob) rate() int {
	if j.roundTrip > 0 {
		return distantRate
	}
	return linkRate
}

func (j networkJob) units() int {
	if j.roundTrip > 0 {
		return distantUnits
	}
	return networkUnits
}

func (j networkJob) modelBytes() int {
	units := j.units()
	return 4 * ((networkInputs+1)*units + (networkLayers-1)*(units+1)*units + (units+1)*networkClasses)
}

// settings returns how the job is executed, as the fields of a YAML flow mapping.
func (j networkJob) settings() string {
	settings := fmt.Sprintf("replicas: %d, workers: %d, batch: %d, checkpoint_every: 1000000", j.replicas, j.workers, j.batch)
	if j.sleeps {
		return settings + ", checkpoint_interval: 24h, clip_norm: 1"
	}
	return settings + fmt.Sprintf(", servers: %d, copies: %d, partitions: 8, transfer_precision: %s", j.servers, j.copies, cmp.Or(j.precision, "fp32"))
}

func (j networkJob) workflow() string {
	optimizer := "momentum"
	resources := fmt.Sprintf("{cpu: 1, devices: {%s: 1}}", workerDevice)
	model := "{layers: [" + strings.Repeat(fmt.Sprintf("{type: dense, units: %d}, ", j.units()), networkLayers) + "]}"
	if j.module {
		model = `{class: "ddp:Net", code: code}`
	}
	if j.sleeps {
		model = `{class: "sleeper:Sleeper", code: code}`
		optimizer = "adam"
		resources = sleeperResources
	}
	return fmt.Sprintf(`apiVersion: weir/v1
kind: Workflow
name: network
inputs:
  data: {type: file, default: points.csv}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label, holdout: 0}
  train:
    operator: train
    resources: %s
    with: {data: "${steps.split.train}", model: %s, optimizer: {name: %s, learning_rate: 0.01}, epochs: 100000, %s}
`, resources, model, optimizer, j.settings())
}

// sample is the state of a job when a training step was reported.
type sample struct {
	step      uint64
	time      time.Time
	sentBytes int64                    // bytes sent by the first host
	cpu       map[string]time.Duration // see cpuByKind
}

// endsWindow reports whether a step ends the warm-up, or ends a window of at least size steps since the last sample.
// Progress reports may skip steps.
func endsWindow(samples []sample, step uint64, size int) bool {
	if len(samples) == 0 {
		return step >= warmUpSteps
	}
	return step >= samples[len(samples)-1].step+uint64(size)
}

// stepTimes returns the mean time of a step in milliseconds between each two consecutive samples.
func stepTimes(samples []sample) (times []float64) {
	for i, end := range samples[1:] {
		times = append(times, milliseconds(end.time.Sub(samples[i].time))/float64(end.step-samples[i].step))
	}
	return times
}

// train runs a job on a new cluster, which has one host for each list of agent flags. It returns the samples that
// delimit the given number of windows, each of at least size steps.
func (n *networkBench) train(ctx context.Context, job networkJob, agents [][]string, windows, size int) (samples []sample, err error) {
	path := filepath.Join(n.dir, "network.yaml")
	if err := os.WriteFile(path, []byte(job.workflow()), 0o600); err != nil {
		return nil, err
	}
	submission, err := client.Prepare(ctx, path, nil)
	if err != nil {
		return nil, err
	}
	err = n.withCluster(ctx, job, agents, func(ctx context.Context, api weirv1.ControlClient, hosts []*netns.Host) error {
		if err := submission.Store(ctx, api, nil); err != nil {
			return err
		}
		var sampleErr error
		run, err := submitAndWatch(ctx, api, submission.Request, func(update *weirv1.WatchRunResponse) bool {
			for _, progress := range update.GetProgress() {
				if s := (sample{step: progress.GetVersion(), time: time.Now()}); endsWindow(samples, s.step, size) {
					s.sentBytes, sampleErr = hosts[0].SentBytes()
					if job.sleeps {
						s.cpu = cpuByKind()
					}
					samples = append(samples, s)
				}
			}
			return sampleErr != nil || len(samples) > windows
		})
		if err := errors.Join(err, sampleErr, job.checkTasks(run, hosts[0].Name)); err != nil {
			return err
		}
		profile, err := api.GetProfile(ctx, &weirv1.GetProfileRequest{Run: run.GetId()})
		if processes := profile.GetProcesses(); len(processes) > 0 {
			n.computeSeconds = processes[0].Seconds[timing.Compute.String()] / float64(max(processes[0].Steps, 1))
		}
		return err
	})
	return samples, err
}

// checkTasks returns an error if the job was not placed as required, or if a restart has distorted the measurement.
func (j networkJob) checkTasks(run *weirv1.Run, firstHost string) error {
	for _, step := range run.GetSteps() {
		if step.GetName() != "train" {
			continue
		}
		for _, t := range step.GetTasks() {
			if t.GetIncarnation() > 1 {
				return fmt.Errorf("task %s was restarted; run the benchmark on an idle machine", t.GetId())
			}
			if j.pinned && (t.GetRole() == weirv1.Role_ROLE_WORKER) != (t.GetNode() == firstHost) {
				return fmt.Errorf("task %s ran on %s, but all workers and no server must run on %s", t.GetId(), t.GetNode(), firstHost)
			}
		}
	}
	return nil
}

// withHosts calls f with a new LAN of hosts that have the links of a job, and then deletes it with all its processes.
func withHosts(job networkJob, count int, f func(*netns.LAN, []*netns.Host) error) (err error) {
	lan, err := netns.NewLAN()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lan.Close()) }()
	hosts := make([]*netns.Host, count)
	for i := range hosts {
		if hosts[i], err = lan.AddHost(fmt.Sprint("host", i+1), i+1); err != nil {
			return err
		}
		switch {
		case job.links == oneSlowLink && i == count-1:
			err = hosts[i].Shape(job.rate() / 2)
		case job.links != unshapedLinks:
			err = hosts[i].Shape(job.rate())
		}
		if err != nil {
			return err
		}
		if job.roundTrip > 0 {
			if err := hosts[i].Delay(job.roundTrip / 4); err != nil {
				return err
			}
		}
	}
	return f(lan, hosts)
}

// withCluster calls f with a new cluster. Its coordinator has a dedicated host, and its blob store is a shared
// directory, so the shaped links carry little but training traffic. The context of f ends if a daemon exits.
func (n *networkBench) withCluster(
	ctx context.Context, job networkJob, agents [][]string, f func(context.Context, weirv1.ControlClient, []*netns.Host) error,
) error {
	dir, err := os.MkdirTemp(n.dir, "cluster-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	// A program with its own user ID must reach its work directory.
	if err := errors.Join(os.Chmod(n.dir, 0o711), os.Chmod(dir, 0o711)); err != nil {
		return err
	}
	binary := cmp.Or(job.binary, n.request.Weir)
	return withHosts(job, len(agents), func(lan *netns.LAN, hosts []*netns.Host) error {
		coordinator, err := lan.AddHost("coordinator", 100)
		if err != nil {
			return err
		}
		address := coordinator.Address + ":7070"
		token := rand.Text()
		store := blob.DirectoryURL(filepath.Join(dir, "store"))
		api, err := control.New(control.Config{
			Addresses: []string{address}, Token: token,
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				return dialFrom(ctx, coordinator, address)
			},
		})
		if err != nil {
			return err
		}
		defer api.Close()

		group, ctx := errgroup.WithContext(ctx)
		startDaemon := func(h *netns.Host, arguments ...string) {
			home := filepath.Join(dir, h.Name)
			daemon := h.Command(ctx, binary, append(arguments, "--storage", store, "--dir", filepath.Join(home, "data"), "--log-level", "error")...)
			daemon.Env = daemonEnvironment(os.Environ(), home, token)
			group.Go(func() error {
				if err := os.Mkdir(home, 0o711); err != nil {
					return err
				}
				_, err := outputOf(daemon)
				return fmt.Errorf("weir %s on %s exited: %w", arguments[0], h.Name, err)
			})
		}
		startDaemon(coordinator, "coordinator", "--peers", "c1="+address+"/"+coordinator.Address+":7073")
		for i, h := range hosts {
			// The memory is fixed, so that CPUs alone decide the placement on every machine.
			startDaemon(h, append([]string{"agent", "--coordinators", address, "--memory", "16GiB", "--gpus", "0", "--start-gateway=false"}, agents[i]...)...)
		}
		errDone := errors.New("measured") // stops the daemons
		group.Go(func() error {
			if err := awaitNodes(ctx, api.Control(), len(hosts)); err != nil {
				return err
			}
			if err := f(ctx, api.Control(), hosts); err != nil {
				return err
			}
			return errDone
		})
		if err := group.Wait(); !errors.Is(err, errDone) {
			return err
		}
		return nil
	})
}

// awaitNodes waits until count nodes have joined, so that a job's placement does not depend on their order.
func awaitNodes(ctx context.Context, api weirv1.ControlClient, count int) error {
	for {
		list, err := api.ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil || len(list.GetNodes()) == count {
			return err
		}
		time.Sleep(50 * time.Millisecond) // The next call fails if ctx has ended.
	}
}

// daemonEnvironment returns the environment of a coordinator or an agent. It omits the user's Weir settings, which
// describe another cluster, and moves Weir's state to home. HOME stays, because Python may have packages there.
func daemonEnvironment(inherited []string, home, token string) (environment []string) {
	for _, variable := range inherited {
		if !strings.HasPrefix(variable, "WEIR_") || strings.HasPrefix(variable, "WEIR_CPU=") {
			environment = append(environment, variable)
		}
	}
	for _, kind := range []string{"CACHE", "CONFIG", "DATA", "STATE"} {
		environment = append(environment, "XDG_"+kind+"_HOME="+filepath.Join(home, strings.ToLower(kind)))
	}
	python := plugin.Interpreter()
	if absolute, err := filepath.Abs(python); err == nil && strings.Contains(python, "/") { // Tasks run in other directories.
		python = absolute
	}
	return append(environment, "WEIR_TOKEN="+token, "WEIR_PYTHON="+python)
}

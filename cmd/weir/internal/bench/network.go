package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/training/capacity"
)

const (
	// linkRate is the nominal rate of a link in each direction, in bits per second.
	linkRate  = 200_000_000
	egressRow = "network/egress"
	// Delayed frames pass through a process. Slower links and a smaller model keep the CPU from being the limit.
	distantRate, distantUnits = 16_000_000, 200
)

// stepCase is a job whose step time is measured. Each host has a server, and all but the spare hosts have a worker.
type stepCase struct {
	name string
	job  networkJob
	// buckets are the DDP bucket sizes to try. Each is a size in MB, "default", or "fp16" for the default size with the
	// 16-bit compression hook. The fastest is the reference.
	buckets []string
}

// With a batch of 8, there is no computation with which smaller buckets could overlap.
var stepCases = []stepCase{
	{"network/4-hosts/copies-1", networkJob{replicas: 4, workers: 4, servers: 4, copies: 1, batch: 8}, []string{"default"}},
	{"network/4-hosts/copies-2", networkJob{replicas: 4, workers: 4, servers: 4, copies: 2, batch: 8}, []string{"default"}},
	{"network/2-hosts/built-in", networkJob{replicas: 2, workers: 2, servers: 2, copies: 1, batch: 2048}, []string{"default", "1"}},
	{"network/2-hosts/module", networkJob{replicas: 2, workers: 2, servers: 2, copies: 1, batch: 2048, module: true}, []string{"default", "1"}},
	distantCase(20, 1), distantCase(20, 2), distantCase(80, 1), distantCase(80, 2),
	{"network/16-bits", networkJob{replicas: 4, workers: 4, servers: 4, copies: 2, batch: 8, precision: "bf16"}, []string{"fp16"}},
	{"network/8-bits", networkJob{replicas: 4, workers: 4, servers: 4, copies: 2, batch: 8, precision: "int8"}, []string{"fp16"}},
	{"network/spare-hosts", networkJob{replicas: 4, workers: 4, servers: 8, copies: 1, batch: 8}, []string{"default"}},
	{"network/8-hosts", networkJob{replicas: 8, workers: 8, servers: 8, copies: 2, batch: 8}, []string{"default"}},
	{"network/slow-link", networkJob{replicas: 4, workers: 4, servers: 4, copies: 2, batch: 8, links: oneSlowLink}, []string{"default"}},
	{"network/unshaped", networkJob{replicas: 4, workers: 4, servers: 4, copies: 2, batch: 8, links: unshapedLinks}, []string{"default", "1"}},
	{"network/unshaped-1-copy", networkJob{replicas: 4, workers: 4, servers: 4, copies: 1, batch: 8, links: unshapedLinks}, []string{"default", "1"}},
}

func distantCase(roundTripMS, copies int) stepCase {
	job := networkJob{replicas: 4, workers: 4, servers: 4, copies: copies, batch: 8, roundTrip: time.Duration(roundTripMS) * time.Millisecond}
	return stepCase{fmt.Sprintf("network/%dms/copies-%d", roundTripMS, copies), job, []string{"default"}}
}

// networkRows returns the names of the selected rows, split by whether the rows need PyTorch.
func networkRows(o Options) (plain, torch []string) {
	for _, c := range stepCases {
		for _, reference := range []string{"/limit", "/model", "/tcp", "/ddp", earlierSuffix} {
			isDerived := reference != "/ddp" && reference != earlierSuffix
			switch name := c.name + reference; {
			case !o.selects(name), reference == earlierSuffix && o.Earlier == nil:
			case reference == "/tcp" && c.job.roundTrip > 0, isDerived && !c.job.isUniform():
			case c.job.module || reference == "/ddp":
				torch = append(torch, name)
			default:
				plain = append(plain, name)
			}
		}
	}
	if o.selects(egressRow) {
		plain = append(plain, egressRow)
	}
	return plain, torch
}

// networkRequest is what Network sends to IsolatedNetwork.
type networkRequest struct {
	Rows    []string
	Seconds float64
	Runs    int
	Earlier *Release
	// Weir is the path of the binary, and Version its version.
	Weir, Version string
}

// Network measures training on a cluster whose hosts are network namespaces with slow links. It needs root. The
// references are PyTorch's DistributedDataParallel and the least time that the links allow. Without PyTorch, it skips
// the rows that need it and writes the remedy to warnings.
//
// A child process ("bench isolated-network") takes the measurements, so that the kernel cleans up all of their resources
// no matter how this process exits.
func Network(ctx context.Context, o Options, warnings io.Writer) ([]Row, error) {
	names, torchNames := networkRows(o)
	if len(names)+len(torchNames) == 0 {
		return nil, nil
	}
	if err := netns.Check(); err != nil {
		return nil, fmt.Errorf("network benchmark: %w", err)
	}
	if len(torchNames) > 0 {
		switch err := checkModule(ctx, "torch", "the DDP and module rows need PyTorch"); {
		case err == nil:
			names = append(names, torchNames...)
		case len(names) == 0:
			return nil, err
		default:
			fmt.Fprintln(warnings, "Skipping rows:", err)
		}
	}
	return measureIsolated(ctx, o, names)
}

// measureIsolated runs IsolatedNetwork in a child process, and returns the rows with the given names.
func measureIsolated(ctx context.Context, o Options, names []string) ([]Row, error) {
	weir := o.Weir(ctx).Path
	request, err := json.Marshal(networkRequest{Rows: names, Seconds: o.Seconds, Runs: o.runs(), Earlier: o.Earlier, Weir: weir, Version: o.Version})
	if err != nil {
		return nil, err
	}
	var stderr strings.Builder
	child := netns.Isolate(ctx, weir, "bench", "isolated-network")
	child.Stdin, child.Stderr = bytes.NewReader(request), &stderr
	output, err := child.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := startChild(child); err != nil {
		return nil, fmt.Errorf("network benchmark: create PID and mount namespaces: %w", err)
	}
	var rows []Row
	for decoder := json.NewDecoder(output); ; {
		var row Row
		if decoder.Decode(&row) != nil { // Wait reports why the output has ended.
			break
		}
		rows = append(rows, row)
		if o.Report != nil {
			o.Report(row)
		}
	}
	if err := child.Wait(); err != nil || len(rows) != len(names) {
		cause := strings.TrimPrefix(strings.TrimSpace(stderr.String()), "weir: ")
		return nil, errors.New(cmp.Or(cause, fmt.Sprintf("network benchmark: ended after %d of %d rows: %v", len(rows), len(names), err)))
	}
	return rows, nil
}

// IsolatedNetwork is the child process of Network and CPU. It reads a request from in, and writes each row to out as JSON.
func IsolatedNetwork(ctx context.Context, in io.Reader, out io.Writer) error {
	n := &networkBench{ddp: make(map[ddpKey]ddpResult)}
	if err := json.NewDecoder(in).Decode(&n.request); err != nil {
		return fmt.Errorf("read the request of 'weir bench network': %w", err)
	}
	n.suite = newSuite(Options{Version: n.request.Version, Report: func(row Row) {
		_ = json.NewEncoder(out).Encode(row) // Network reports a missing row.
	}})
	var err error
	if n.dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(n.dir)
	if err := writeNetworkInputs(n.dir); err != nil {
		return err
	}
	for _, c := range stepCases {
		if err := n.measureStep(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if err := n.measureEgress(ctx); err != nil {
		return fmt.Errorf("%s: %w", egressRow, err)
	}
	for _, c := range cpuCases {
		if err := n.measureCPU(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

type networkBench struct {
	*suite
	request networkRequest
	dir     string
	// goodput, in bits per second, and ddp are measured once for all rows. With several runs, each case has its own turns of DDP.
	goodput float64
	ddp     map[ddpKey]ddpResult
	// computeSeconds is the compute time per step of the first worker of the last job.
	computeSeconds float64
}

// ddpKey identifies the cases that share a measurement of DDP.
type ddpKey struct {
	hosts     int
	roundTrip time.Duration
	links     linkKind
	isRounded bool
}

func (n *networkBench) isSelected(name string) bool { return slices.Contains(n.request.Rows, name) }

// windowSteps returns the number of training steps in one measurement window. A result is the median over several
// windows.
func (n *networkBench) windowSteps(job networkJob) int {
	steps := int(math.Ceil(min(n.request.Seconds, 1e4)))
	switch { // Short steps finish more often than progress is reported.
	case job.links == unshapedLinks:
		return 10 * steps
	case job.precision != "":
		return 4 * steps
	}
	return steps
}

// stepLimit returns the minimum time in milliseconds for one exchange of gradients and parameters, if every host has a
// worker and a server. A host sends each remote server that server's part of the gradient, and sends its own part of the
// parameters to each remote worker. This is as much traffic as in a ring all-reduce. The host of a backup gets the summed
// gradient instead (B11).
func stepLimit(hosts, modelBytes int, bitsPerSecond float64) float64 {
	return 1e3 * float64(2*(hosts-1)) / float64(hosts) * float64(8*modelBytes) / bitsPerSecond
}

// stepRuns has the step times of each side of a case, in milliseconds.
type stepRuns struct {
	weir, earlier []float64
	ddp           ddpResult
}

// runInTurns runs the sides that the selected rows of a case need.
func (n *networkBench) runInTurns(ctx context.Context, c stepCase, agents [][]string) (runs stepRuns, err error) {
	// A single run contributes each of its windows, and one of several runs their median.
	record := func(times, windows []float64) []float64 {
		if n.request.Runs == 1 {
			return windows
		}
		return append(times, median(windows))
	}
	key := ddpKey{c.job.workers, c.job.roundTrip, c.job.links, c.job.precision != ""}
	for range n.request.Runs {
		if n.isSelected(c.name + earlierSuffix) { // It runs first, so that computeSeconds describes this release.
			samples, err := n.train(ctx, c.job.on(n.request.Earlier), agents, repeats, n.windowSteps(c.job))
			if err != nil {
				return runs, fmt.Errorf("%s: %w", n.request.Earlier, err)
			}
			runs.earlier = record(runs.earlier, stepTimes(samples))
		}
		samples, err := n.train(ctx, c.job, agents, repeats, n.windowSteps(c.job))
		if err != nil {
			return runs, err
		}
		runs.weir = record(runs.weir, stepTimes(samples))
		if !n.isSelected(c.name + "/ddp") {
			continue
		}
		if n.ddp[key].times == nil || n.request.Runs > 1 {
			if n.ddp[key], err = n.measureDDP(ctx, c); err != nil {
				return runs, err
			}
		}
		runs.ddp = ddpResult{record(runs.ddp.times, n.ddp[key].times), n.ddp[key].description}
	}
	return runs, nil
}

// selectsAny reports whether the name of a selected row has a prefix.
func (n *networkBench) selectsAny(prefix string) bool {
	return slices.ContainsFunc(n.request.Rows, func(name string) bool { return strings.HasPrefix(name, prefix) })
}

// measureStep adds the selected rows of a case.
func (n *networkBench) measureStep(ctx context.Context, c stepCase) (err error) {
	if !n.selectsAny(c.name + "/") {
		return nil
	}
	hosts := c.job.workers
	agents := slices.Repeat([][]string{{"--cpus", "2", "--device", workerDevice + "=1"}}, hosts)
	agents = append(agents, slices.Repeat([][]string{{"--cpus", "1"}}, c.job.servers-hosts)...)
	runs, err := n.runInTurns(ctx, c, agents)
	if err != nil {
		return err
	}
	add := func(suffix, description string, references ...float64) {
		if name := c.name + suffix; n.isSelected(name) {
			n.add(benchmark{name: name, unit: "ms/step", referenceName: description, settings: c.job.settings(), clock: "wall"}, runs.weir, references)
		}
	}
	rate, modelBytes := c.job.rate(), c.job.modelBytes()
	limit := fmt.Sprintf("the links' limit at their nominal %d Mbit/s", rate/1_000_000)
	if c.job.roundTrip > 0 {
		limit += ", plus one round trip"
	}
	add("/limit", limit, stepLimit(hosts, modelBytes, float64(rate))+milliseconds(c.job.roundTrip))
	model := capacity.Job{
		Nodes: hosts, Servers: hosts, Copies: c.job.copies, ModelBytes: float64(modelBytes), LinkRate: float64(rate) / 8,
		ComputeSeconds: n.computeSeconds, RoundTripSeconds: c.job.roundTrip.Seconds(),
	}
	add("/model", fmt.Sprintf("the capacity model, for %.0f ms of computation", 1e3*n.computeSeconds), 1e3*model.StepSeconds())
	if n.isSelected(c.name+"/tcp") && n.goodput == 0 {
		if n.goodput, err = measureGoodput(ctx); err != nil {
			return fmt.Errorf("measure TCP goodput: %w", err)
		}
	}
	add("/tcp", fmt.Sprintf("the links' limit at their TCP goodput of %.0f Mbit/s", n.goodput/1e6),
		stepLimit(hosts, modelBytes, n.goodput))
	add("/ddp", fmt.Sprintf("%s; %s; fused SGD, gradient_as_bucket_view, no TLS", runs.ddp.description, n.torchBuild), runs.ddp.times...)
	if n.request.Earlier != nil {
		add(earlierSuffix, n.request.Earlier.String(), runs.earlier...)
	}
	return nil
}

// measureEgress adds the row that compares a host's outgoing bytes when it runs four workers and when it runs one worker.
// Both jobs have four replicas, and one server on another host.
func (n *networkBench) measureEgress(ctx context.Context) error {
	if !n.isSelected(egressRow) {
		return nil
	}
	var megabytes []float64
	for _, workers := range []int{4, 1} {
		// Only the first host has the device that workers request. The workers take all of its CPUs, so the server must
		// run on the other host.
		agents := [][]string{{"--cpus", fmt.Sprint(workers), "--device", fmt.Sprint(workerDevice, "=", workers)}, {"--cpus", "2"}}
		job := networkJob{replicas: 4, workers: workers, servers: 1, copies: 1, batch: 8, pinned: true}
		samples, err := n.train(ctx, job, agents, 1, 3*n.windowSteps(job))
		if err != nil {
			return err
		}
		first, last := samples[0], samples[1]
		megabytes = append(megabytes, float64(last.sentBytes-first.sentBytes)/1e6/float64(last.step-first.step))
	}
	b := benchmark{name: egressRow, unit: "MB/step", referenceName: "a host with one worker instead of four", clock: "wall"}
	n.add(b, megabytes[:1], megabytes[1:])
	return nil
}

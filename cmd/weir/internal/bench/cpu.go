package bench

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/host/netns"
)

//go:embed sleeper.py
var sleeperScript []byte

const (
	sleeperValues    = 16_000_000 // as in sleeper.py
	sleeperGigabytes = 4 * sleeperValues / 1e9
	// With the default, a restart for more memory could fall into the measurement.
	sleeperResources = "{memory: 4GiB}"
)

// sleeperJob stands for a machine with eight GPUs.
var sleeperJob = networkJob{replicas: 8, workers: 1, batch: 4, links: unshapedLinks, sleeps: true}

// cpuCase is a value of the agent's flag --user-ids.
type cpuCase struct{ name, userIDs string }

// The range follows the default one, which a real agent on this machine may be using.
var cpuCases = []cpuCase{{"cpu/same-user", "none"}, {"cpu/user-ids", "1900065536-1900131071"}}

// cpuKinds are the keys of cpuByKind, in the order of their rows.
var cpuKinds = []string{"total", "module", "worker", "server"}

// CPU measures the CPU seconds that a training step costs for each GB of parameters, apart from the model's own
// computation. It uses a cluster like that of Network, with one host.
func CPU(ctx context.Context, o Options) ([]Row, error) {
	var names []string
	for _, c := range cpuCases {
		for _, kind := range cpuKinds {
			names = append(names, c.name+"/"+kind)
			if o.Earlier != nil {
				names = append(names, c.name+earlierSuffix+"/"+kind)
			}
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !o.selects(name) })
	if len(names) == 0 {
		return nil, nil
	}
	if err := netns.Check(); err != nil {
		return nil, fmt.Errorf("CPU benchmark: %w", err)
	}
	if err := checkModule(ctx, "torch", "the CPU benchmark needs PyTorch"); err != nil {
		return nil, err
	}
	return measureIsolated(ctx, o, names)
}

// cpuByKind returns the CPU time that the processes of the running job have used so far.
func cpuByKind() map[string]time.Duration {
	names := map[string]string{"python": "module", "worker": "worker", "ps": "server"}
	times := make(map[string]time.Duration)
	for pid, kind := range jobProcesses(os.Getpid()) {
		used := cpuTimeOf(pid)
		times[names[kind]] += used
		times["total"] += used
	}
	return times
}

// cpuCosts has the CPU seconds per GB and step of each run, by kind of process.
type cpuCosts map[string][]float64

func (c cpuCosts) add(first, last sample) {
	for _, kind := range cpuKinds {
		used := last.cpu[kind] - first.cpu[kind]
		c[kind] = append(c[kind], used.Seconds()/float64(last.step-first.step)/sleeperGigabytes)
	}
}

// measureCPU adds the selected rows of a case.
func (n *networkBench) measureCPU(ctx context.Context, c cpuCase) error {
	if !n.selectsAny(c.name + "/") {
		return nil
	}
	run := func(job networkJob, costs cpuCosts) error {
		samples, err := n.train(ctx, job, [][]string{{"--cpus", "4", "--user-ids", c.userIDs}}, 1, n.windowSteps(job))
		if err == nil {
			costs.add(samples[0], samples[1])
		}
		return err
	}
	ours, earlier := make(cpuCosts), make(cpuCosts)
	var copies []float64
	for range n.request.Runs {
		if err := run(sleeperJob, ours); err != nil {
			return err
		}
		copies = append(copies, copyCost())
		if n.selectsAny(c.name + earlierSuffix) {
			if err := run(sleeperJob.on(n.request.Earlier), earlier); err != nil {
				return fmt.Errorf("%s: %w", n.request.Earlier, err)
			}
		}
	}
	add := func(name, referenceName string, values, references []float64) {
		if n.isSelected(name) {
			settings := sleeperJob.settings() + ", resources: " + sleeperResources
			n.add(benchmark{name: name, unit: "s/GB/step", referenceName: referenceName, settings: settings, clock: "processor"}, values, references)
		}
	}
	for _, kind := range cpuKinds {
		add(c.name+"/"+kind, "one copy of memory", ours[kind], copies)
		if n.request.Earlier != nil {
			add(c.name+earlierSuffix+"/"+kind, n.request.Earlier.String(), ours[kind], earlier[kind])
		}
	}
	return nil
}

// copyCost returns the CPU seconds per GB that one copy of the module's parameters takes.
func copyCost() float64 {
	source := slices.Repeat([]float32{1}, sleeperValues)
	target := slices.Clone(source) // Its page faults are not measured.
	began := cpuTime()
	for range repeats {
		copy(target, source)
	}
	return (cpuTime() - began).Seconds() / repeats / sleeperGigabytes
}

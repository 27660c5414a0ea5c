// Package bench benchmarks Weir on the local machine: kernels, readers, parameter servers, training jobs and cluster
// startup. Each measurement alternates with a reference measurement, so that their ratio is meaningful even on a shared
// machine or one of unknown speed.
//
// Start with Kernel, Data, Servers, Train and Startup, each of which runs one group of benchmarks. A result is the
// median of several repetitions, whose total time is bounded by Options.Seconds. Train and Startup start child
// processes and wait for them. Run puts a deadline on any of them.
package bench

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Options configures all benchmarks.
type Options struct {
	// Seconds is the approximate time budget of one benchmark, including its reference.
	Seconds float64
	// Timeout is how long Run waits for each row, including its setup. 0 means five minutes plus 30 times Seconds, for each run.
	Timeout time.Duration
	// Only selects the benchmarks whose names contain one of these comma-separated strings; empty means all.
	Only string
	// Runs is how often each side of a comparison of whole jobs runs, in alternation with the others. 0 means once.
	Runs int
	// Earlier is another release that runs the same jobs, or nil.
	Earlier *Release
	// Version is the Weir version to report in Conditions.
	Version string
	// Weir returns a command that runs this binary with the given arguments. Train uses it to run Task ("bench task
	// ID"), and Startup to start a cluster. Only benchmarks that start child processes need it.
	Weir func(ctx context.Context, arguments ...string) *exec.Cmd
	// Report, if not nil, is called with each row as soon as it is measured.
	Report func(Row)
}

func (o Options) runs() int { return max(o.Runs, 1) }

// selects reports whether Only selects a row.
func (o Options) selects(name string) bool {
	return slices.ContainsFunc(strings.Split(o.Only, ","), func(part string) bool { return strings.Contains(name, part) })
}

// records returns the number of synthetic records to generate. It scales limit down for short budgets, because one pass
// over the data must fit into one repetition.
func (o Options) records(limit int) int { return max(int(float64(limit)*min(o.Seconds/2, 1)), 1000) }

// Row is the result of one benchmark. Names are stable across releases.
type Row struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
	// Reference is the baseline, measured alternately with Value and in the same unit. Conditions.Reference describes
	// it.
	Reference float64 `json:"reference"`
	// Ratio is Value divided by Reference, or 0 if Reference is 0. Whether higher is better depends on the unit.
	Ratio      float64    `json:"ratio"`
	Conditions Conditions `json:"conditions"`
	// Comparison is set only by Peers.
	Comparison *Comparison `json:"comparison,omitempty"`
	// Costs is set only by Clicks.
	Costs *Costs `json:"costs,omitempty"`
	// CPU is set only by Modules.
	CPU *CPUTimes `json:"cpu,omitempty"`
}

// repeats is odd, so that the median is one of the measurements.
const repeats = 5

// benchmark is a measurement and its reference.
type benchmark struct {
	name, unit string
	// referenceName describes the reference.
	referenceName string
	// settings is copied to Conditions.Settings.
	settings string
	// clock is "processor" for CPU time, which excludes other load on the machine, or "wall" for elapsed time.
	clock string
	// value and reference each take one measurement that lasts about budget.
	value, reference func(ctx context.Context, budget time.Duration) (float64, error)
	// comparison, costs and cpu are copied to the row.
	comparison *Comparison
	costs      *Costs
	cpu        *CPUTimes
}

// suite runs benchmarks sequentially and collects their rows.
type suite struct {
	options Options
	host    Conditions
	rows    []Row
	// torchBuild is empty until describeTorch has succeeded.
	torchBuild string
}

func newSuite(o Options) *suite { return &suite{options: o, host: describeHost(o.Version)} }

func (s *suite) isSelected(name string) bool { return s.options.selects(name) }

// run measures a benchmark and its reference alternately, and adds a row with their medians.
func (s *suite) run(ctx context.Context, b benchmark) error {
	if !s.isSelected(b.name) {
		return nil
	}
	budget := time.Duration(s.options.Seconds * float64(time.Second) / (2 * repeats))
	var values, references []float64
	for range repeats {
		for _, side := range []struct {
			measure func(context.Context, time.Duration) (float64, error)
			results *[]float64
		}{{b.value, &values}, {b.reference, &references}} {
			if err := ctx.Err(); err != nil {
				return err
			}
			result, err := side.measure(ctx, budget)
			if err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
			*side.results = append(*side.results, result)
		}
	}
	s.add(b, values, references)
	return nil
}

// add appends and reports a row with the medians of the measurements.
func (s *suite) add(f benchmark, values, references []float64) {
	row := Row{Name: f.name, Unit: f.unit, Value: median(values), Reference: median(references), Conditions: s.host}
	row.Comparison, row.Costs, row.CPU = f.comparison, f.costs, f.cpu
	if row.Reference != 0 {
		row.Ratio = row.Value / row.Reference
	}
	row.Conditions.Reference = f.referenceName
	row.Conditions.Settings = f.settings
	row.Conditions.Clock = f.clock
	row.Conditions.Repeats = len(values)
	row.Conditions.Load = loadAverage()
	s.rows = append(s.rows, row)
	if s.options.Report != nil {
		s.options.Report(row)
	}
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2]
}

// rate returns a function that measures the throughput of work per second of clock. It doubles the number of calls
// until one round takes at least a quarter of the budget; earlier rounds are the warm-up. amount is the work per call.
func rate(clock func() time.Duration, amount float64, work func() error) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		for calls := 1; ; calls *= 2 {
			start := clock()
			for range calls {
				if err := work(); err != nil {
					return 0, err
				}
			}
			elapsed := clock() - start
			if elapsed > 0 && 4*elapsed >= budget {
				return amount * float64(calls) / elapsed.Seconds(), nil
			}
			if err := ctx.Err(); err != nil {
				return 0, err
			}
		}
	}
}

// noError adapts a function that cannot fail.
func noError(f func()) func() error {
	return func() error { f(); return nil }
}

var start = time.Now()

// wallTime returns the time elapsed since the process started.
func wallTime() time.Duration { return time.Since(start) }

// cpuTime returns the user and system CPU time of this process.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	// Cannot fail: the arguments are constant.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// Package bench benchmarks Weir on the local machine: kernels, readers, parameter servers, training jobs and cluster
// startup. Every figure comes with a reference that was measured beside it, in turns, so that the ratio of the two says
// something on a machine whose speed nobody knows or that others use too.
//
// Kernel, Data, Servers, Train and Startup each run the figures of one part. A figure is the median of several repeats; its
// time is bounded by Options.Seconds. Train and Startup start processes of their own and wait for them.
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

// Options are those of all benches.
type Options struct {
	// Seconds is about how long a figure takes together with its reference.
	Seconds float64
	// Only runs the figures whose names contain this text; empty means all.
	Only string
	// Version is that of the program, for the conditions.
	Version string
	// Weir returns a process that runs this program with some arguments. Train has it call Task, by the arguments "bench task
	// ID"; Startup starts a cluster by it. The others do not need it.
	Weir func(ctx context.Context, arguments ...string) *exec.Cmd
	// Report is called with each row as soon as it is there; nil does nothing.
	Report func(Row)
}

// records returns how many records to make up: fewer if there is little time, since one pass must not take longer than a repeat.
func (o Options) records(most int) int { return max(int(float64(most)*min(o.Seconds/2, 1)), 1000) }

// Row is a figure. Names stay the same from version to version.
type Row struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
	// Reference was measured in turns with Value, in the same unit. Conditions say what it is.
	Reference float64 `json:"reference"`
	// Ratio is Value over Reference. Whether more is better depends on the unit.
	Ratio      float64    `json:"ratio"`
	Conditions Conditions `json:"conditions"`
}

// repeats is odd, so that a median is one of the values.
const repeats = 5

// figure is something to measure and what it is compared with.
type figure struct {
	name, unit string
	// against says what the reference does.
	against string
	// clock is "processor" where other work on the machine does not count, and "wall" elsewhere.
	clock string
	// value and reference measure once, for about the given time.
	value, reference func(ctx context.Context, budget time.Duration) (float64, error)
}

// suite runs figures one after the other.
type suite struct {
	options Options
	host    Conditions
	rows    []Row
}

func newSuite(o Options) *suite { return &suite{options: o, host: describeHost(o.Version)} }

func (s *suite) wants(name string) bool { return strings.Contains(name, s.options.Only) }

// run measures a figure and its reference in turns, and adds the row of their medians.
func (s *suite) run(ctx context.Context, f figure) error {
	if !s.wants(f.name) {
		return nil
	}
	budget := time.Duration(s.options.Seconds * float64(time.Second) / (2 * repeats))
	var values, references []float64
	for range repeats {
		for _, side := range []struct {
			measure func(context.Context, time.Duration) (float64, error)
			results *[]float64
		}{{f.value, &values}, {f.reference, &references}} {
			if err := ctx.Err(); err != nil {
				return err
			}
			result, err := side.measure(ctx, budget)
			if err != nil {
				return fmt.Errorf("%s: %w", f.name, err)
			}
			*side.results = append(*side.results, result)
		}
	}
	s.add(f, values, references)
	return nil
}

// add makes a row of what was measured.
func (s *suite) add(f figure, values, references []float64) {
	row := Row{Name: f.name, Unit: f.unit, Value: median(values), Reference: median(references), Conditions: s.host}
	row.Ratio = row.Value / row.Reference
	row.Conditions.Reference, row.Conditions.Clock, row.Conditions.Repeats = f.against, f.clock, len(values)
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

// rate measures how much work a function does in a second of a clock. It is called ever more often in a row, until that takes
// the better half of the budget; the calls before only warm up. amount is the work of one call.
func rate(clock func() time.Duration, amount float64, work func() error) func(context.Context, time.Duration) (float64, error) {
	return func(ctx context.Context, budget time.Duration) (float64, error) {
		for calls := 1; ; calls *= 2 {
			began := clock()
			for range calls {
				if err := work(); err != nil {
					return 0, err
				}
			}
			elapsed := clock() - began
			if elapsed > 0 && 4*elapsed >= budget {
				return amount * float64(calls) / elapsed.Seconds(), nil
			}
			if err := ctx.Err(); err != nil {
				return 0, err
			}
		}
	}
}

// always makes work of something that cannot fail.
func always(f func()) func() error {
	return func() error { f(); return nil }
}

var start = time.Now()

// wall is the time since the program began.
func wall() time.Duration { return time.Since(start) }

// processor is the time that this process has used on all processors.
func processor() time.Duration {
	var use syscall.Rusage
	// It cannot fail: the arguments are constant.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &use)
	return time.Duration(use.Utime.Nano() + use.Stime.Nano())
}

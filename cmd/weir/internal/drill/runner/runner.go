// Package runner executes fault drills against a cluster.
//
// It trains once without faults, then injects the plan's faults into further training jobs and records what happens.
// Package drill, which does no I/O, chooses the faults and judges the observations. Start with Run.
package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/workflow"
)

// Options configures a drill.
type Options struct {
	File              string
	Plan              *drill.Plan
	Seed              uint64
	Local             bool
	Duration          time.Duration
	MaxShrinkAttempts int
	// Parameters are further inputs of the workflow, as name=value. They replace those of the plan.
	Parameters []string
	// Log receives progress messages.
	Log io.Writer
	// UploadProgress returns the progress reporter for one upload of input files.
	UploadProgress func() client.Progress
}

// CommandLine returns the command that reproduces the drill.
func (o Options) CommandLine() string {
	line := fmt.Sprintf("weir drill run %s --seed %d", shell.Quote(o.File), o.Seed)
	for _, parameter := range o.Parameters {
		line += " -p " + shell.Quote(parameter)
	}
	if o.Local {
		line += " --local"
	}
	return line
}

// Run runs a drill on the user's cluster, or on a new local cluster if Options.Local is set or none is reachable. It
// fails when the plan's time limit expires (DR5).
func Run(ctx context.Context, o Options) (*drill.Result, error) {
	// A context deadline would propagate to the coordinators, whose error could arrive before ctx is done.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := o.Plan.TimeLimit(o.Duration)
	defer time.AfterFunc(limit, func() { cancel(errTimedOut) }).Stop()
	r := &runner{Options: o, awaiting: "the cluster"}
	result, err := r.connect(ctx, r.run)
	if err == nil || context.Cause(ctx) != errTimedOut {
		return result, err
	}
	err = fmt.Errorf("%s: the drill %w after %v while waiting for %s; if it needs more time, raise 'timeout' in the plan",
		o.File, errTimedOut, limit, r.awaiting)
	if result != nil && len(result.Violations()) > 0 { // Only the search for the smallest set of faults is incomplete.
		fmt.Fprintln(o.Log, err)
		return result, nil
	}
	return result, err
}

var errTimedOut = errors.New("timed out")

// drillFunc runs a drill once the runner has a cluster.
type drillFunc func(context.Context) (*drill.Result, error)

// connect calls run with the user's cluster or a temporary one.
func (r *runner) connect(ctx context.Context, run drillFunc) (*drill.Result, error) {
	known, err := login.Load()
	if err != nil {
		return nil, err
	}
	if !r.Local && len(known.Addresses) > 0 && known.IsListening(ctx) {
		fmt.Fprintf(r.Log, "using the cluster at %s; no faults are injected into agents or coordinators\n", strings.Join(known.Addresses, ", "))
		var result *drill.Result
		err := known.With(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
			r.client = client
			result, err = run(ctx)
			return err
		})
		return result, err
	}
	return r.runOnLocalCluster(ctx, run)
}

// runner executes a drill on a cluster.
type runner struct {
	Options
	client   weirv1.ControlClient
	cluster  *localCluster // nil unless the drill started the cluster
	stalls   *stallWatch
	stepTime time.Duration // duration of a training step without faults
	awaiting string        // what the drill is waiting for, to report if it times out
	// baselineGap is the longestGap of the job without faults, or 0 until that job has ended.
	baselineGap time.Duration
	// onRunEnd, if set, receives the last state of each run.
	onRunEnd func(*weirv1.Run)
}

func (r *runner) run(ctx context.Context) (*drill.Result, error) {
	_, step, err := r.prepare(ctx)
	if err != nil {
		return nil, err
	}
	if r.Plan.IsDefault {
		fmt.Fprintf(r.Log, "default plan: %d kills of random processes of step %s; for other faults, write a plan\n", drill.DefaultFaults, step.GetName())
	}
	if !workflow.TraitsOf(step.GetOperator()).Trains {
		return r.drillCommand(ctx)
	}
	r.stalls = watchStalls()
	defer r.stalls.stop()
	fmt.Fprintln(r.Log, "training without faults")
	baselineDigest, shape, err := r.trainBaseline(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(r.Log, "  %d steps, digest %s\n", shape.Versions, baselineDigest.Digest)
	if shape.Servers == 0 {
		fmt.Fprintln(r.Log, "  the job runs as one process, so a kill repeats the steps since its last checkpoint")
	}
	result := &drill.Result{Clean: baselineDigest.Digest}
	start := time.Now()
	for seed := r.Seed; ; seed++ {
		injections, skipped := r.Plan.Draw(seed, shape)
		if seed == r.Seed {
			result.Skipped = skipped
		}
		if err := r.injectAll(ctx, result, injections); err != nil {
			return result, err
		}
		if len(result.Violations()) > 0 || time.Since(start) >= r.Duration {
			return result, nil
		}
	}
}

// injectAll runs training jobs until every injection has been applied or skipped, or a guarantee is violated.
func (r *runner) injectAll(ctx context.Context, result *drill.Result, injections []drill.Injection) error {
	retried := map[*drill.Fault]bool{}
	for len(injections) > 0 {
		fmt.Fprintf(r.Log, "training job %d with faults (%d remaining)\n", len(result.Observed)+1, len(injections))
		job, injected, err := r.trainWithFaults(ctx, injections)
		if err != nil {
			return err
		}
		verdict := result.Add(job.observed, r.Plan.Expect)
		for _, recovery := range verdict.Recoveries {
			fmt.Fprintf(r.Log, "  %s\n", describeRecovery(recovery))
		}
		if len(verdict.Violations) > 0 {
			for _, violation := range verdict.Violations {
				fmt.Fprintf(r.Log, "  VIOLATION: %s\n", violation)
			}
			if path, err := job.saveLog(); err != nil {
				fmt.Fprintf(r.Log, "  cannot save the log: %v\n", err)
			} else {
				fmt.Fprintf(r.Log, "  log saved to %s\n", path)
			}
			return r.shrink(ctx, result.Clean, injected)
		}
		if first := &injections[0]; len(injected) == 0 && first.CanStart() && !first.AtStart { // The job is too short to be sent a fault.
			first.AtStart = true
			continue
		}
		if len(injected) == 0 {
			for _, injection := range injections {
				result.Skipped = append(result.Skipped, injection.Faults[0].String()+": the training job finished first")
			}
			return nil
		}
		hits := job.observed.Hits
		injections = slices.DeleteFunc(slices.Clone(injections), func(injection drill.Injection) bool {
			name := &injection.Faults[0]
			if !slices.ContainsFunc(injected, func(done drill.Injection) bool { return &done.Faults[0] == name }) {
				return false
			}
			var missed []drill.Fault
			missed, hits = injection.Match(hits)
			result.AddFired(injection.Faults, missed)
			if len(missed) > 0 && !retried[name] { // The job may have finished first, so retry once.
				retried[name] = true
				return false
			}
			for _, f := range missed {
				result.Skipped = append(result.Skipped, f.String()+": the process did not reach this point")
			}
			return true
		})
		for i := range injections {
			injections[i].AtStart = injections[i].AtStart || (retried[&injections[i].Faults[0]] && injections[i].CanStart())
		}
	}
	return nil
}

func describeRecovery(r drill.Recovery) string {
	text := r.Hit.Fault.String()
	if r.Known {
		text += fmt.Sprintf(": recovered in %v, %s repeated", r.Took.Round(time.Millisecond), humanize.Amount(r.Repeated, "step"))
	}
	if r.LastCopy {
		text += "; the last copy of a partition was lost"
	}
	return text
}

// shrink searches for the smallest subset of injections that still fails, and prints it in plan syntax.
func (r *runner) shrink(ctx context.Context, baselineDigest string, injections []drill.Injection) error {
	if r.MaxShrinkAttempts > 0 && len(injections) > 1 {
		fmt.Fprintf(r.Log, "searching for the smallest subset of the %d faults that reproduces the violation\n", len(injections))
	}
	minimal, err := drill.Shrink(injections, r.MaxShrinkAttempts, func(subset []drill.Injection) (bool, error) {
		job, _, err := r.trainWithFaults(ctx, subset)
		failed := err == nil && len(drill.Judge(job.observed, baselineDigest, r.Plan.Expect).Violations) > 0
		if err == nil {
			fmt.Fprintf(r.Log, "  with %d: %s\n", len(subset), map[bool]string{true: "still fails", false: "passes"}[failed])
		}
		return failed, err
	})
	if ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	fmt.Fprintln(r.Log, "to reproduce the violation, put these faults in the plan:\nfaults:")
	for _, injection := range minimal {
		for _, f := range injection.Faults {
			fmt.Fprintf(r.Log, "  - {at: %q, kind: %s", f.Location(), f.Kind)
			if f.Peer != "" {
				fmt.Fprintf(r.Log, ", from: %s", f.Peer)
			}
			if f.For > 0 {
				fmt.Fprintf(r.Log, ", for: %v", f.For)
			}
			if f.Process > 0 {
				fmt.Fprintf(r.Log, ", process: %d", f.Process)
			}
			fmt.Fprintln(r.Log, "}")
		}
	}
	return nil
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/shell"
)

func newDrillCommand() *cobra.Command {
	cmd := newGroupCommand("drill", "Inject faults into a training job and verify that the result is unchanged", newDrillRunCommand(), newDrillPointsCommand())
	return addExamples(cmd, "weir drill run examples/drills/kills.yaml")
}

func newDrillPointsCommand() *cobra.Command {
	var opts drillPointsOptions
	cmd := &cobra.Command{
		Use:   "points",
		Short: "List the fault injection points",
		Long: `List the points at which a fault can be injected into a process. A drill plan or
'weir submit --fault' refers to one as ROLE/INDEX@POINT:STEP, where STEP is a training
step. For example, ps/0@held:72 injects a fault into parameter server 0 at step 72, at the
injection point "held": after the backups have received the update, but before the workers
see it.`,
		Example: `  weir drill points
  weir drill points --role ps`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.role, "role", "", "list only the points of this role: ps, worker, agent or coordinator")
	addListFlag(cmd, &opts.format)
	return cmd
}

type drillPointsOptions struct {
	format outputFormat
	role   string
}

func (opts *drillPointsOptions) run(cmd *cobra.Command, _ []string) error {
	list := listing{head: []string{"POINT", "ROLE", "WHEN THE PROCESS …", "APPLIES TO"}, empty: "no fault points for this role; use ps, worker, agent or coordinator"}
	var places []fault.Place
	for _, place := range fault.Places() {
		if opts.role != "" && !place.In(fault.Role(opts.role)) {
			continue
		}
		places = append(places, place)
		var roles []string
		for _, r := range place.Roles {
			roles = append(roles, string(r))
		}
		list.rows = append(list.rows, []string{string(place.Point), strings.Join(roles, ", "), place.Says, place.Only})
	}
	list.value = places
	return list.write(cmd.OutOrStdout(), opts.format)
}

func newDrillRunCommand() *cobra.Command {
	var opts drillRunOptions
	cmd := &cobra.Command{
		Use:   "run PLAN",
		Short: "Run a fault drill and compare the model with a fault-free run",
		Long: `Run a training job twice: first without faults, then with the crashes, stalls and network
failures that the file PLAN specifies. The drill checks three guarantees: no update is lost,
at most one training step is repeated, and the model is bit-for-bit identical. These
guarantees hold as long as one copy of each partition (a shard of the parameters) survives.

The drill uses the current cluster and injects faults only into the tasks of this
training job. Later workflow steps do not run, so nothing is exported or deployed.
Without a cluster, or with --local, it starts a temporary cluster on this machine. There
it can also inject faults into agents and coordinators.

If a guarantee is violated, the drill searches for the smallest set of faults that
reproduces the violation, and exits with code 1. Exit code 2 means that nothing was tested:
either the plan is invalid, or none of its faults occurred.`,
		Example: "  weir drill run examples/drills/kills.yaml --seed 7\n  weir drill run examples/drills/kills.yaml --local --time 10m",
		Args:    cobra.ExactArgs(1),
		RunE:    opts.run,
	}
	flags := cmd.Flags()
	flags.Uint64Var(&opts.o.seed, "seed", 1, "seed for random faults; the same seed produces the same faults")
	flags.BoolVar(&opts.o.local, "local", false, "run on a temporary local cluster, even if a cluster is configured")
	flags.DurationVar(&opts.o.time, "time", 0, "repeat the drill with new random faults for this long")
	flags.IntVar(&opts.o.tries, "shrink", 8, "maximum number of reruns used to find the smallest set of faults that reproduces a violation")
	addOutputFlag(cmd, &opts.format)
	return cmd
}

type drillRunOptions struct {
	format outputFormat
	o      drillOptions
}

func (opts *drillRunOptions) run(cmd *cobra.Command, args []string) error {
	if err := opts.format.check(); err != nil {
		return err
	}
	source, err := os.ReadFile(args[0])
	if err != nil {
		return wrapExit(exitUsage, err)
	}
	plan, err := drill.Read(args[0], string(source))
	if err != nil {
		return wrapExit(exitUsage, err)
	}
	opts.o.file, opts.o.plan, opts.o.story, opts.o.uploadProgress = args[0], plan, cmd.ErrOrStderr(), tellUpload
	result, err := runDrill(cmd.Context(), opts.o)
	if err != nil && cmd.Context().Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	if err := opts.format.write(cmd.OutOrStdout(), result.Report(), result.Write); err != nil {
		return err
	}
	violations := result.Violations()
	if len(violations) == 0 && result.Report().Faults == 0 {
		return usageError("%s: none of the faults occurred, so nothing was tested", opts.o.file)
	}
	if len(violations) == 0 {
		return nil
	}
	return fmt.Errorf("%s violated:\n  %s\nto reproduce:  %s", humanize.Plural(len(violations), "guarantee was", "guarantees were"), strings.Join(violations, "\n  "), opts.o.again())
}

type drillOptions struct {
	file  string
	plan  *drill.Plan
	seed  uint64
	local bool
	time  time.Duration
	tries int
	// story is told how the drill goes.
	story io.Writer
	// uploadProgress returns the progress reporter for one upload of input files.
	uploadProgress func() client.Progress
}

// again is the line that repeats the drill.
func (o drillOptions) again() string {
	line := fmt.Sprintf("weir drill run %s --seed %d", shell.Quote(o.file), o.seed)
	if o.local {
		line += " --local"
	}
	return line
}

// runDrill finds or starts a cluster and lets the training have its faults there.
func runDrill(ctx context.Context, o drillOptions) (*drill.Result, error) {
	known, err := loadContext()
	if err != nil {
		return nil, err
	}
	if !o.local && len(known.Addresses) > 0 && known.anyoneListens(ctx) {
		fmt.Fprintf(o.story, "using the cluster at %s; no faults are injected into agents or coordinators\n", strings.Join(known.Addresses, ", "))
		var result *drill.Result
		err := known.with(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
			result, err = (&driller{drillOptions: o, client: client}).run(ctx)
			return err
		})
		return result, err
	}
	return ownCluster(ctx, o)
}

// driller leads a drill on a cluster.
type driller struct {
	drillOptions
	client  weirv1.ControlClient
	cluster *drillCluster // nil if it is not ours
	stalls  *stallWatch
	pace    time.Duration // of a version without faults
}

func (d *driller) run(ctx context.Context) (*drill.Result, error) {
	d.stalls = watchStalls()
	defer d.stalls.stop()
	fmt.Fprintln(d.story, "training without faults")
	clean, shape, err := d.trainClean(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(d.story, "  %d steps, digest %s\n", shape.Versions, clean.Digest)
	result := &drill.Result{Clean: clean.Digest}
	began := time.Now()
	for seed := d.seed; ; seed++ {
		blows, skipped := d.plan.Draw(seed, shape)
		if seed == d.seed {
			result.Skipped = skipped
		}
		if err := d.deal(ctx, result, blows); err != nil {
			return result, err
		}
		if len(result.Violations()) > 0 || time.Since(began) >= d.time {
			break
		}
	}
	return result, nil
}

// deal lets trainings have blows until none is left.
func (d *driller) deal(ctx context.Context, result *drill.Result, blows []drill.Blow) error {
	retried := map[*drill.Fault]bool{}
	for len(blows) > 0 {
		fmt.Fprintf(d.story, "training job %d with faults (%d remaining)\n", len(result.Observed)+1, len(blows))
		w, dealt, err := d.trainDisturbed(ctx, blows)
		if err != nil {
			return err
		}
		verdict := result.Add(w.o, d.plan.Expect)
		for _, recovery := range verdict.Recoveries {
			fmt.Fprintf(d.story, "  %s\n", describeRecovery(recovery))
		}
		if len(verdict.Violations) > 0 {
			for _, violation := range verdict.Violations {
				fmt.Fprintf(d.story, "  VIOLATION: %s\n", violation)
			}
			if path, err := w.saveLog(); err != nil {
				fmt.Fprintf(d.story, "  cannot save the log: %v\n", err)
			} else {
				fmt.Fprintf(d.story, "  log saved to %s\n", path)
			}
			return d.shrink(ctx, result.Clean, dealt)
		}
		if len(dealt) == 0 {
			for _, blow := range blows {
				result.Skipped = append(result.Skipped, blow.Faults[0].String()+": the training job finished first")
			}
			return nil
		}
		blows = slices.DeleteFunc(slices.Clone(blows), func(b drill.Blow) bool {
			name := &b.Faults[0]
			if !slices.ContainsFunc(dealt, func(done drill.Blow) bool { return &done.Faults[0] == name }) {
				return false
			}
			missed := w.o.Missed(b)
			if len(missed) > 0 && !retried[name] { // The training may have ended first.
				retried[name] = true
				return false
			}
			for _, f := range missed {
				result.Skipped = append(result.Skipped, f.String()+": the process did not reach this point")
			}
			return true
		})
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

// shrink looks for the fewest blows with which the training still fails, and prints them as a plan.
func (d *driller) shrink(ctx context.Context, clean string, blows []drill.Blow) error {
	if d.tries > 0 && len(blows) > 1 {
		fmt.Fprintf(d.story, "searching for the smallest subset of the %d faults that reproduces the violation\n", len(blows))
	}
	fewest, err := drill.Shrink(blows, d.tries, func(some []drill.Blow) (bool, error) {
		w, _, err := d.trainDisturbed(ctx, some)
		failed := err == nil && len(drill.Judge(w.o, clean, d.plan.Expect).Violations) > 0
		if err == nil {
			fmt.Fprintf(d.story, "  with %d: %s\n", len(some), map[bool]string{true: "still fails", false: "passes"}[failed])
		}
		return failed, err
	})
	if ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	fmt.Fprintln(d.story, "to reproduce the violation, put these faults in the plan:\nfaults:")
	for _, blow := range fewest {
		for _, f := range blow.Faults {
			fmt.Fprintf(d.story, "  - {at: %q, kind: %s", f.Place(), f.Kind)
			if f.Peer != "" {
				fmt.Fprintf(d.story, ", from: %s", f.Peer)
			}
			if f.For > 0 {
				fmt.Fprintf(d.story, ", for: %v", f.For)
			}
			if f.Process > 0 {
				fmt.Fprintf(d.story, ", process: %d", f.Process)
			}
			fmt.Fprintln(d.story, "}")
		}
	}
	return nil
}

package local

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/cmd/weir/internal/drill/runner"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
)

// NewDrillCommand returns the command 'weir drill'.
func NewDrillCommand() *cobra.Command {
	cmd := cmdline.NewGroup("drill", "Inject faults into a training job and verify that the result is unchanged",
		newDrillRunCommand(), newDrillGPUsCommand(), newDrillPointsCommand())
	return cmdline.WithExamples(cmd, "weir drill run examples/drills/kills.yaml")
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
	cmd.Flags().StringVar(&opts.role, "role", "", "list only the points of this role: ps, worker, command, agent or coordinator")
	output.AddListFlag(cmd, &opts.format)
	return cmd
}

type drillPointsOptions struct {
	format output.Format
	role   string
}

func (opts *drillPointsOptions) run(cmd *cobra.Command, _ []string) error {
	list := output.List{
		Header:       []string{"POINT", "ROLE", "WHEN THE PROCESS …", "APPLIES TO"},
		EmptyMessage: "no fault points for this role; use ps, worker, command, agent or coordinator",
	}
	var points []fault.PointInfo
	for _, point := range fault.AllPoints() {
		if opts.role != "" && !point.HasRole(fault.Role(opts.role)) {
			continue
		}
		points = append(points, point)
		var roles []string
		for _, r := range point.Roles {
			roles = append(roles, string(r))
		}
		list.Rows = append(list.Rows, []string{string(point.Point), strings.Join(roles, ", "), point.Description, point.Only})
	}
	list.Value = points
	return list.Write(cmd.OutOrStdout(), opts.format)
}

func newDrillRunCommand() *cobra.Command {
	var opts drillRunOptions
	cmd := &cobra.Command{
		Use:   "run WORKFLOW|PLAN",
		Short: "Run a fault drill and compare the model with a fault-free run",
		Long: `Run a training job twice: first without faults, then with the crashes, stalls and network
failures that the file PLAN specifies. Given a WORKFLOW instead, the drill kills three random
processes of its training job.

The drill checks three guarantees: no update is lost, at most one training step is repeated,
and the model is bit-for-bit identical. If the last copy of a partition (a shard of the
parameters) is lost, the job repeats the steps since its last checkpoint.

If the step is a command, such as a distributed PyTorch script, the drill kills and pauses
its processes and their agents, also during a save. It checks that the command resumes and
ends with the same outputs and output files, and otherwise reports what to fix.

The drill uses the current cluster and injects faults only into the tasks of this
training job. Later workflow steps do not run, so nothing is exported or deployed.
Without a cluster, or with --local, it starts a temporary cluster on this machine. There
it can also inject faults into agents and coordinators.

If a guarantee is violated, the drill exits with code 1. For a training job, but not for a
command, it first searches for the smallest set of faults that reproduces the violation.
Exit code 2 means that nothing was tested: either the plan is invalid, or none of its
faults occurred.

The drill fails with code 1 at its deadline, which is the sum of --time, the plan's timeout
(default 24h), and the duration, interval and expected recovery time of each fault.`,
		Example: `  weir drill run examples/digits/digits.yaml -p epochs=100
  weir drill run examples/drills/kills.yaml --seed 7
  weir drill run examples/drills/kills.yaml --local --time 10m
  weir drill run examples/drills/ddp.yaml --local`,
		Args: cobra.ExactArgs(1),
		RunE: opts.run,
	}
	flags := cmd.Flags()
	flags.Uint64Var(&opts.config.Seed, "seed", 1, "seed for random faults; the same seed produces the same faults")
	flags.BoolVar(&opts.config.Local, "local", false, "run on a temporary local cluster, even if a cluster is configured")
	flags.DurationVar(&opts.config.Duration, "time", 0, "repeat the drill with new random faults for this long")
	flags.IntVar(&opts.config.MaxShrinkAttempts, "shrink", 8,
		"maximum number of reruns used to find the smallest set of faults that reproduces a violation in a training job")
	cmdline.AddParameterFlag(cmd, &opts.config.Parameters)
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type drillRunOptions struct {
	format output.Format
	config runner.Options
}

func (opts *drillRunOptions) run(cmd *cobra.Command, args []string) error {
	if err := opts.format.Validate(); err != nil {
		return err
	}
	source, err := os.ReadFile(args[0])
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	plan, err := drill.Read(args[0], string(source))
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	opts.config.File, opts.config.Plan, opts.config.Log, opts.config.UploadProgress = args[0], plan, cmd.ErrOrStderr(), transfer.UploadProgress
	result, err := runner.Run(cmd.Context(), opts.config)
	if err != nil && cmd.Context().Err() != nil {
		return exitcode.ErrInterrupted
	}
	if err != nil {
		return err
	}
	if err := opts.format.Write(cmd.OutOrStdout(), result.Report(), result.Write); err != nil {
		return err
	}
	violations := result.Violations()
	if len(violations) == 0 && result.Report().Faults == 0 {
		return exitcode.Usagef("%s: none of the faults occurred, so nothing was tested", opts.config.File)
	}
	if unfired := result.Unfired(plan); len(violations) == 0 && len(unfired) > 0 {
		return exitcode.Usagef("%s: these faults never fired, so they were not tested: %s; the report gives the reasons; change or remove them",
			opts.config.File, strings.Join(unfired, ", "))
	}
	if len(violations) == 0 {
		return nil
	}
	if result.Command {
		return fmt.Errorf("%s\nto reproduce:  %s", strings.Join(violations, "\n"), opts.config.CommandLine())
	}
	return fmt.Errorf("%s violated:\n  %s\nto reproduce:  %s",
		humanize.Plural(len(violations), "guarantee was", "guarantees were"), strings.Join(violations, "\n  "), opts.config.CommandLine())
}

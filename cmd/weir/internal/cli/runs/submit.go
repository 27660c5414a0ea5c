package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/state/explain"
	"github.com/weir-ml/weir/workflow"
)

// NewValidateCommand returns the command 'weir validate'.
func NewValidateCommand() *cobra.Command {
	var parameters []string
	cmd := &cobra.Command{
		Use:   "validate FILE",
		Short: "Check a workflow without running it",
		Long: `Check the names, types, references, shapes and input files of a workflow.
This command does not need a cluster.`,
		Example: `  weir validate workflow.yaml
  weir validate workflow.yaml -p data=june.csv`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			submission, err := cmdline.PrepareWorkflow(cmd.Context(), args[0], parameters)
			if err != nil {
				return err
			}
			output.Warnings(cmd.ErrOrStderr(), submission.Warnings())
			return output.Printf(cmd.OutOrStdout(), "%s is valid: workflow %s, %s\n",
				args[0], submission.Workflow.Name, humanize.Amount(len(submission.Workflow.Steps()), "step"))
		},
	}
	cmdline.AddParameterFlag(cmd, &parameters)
	return cmd
}

// NewSubmitCommand returns the command 'weir submit'.
func NewSubmitCommand() *cobra.Command {
	var opts submitOptions
	cmd := &cobra.Command{
		Use:   "submit [FILE] [-- ARGUMENT...]",
		Short: "Run a workflow",
		Long: `Validate a workflow and start a run.

FILE is a YAML workflow or a Python file. If a Python file defines a @weir.workflow function,
Weir runs that workflow; otherwise it runs the file as a single step, whose work directory
becomes the output "files". Paths in the workflow are relative to FILE; paths passed with -p
are relative to the current directory.

--reproducible runs a PyTorch script so that a failure does not change its result, and verifies
each restart. The script gets the ARGUMENTs. The step
is named after FILE, so --set train.resources.gpus=1 gives each process of train.py a GPU.

--code, --module and --data run a script as in its repository. Weir uploads the directory of
--code, by default the current one, and starts FILE or the module there, with the packages in
it and in its src directory. --data makes a directory an input of the run, at the same path;
--data data=/mnt/images takes it from elsewhere. The work directory becomes the output "files".

--watch shows the progress until the run finishes, and then exits with 0 if it succeeded,
1 if it failed, or 3 if it was cancelled. Add -v to see every scheduler event.

--from-run reuses the results of an earlier run. Only the steps that changed, and the steps
that depend on them, run again; add --fresh to run all steps. A command step runs again if
its code changed. Upgrading a package does not invalidate the step's cached result.
Inputs that have no default take their values from the earlier run. If you omit FILE, the
workflow and all inputs come from that run. With a script as FILE, repeat its flags and
ARGUMENTs. Without --team, the new run belongs to the earlier run's team, provided that you
have permission to submit to that team.

--fault injects a fault, so that you can verify that the result does not change. For example,
train/ps/0@200 kills parameter server 0 of the workflow step "train" when it completes
training step 200. You can also name an injection point, as in train/ps/0@held:200;
'weir drill points' lists them. The number counts completed steps, so computed:200 is within
step 201. train/command/1@200 kills process 1 of a reproducible script after step 200. Several
faults for one process or script hit its consecutive starts. If a fault never fires, --watch
exits with 1, and the run keeps its outputs. To inject many faults, use 'weir drill run'.`,
		Example: `  weir submit workflow.yaml --watch
  weir submit train.py -p epochs=20
  weir submit train.py --reproducible --processes 4 --watch -- --epochs 20

  # Run a module or a script of the repository in the current directory
  weir submit -m lab.train --data data -- optimizer.lr=0.1
  weir submit scripts/train.py --code . --processes 2

  # Repeat run 12 with a different input, a different hyperparameter, or a corrected workflow
  weir submit --from-run 12 -p epochs=20
  weir submit --from-run 12 --set train.optimizer.learning_rate=0.2
  weir submit corrected.yaml --from-run 12

  # Kill a parameter server during training
  weir submit digits.yaml --watch --fault train/ps/0@100`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() == 1 || opts.repository.module != "" {
				return nil
			}
			return cobra.MaximumNArgs(1)(cmd, args)
		},
		RunE: opts.run,
	}
	flags := cmd.Flags()
	cmdline.AddParameterFlag(cmd, &opts.parameters)
	flags.BoolVarP(&opts.watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	flags.BoolVar(&opts.script.reproducible, "reproducible", false, "make a PyTorch script deterministic, resume it exactly after a failure, and verify that")
	flags.UintVar(&opts.script.processes, "processes", 0, "run a script as a gang of `N` processes, as torchrun does")
	flags.StringVar(&opts.repository.code, "code", "", "upload this `directory`, such as the root of a repository, and run the script from it")
	flags.StringVarP(&opts.repository.module, "module", "m", "", "run a Python `module` instead of FILE, as python -m does")
	flags.StringArrayVar(&opts.repository.data, "data", nil, "directory or file that the script reads, as `path[=source]` (repeatable)")
	flags.StringArrayVar(&opts.faults, "fault", nil, "kill a task at training step N, as `step/role/index@N` (repeatable)")
	flags.StringArrayVar(&opts.tags, "tag", nil, "tag for the run, as `name=value` (repeatable)")
	flags.StringArrayVar(&opts.settings, "set", nil, "override a setting of a step, as `step.name=value` (repeatable)")
	flags.StringVar(&opts.note, "note", "", "free-text note for the run")
	flags.StringVar(&opts.priority, "priority", "", "queue priority: low, normal or high (default: the workflow's priority)")
	flags.StringVar(&opts.time, "time", "", "logical time of the run: a `date` or time in the zone of the cron trigger (default: now, or that of --from-run)")
	flags.BoolVar(&opts.noCache, "fresh", false, "bypass the step cache and run every step")
	flags.StringVar(&opts.fromRun, "from-run", "", "reuse the results of this `run` for all steps that have not changed")
	flags.BoolVar(&opts.dryRun, "dry-run", false, "print the steps with all their settings, without starting a run")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type submitOptions struct {
	priority, time         string
	parameters, faults     []string
	tags, settings         []string
	note, fromRun          string
	watch, dryRun, noCache bool
	format                 output.Format
	script                 scriptOptions
	repository             repositoryOptions
}

func (opts *submitOptions) run(cmd *cobra.Command, args []string) error {
	if len(args) == 0 && !opts.repository.isSet() && (opts.fromRun == "" || opts.dryRun) {
		return exitcode.Usagef("no workflow specified; pass a workflow file or --from-run\nsee '%s --help'", cmd.CommandPath())
	}
	submission, err := opts.prepare(cmd, args)
	if err != nil {
		return err
	}
	w, request := submission.Workflow, submission.Request
	if w != nil {
		output.Warnings(cmd.ErrOrStderr(), submission.Warnings())
	}
	request.Like, request.Time = opts.fromRun, opts.time
	if opts.dryRun {
		return opts.format.Write(cmd.OutOrStdout(), output.Messages(w.Steps()), func(out io.Writer) error { return printPlan(out, w, request) })
	}
	if request.Tags, err = parseTags(opts.tags); err != nil {
		return err
	}
	request.Note, request.Fresh = opts.note, opts.noCache || request.Fresh
	if opts.priority != "" {
		if request.Priority, err = workflow.ParsePriority(opts.priority); err != nil {
			return exitcode.Usagef("--priority: %v", err)
		}
	}
	starts := make(map[string]uint32) // of each command, and of each other process, that has faults
	for _, text := range opts.faults {
		f, err := parseFault(text)
		if err != nil {
			return err
		}
		if f.Role == weirv1.Role_ROLE_COMMAND { // A kill ends the start of the whole gang.
			starts[f.Step]++
			f.Process, f.Point = starts[f.Step], cmp.Or(f.Point, string(fault.Running))
		} else {
			slot := fmt.Sprint(f.Step, "/", f.Role, "/", f.Index)
			starts[slot]++
			if starts[slot] > 1 { // The first process does not survive the first kill.
				f.Process = starts[slot]
			}
		}
		request.Faults = append(request.Faults, f)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		ctx, err := withTeamOfRun(ctx, cmd, control, opts.fromRun) // before the upload, which belongs to a team too
		if err != nil {
			return err
		}
		if err := submission.Store(ctx, control, transfer.UploadProgress()); err != nil {
			return err
		}
		response, err := control.SubmitRun(ctx, request)
		if err != nil {
			return err
		}
		output.Warnings(cmd.ErrOrStderr(), response.GetWarnings())
		run, out := response.GetRun(), cmd.OutOrStdout()
		if !opts.watch {
			return opts.format.Write(out, run, func(w io.Writer) error { return printSubmitted(w, run, false) })
		}
		if opts.format != "text" {
			// Print a single document: the finished run.
			run, err = Follow(ctx, control, run.GetId(), silentWatcher{})
			if err != nil {
				return err
			}
			fetchLargeOutputs(ctx, control, run, cmd.ErrOrStderr())
			return errors.Join(opts.format.Write(out, run, nil), runExit(run), checkFaultsFired(ctx, control, run))
		}
		if err := printSubmitted(out, run, true); err != nil {
			return err
		}
		return watchToEnd(ctx, cmd, control, run.GetId())
	})
}

// prepare returns the submission of a repository, a file or an earlier run.
func (opts *submitOptions) prepare(cmd *cobra.Command, args []string) (*client.Submission, error) {
	settings, err := parseSettings(opts.settings)
	if err != nil {
		return nil, err
	}
	overrides := client.Overrides{Parameters: opts.parameters, Settings: settings}
	if opts.repository.isSet() {
		files, arguments := splitAtDash(cmd, args)
		path, err := opts.repository.generate(files, arguments, opts.script, &overrides)
		if err != nil {
			return nil, err
		}
		return prepareFile(cmd.Context(), path, opts.fromRun, overrides)
	}
	if err := opts.script.addSettings(cmd.Context(), args, overrides.Settings); err != nil {
		return nil, err
	}
	if len(args) == 0 {
		return deriveRun(cmd.Context(), opts.fromRun, overrides, cmd.ErrOrStderr())
	}
	return prepareFile(cmd.Context(), args[0], opts.fromRun, overrides)
}

// printPlan prints the steps that a workflow would run, with all defaults filled in.
func printPlan(w io.Writer, plan *workflow.Workflow, request *weirv1.SubmitRunRequest) error {
	fmt.Fprintf(w, "workflow %s, seed %d\n", plan.Name, plan.Seed)
	for _, file := range request.GetFiles() {
		fmt.Fprintf(w, "  reads %s (%s, sha256 %s)\n", file.GetPath(), humanize.Bytes(file.GetBytes()), output.ShortDigest(file.GetSha256()))
	}
	for _, step := range plan.Steps() {
		fmt.Fprintf(w, "\n%s: %s", step.GetName(), step.GetOperator())
		if len(step.GetNeeds()) > 0 {
			fmt.Fprintf(w, " after %s", strings.Join(step.GetNeeds(), ", "))
		}
		if step.GetWhen() != "" {
			fmt.Fprintf(w, ", if %s", step.GetWhen())
		}
		fmt.Fprintln(w)
		for _, group := range step.GetGroups() {
			r := group.GetResources()
			fmt.Fprintf(w, "  %v × %s with %.2g CPUs and %s\n",
				workflow.CountOf(group), output.Enum(group.GetRole()), float64(r.GetCpuMillis())/1000, humanize.Bytes(r.GetMemoryBytes()))
		}
		settings, err := yaml.JSONToYAML([]byte(step.GetConfig()))
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(settings)) {
			fmt.Fprint(w, "  "+line)
		}
	}
	return nil
}

func printSubmitted(w io.Writer, run *weirv1.Run, watching bool) error {
	text := fmt.Sprintf("run %d of %s submitted (%s)\n", run.GetNumber(), run.GetWorkflow(), run.GetId())
	if history := explain.CodeHistory(run); len(history) > 0 { // It reproduces a fork.
		text += fmt.Sprintf("  it starts from the fork's checkpoint of step %d, because other code has led to it\n", run.Fork.Checkpoint.GetCommittedStep())
	}
	if !watching {
		text += fmt.Sprintf("  watch   weir run watch %d\n  logs    weir run logs %[1]d -f\n  cancel  weir run cancel %[1]d\n", run.GetNumber())
	}
	return output.Printf(w, "%s", text)
}

// parseSettings parses --set values, such as train.optimizer.rate=0.2, into JSON values by name.
func parseSettings(values []string) (map[string]string, error) {
	settings := make(map[string]string)
	for _, text := range values {
		name, value, ok := strings.Cut(text, "=")
		if !ok || !strings.Contains(name, ".") {
			return nil, exitcode.Usagef("--set %s: invalid format; use step.name=value, such as train.optimizer.learning_rate=0.2", text)
		}
		if !json.Valid([]byte(value)) {
			text, _ := json.Marshal(value) // Marshaling a string cannot fail.
			value = string(text)
		}
		settings[name] = value
	}
	return settings, nil
}

// parseFault parses a --fault value, such as "train/ps/0@200" or "train/ps/0@held:200".
func parseFault(text string) (*weirv1.Fault, error) {
	formatErr := exitcode.Usagef("--fault %s: invalid format; "+
		"use step/role/index@N, such as train/ps/0@200, or add an injection point, such as train/ps/0@held:200", text)
	target, at, ok := strings.Cut(text, "@")
	point, version, hasPoint := strings.Cut(at, ":")
	if !hasPoint {
		point, version = "", at
	}
	parts := strings.Split(target, "/")
	if !ok || len(parts) < 3 {
		return nil, formatErr
	}
	step := strings.Join(parts[:len(parts)-2], "/") // A step of a child run has a name such as trial/3/train.
	parts = parts[len(parts)-3:]
	role := weirv1.Role(weirv1.Role_value["ROLE_"+strings.ToUpper(parts[1])])
	if role != weirv1.Role_ROLE_PS && role != weirv1.Role_ROLE_WORKER && role != weirv1.Role_ROLE_COMMAND {
		return nil, exitcode.Usagef("--fault %s: the role must be 'ps', 'worker' or 'command'; "+
			"to inject faults into an agent or a coordinator, use 'weir drill run'", text)
	}
	index, err := strconv.ParseUint(parts[2], 10, 32)
	if err != nil {
		return nil, formatErr
	}
	trainingStep, err := strconv.ParseUint(version, 10, 64)
	if err != nil || trainingStep == 0 {
		return nil, formatErr
	}
	if found, known := fault.Find(fault.Point(point)); hasPoint && (!known || !found.HasRole(fault.Role(parts[1]))) {
		var names []string
		for _, p := range fault.AllPoints() {
			if p.HasRole(fault.Role(parts[1])) {
				names = append(names, string(p.Point))
			}
		}
		hint := "; 'weir drill points' lists the injection points"
		if best := humanize.Closest(point, names); best != "" {
			hint = fmt.Sprintf(" (did you mean %q?)", best)
		}
		return nil, exitcode.Usagef("--fault %s: role %s has no injection point %q%s", text, parts[1], point, hint)
	}
	return &weirv1.Fault{Step: step, Role: role, Index: uint32(index), Version: trainingStep, Point: point}, nil
}

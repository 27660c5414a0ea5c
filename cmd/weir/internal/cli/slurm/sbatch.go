//lint:file-ignore ST1005 Errors have Slurm's words, which scripts look for.

package slurm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/workflow"
)

const sbatchFailure = "Batch job submission failed"

func sbatchCommand() command {
	return command{
		name: "sbatch", usage: "[OPTIONS] [SCRIPT [ARGS] | WORKFLOW [NAME=VALUE]...]", short: "Submit a batch script or a workflow",
		examples: []string{"weir sbatch --gpus 2 --time 4:00:00 train.sh", "weir sbatch --array 0-9 sweep.sh", "weir sbatch workflow.yaml epochs=3"},
		description: `Options are read from the script's #SBATCH lines, then from SBATCH_* variables, then from the
command line; later values override earlier ones. Without SCRIPT, the script is read from
standard input. Each job is also a run, so 'weir run logs ID' shows its output.

A file that ends in .yaml is submitted as a workflow, and NAME=VALUE sets one of its inputs.`,
		options: batch.SbatchOptions, startsProgram: true, run: sbatch,
	}
}

func sbatch(ctx context.Context, inv *invocation) error {
	script, name, err := readScript(inv)
	if err != nil {
		return err
	}
	if extension := filepath.Ext(name); (extension == ".yaml" || extension == ".yml") && !bytes.HasPrefix(script, []byte("#!")) {
		return sbatchWorkflow(ctx, inv)
	}
	if err := batch.CheckScript(script); err != nil {
		return err
	}
	directives, notes, err := batch.Directives(script)
	if err != nil {
		return reportOptionError(inv, err)
	}
	request, err := readRequest(inv, batch.SbatchOptions, directives, notes...)
	if err != nil {
		return err
	}
	spec := request.Spec
	if err := setSubmitContext(spec); err != nil {
		return err
	}
	spec.Kind = weirv1.JobKind_JOB_KIND_BATCH
	spec.Script = script
	spec.Name = cmp.Or(spec.Name, name)
	spec.Command = slices.Clone(inv.Args)
	if len(spec.Command) > 0 && !filepath.IsAbs(spec.Command[0]) {
		spec.Command[0] = filepath.Join(spec.SubmitDirectory, spec.Command[0])
	}
	variables := batch.ParseEnvironment(os.Environ()).Portable().Export(spec.Export)
	return withCluster(control.WithTeam(ctx, request.Value("account")), func(ctx context.Context, client weirv1.ControlClient) error {
		job, err := submitJob(ctx, inv, client, request, variables, sbatchFailure)
		if err != nil {
			return err
		}
		return announceJob(ctx, inv, client, request, job.Id)
	})
}

// readScript returns the batch script and the job's default name.
func readScript(inv *invocation) (script []byte, name string, err error) {
	from, name := inv.stdin, "sbatch"
	switch {
	case inv.Has("wrap") && len(inv.Args) > 0:
		return nil, "", errors.New("Script arguments not permitted with --wrap option")
	case inv.Has("wrap"):
		return batch.Wrap(inv.Value("wrap")), "wrap", nil
	case len(inv.Args) > 0 && inv.Args[0] != "-":
		file, err := os.Open(inv.Args[0])
		if err != nil {
			return nil, "", fmt.Errorf("Unable to open file %s", inv.Args[0])
		}
		defer file.Close() // read-only
		from, name = file, strings.ToValidUTF8(filepath.Base(inv.Args[0]), "?")
	}
	script, err = io.ReadAll(io.LimitReader(from, batch.MaxScriptBytes+1))
	return script, name, err
}

// announceJob prints the ID of a new job. With --wait, it then waits for the job and returns its exit code.
func announceJob(ctx context.Context, inv *invocation, client weirv1.ControlClient, request *batch.Request, id uint64) (err error) {
	if request.Has("parsable") {
		_, err = fmt.Fprintln(inv.stdout, id)
	} else if !request.Has("quiet") {
		_, err = fmt.Fprintln(inv.stdout, "Submitted batch job", id)
	}
	if err != nil || !request.Has("wait") {
		return err
	}
	last, err := watchJob(ctx, client, id, func(*weirv1.WatchJobResponse) bool { return false })
	if ctx.Err() != nil {
		return exitcode.Silent(exitInterrupted) // The job keeps running.
	} else if err != nil {
		return err
	}
	if note := last.GetJob().GetNote(); note != "" && !request.Has("quiet") {
		inv.notef("%s", note)
	}
	return exitcode.Silent(int(batch.ExitCode(last.GetJob())))
}

// exitInterrupted is the exit code after Ctrl-C.
const exitInterrupted = 130

// workflowOptions are the options that apply to a workflow. All other settings come from its steps.
var workflowOptions = []string{
	"dependency", "hold", "begin", "kill-on-invalid-dep", "parsable", "wait", "job-name", "account", "qos", "nice", "comment", "quiet", "verbose", "test-only",
}

// sbatchWorkflow submits a workflow as 'weir submit' does, with a job's dependencies, hold and start time.
func sbatchWorkflow(ctx context.Context, inv *invocation) error {
	var notes []string
	for i, setting := range inv.Settings {
		if slices.Contains(workflowOptions, setting.Name) || strings.HasPrefix(setting.Name, "mail-") {
			continue
		}
		if i >= len(batch.SbatchOptions.FromEnvironment(os.LookupEnv)) {
			return fmt.Errorf("--%s applies only to scripts; set it for each step in %s", setting.Name, inv.Args[0])
		}
		notes = append(notes, fmt.Sprintf("the environment variable for --%s is ignored for a workflow", setting.Name))
	}
	request, err := readRequest(inv, batch.SbatchOptions, nil, notes...)
	if err != nil {
		return err
	}
	submission, err := client.Prepare(ctx, inv.Args[0], inv.Args[1:])
	if err != nil {
		return errors.New(strings.ReplaceAll(strings.TrimPrefix(err.Error(), "-p "), " -p ", " ")) // sbatch takes inputs without the -p of 'weir submit'.
	}
	run := submission.Request
	run.Terms, run.Note, request.Terms.Name = request.Terms, request.Spec.Comment, request.Spec.Name
	if request.Priority != "" {
		if run.Priority, err = workflow.ParsePriority(request.Priority); err != nil {
			return fmt.Errorf("%w\n%s: %s", err, sbatchFailure, batch.BadQOS)
		}
	}
	output.Warnings(inv.stderr, submission.Warnings())
	if request.Has("test-only") {
		inv.notef("%s is valid", inv.Args[0])
		return nil
	}
	return withCluster(control.WithTeam(ctx, request.Value("account")), func(ctx context.Context, cluster weirv1.ControlClient) error {
		if err := submission.Store(ctx, cluster, transfer.UploadProgress()); err != nil {
			return err
		}
		response, err := cluster.SubmitRun(ctx, run)
		if err != nil {
			return failedSubmission(err, request, sbatchFailure)
		}
		for _, warning := range response.GetWarnings() {
			inv.notef("%s", warning)
		}
		return announceJob(ctx, inv, cluster, request, response.GetRun().GetNumber())
	})
}

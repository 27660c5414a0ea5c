package runs

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/runview"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// deriveRun prepares a submission for --from-run without a file: it repeats an earlier run's workflow, with parameters
// overriding its inputs.
func deriveRun(ctx context.Context, fromRun string, parameters []string, stderr io.Writer) (*client.Submission, error) {
	submission := &client.Submission{Request: &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), OwnFolders: true}}
	if len(parameters) == 0 {
		return submission, nil
	}
	return submission, login.WithCluster(ctx, func(ctx context.Context, control weirv1.ControlClient) (err error) {
		submission.Request.Inputs, submission.Request.Files, err = parseInputOverrides(ctx, control, fromRun, parameters, stderr)
		return err
	})
}

// prepareFromRun prepares a workflow file whose unset inputs are inherited from an earlier run.
func prepareFromRun(ctx context.Context, path string, parameters []string, fromRun string) (*client.Submission, error) {
	var run *weirv1.Run
	if err := login.WithCluster(ctx, func(ctx context.Context, control weirv1.ControlClient) error {
		response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: fromRun})
		run = response.GetRun()
		return err
	}); err != nil {
		return nil, err
	}
	submission, err := client.PrepareLike(ctx, path, parameters, run)
	if err != nil {
		err = exitcode.Wrap(exitcode.Usage, err)
	}
	return submission, err
}

// parseInputOverrides parses -p values against the inputs that an existing run declares.
func parseInputOverrides(ctx context.Context, control weirv1.ControlClient, run string, parameters []string, stderr io.Writer) (map[string]string, []*weirv1.InputFile, error) {
	if len(parameters) == 0 {
		return nil, nil, nil
	}
	response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: run})
	if err != nil {
		return nil, nil, err
	}
	values, files, warnings, err := client.InputsWithWarnings(ctx, fmt.Sprintf("spec of run %d", response.GetRun().GetNumber()), response.GetRun().GetSpec(), parameters)
	if err != nil {
		return nil, nil, exitcode.Wrap(exitcode.Usage, err)
	}
	for _, warning := range warnings {
		fmt.Fprintln(stderr, "warning:", warning)
	}
	return values, files, nil
}

// withTeamOfRun returns a context whose calls act for the run's team, which owns the registry entries and secrets that
// the run uses. It returns ctx if the user has selected a team, or may not submit to the run's team.
func withTeamOfRun(ctx context.Context, cmd *cobra.Command, api weirv1.ControlClient, run string) (context.Context, error) {
	if run == "" || cmdline.Team(cmd) != "" {
		return ctx, nil
	}
	response, err := api.GetRun(ctx, &weirv1.GetRunRequest{Run: run})
	team := response.GetRun().GetTeam()
	if err != nil || team == "" {
		return ctx, err
	}
	caller, err := api.GetCaller(ctx, &weirv1.GetCallerRequest{})
	if err != nil || rbac.Role(max(caller.GetEverywhere(), caller.GetRights()[team])) < rbac.Submitter {
		return ctx, err
	}
	return control.WithTeam(ctx, team), nil
}

func newRunReproduceCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "reproduce [RUN]",
		Short: "Repeat a run and check that the results are identical",
		Long: `Check that a run is reproducible: run the same workflow with the same inputs again, and
compare the model digests and metrics. All steps run again except 'export' and 'deploy'
steps. The exit code is 1 if any result differs.

Without --team, the new run belongs to the original run's team, provided that you have
permission to submit to that team.

` + cmdline.RunHelp,
		Example: `  weir run reproduce 12`,
		Args:    cobra.MaximumNArgs(1),
		RunE:    cmdline.Connected(reproduceRun),
	}
}

func reproduceRun(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	original, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: cmdline.RunOrLast(args)})
	if err != nil {
		return err
	}
	if ctx, err = withTeamOfRun(ctx, cmd, client, original.GetRun().GetId()); err != nil {
		return err
	}
	response, err := client.SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), Like: original.GetRun().GetId(), Anew: true})
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if err := printSubmitted(out, response.GetRun(), true); err != nil {
		return err
	}
	reproduced, err := watchRun(ctx, cmd, client, response.GetRun().GetId())
	if err != nil {
		return err
	}
	if reproduced.GetState() != weirv1.RunState_RUN_STATE_SUCCEEDED {
		return runExit(reproduced)
	}
	return compareResults(out, original.GetRun(), reproduced)
}

// compareResults prints the outputs of two runs of one workflow side by side, and returns an error if any differ.
func compareResults(w io.Writer, original, reproduced *weirv1.Run) error {
	rows := [][]string{{"", fmt.Sprintf("RUN %d", original.GetNumber()), fmt.Sprintf("RUN %d", reproduced.GetNumber()), ""}}
	differences := 0
	for _, step := range reproduced.GetSteps() {
		first := comparableOutputs(runview.Step(original, step.GetName()))
		second := comparableOutputs(step)
		for _, name := range slices.Sorted(maps.Keys(second)) {
			if step.GetReusedFrom() != "" || first[name] == "" {
				continue
			}
			verdict := "same"
			if first[name] != second[name] {
				verdict = "DIFFERENT"
				differences++
			}
			rows = append(rows, []string{step.GetName() + "." + name, output.ShortDigest(output.ShortJSON(first[name])), output.ShortDigest(output.ShortJSON(second[name])), verdict})
		}
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if differences > 0 {
		return exitcode.Wrap(exitcode.Failed, fmt.Errorf("%s", humanize.Plural(differences, "result differs", "results differ")))
	}
	return nil
}

// comparableOutputs returns the outputs of a step and its child runs that must be reproducible: numbers and strings,
// but not file references.
func comparableOutputs(step *weirv1.Step) map[string]string {
	values := make(map[string]string)
	for name, value := range step.GetOutputs() {
		if isScalar(value) {
			values[name] = value
		}
	}
	for i, child := range step.GetChildren().GetList() {
		for name, value := range child.GetOutputs() {
			if isScalar(value) {
				values[fmt.Sprintf("%d.%s", i, name)] = value
			}
		}
	}
	return values
}

package runs

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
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
func parseInputOverrides(
	ctx context.Context, control weirv1.ControlClient, run string, parameters []string, stderr io.Writer,
) (map[string]string, []*weirv1.InputFile, error) {
	if len(parameters) == 0 {
		return nil, nil, nil
	}
	response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: run})
	if err != nil {
		return nil, nil, err
	}
	specName := fmt.Sprintf("spec of run %d", response.GetRun().GetNumber())
	values, files, warnings, err := client.InputsWithWarnings(ctx, specName, response.GetRun().GetSpec(), parameters)
	if err != nil {
		return nil, nil, exitcode.Wrap(exitcode.Usage, err)
	}
	output.Warnings(stderr, warnings)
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

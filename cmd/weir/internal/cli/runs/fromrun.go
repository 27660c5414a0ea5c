package runs

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/workflow"
)

// deriveRun prepares a submission for --from-run without a file: it repeats an earlier run's workflow with overrides.
func deriveRun(ctx context.Context, fromRun string, overrides client.Overrides, stderr io.Writer) (*client.Submission, error) {
	request := &weirv1.SubmitRunRequest{RequestId: cmdline.NewRequestID(), OwnFolders: true}
	submission := &client.Submission{Request: request}
	if len(overrides.Parameters)+len(overrides.Settings) == 0 {
		return submission, nil
	}
	return submission, login.WithCluster(ctx, func(ctx context.Context, control weirv1.ControlClient) error {
		err := moveFilesToParameters(ctx, control, fromRun, &overrides)
		if err != nil {
			return err
		}
		request.Settings = overrides.Settings
		given, err := resolveInputOverrides(ctx, control, fromRun, overrides.Parameters, stderr)
		request.Inputs, request.Files, request.Fresh = given.GetInputs(), given.GetFiles(), given.GetFresh()
		return err
	})
}

// prepareFile prepares a workflow file. If fromRun is not empty, unset inputs are inherited from that run.
func prepareFile(ctx context.Context, path, fromRun string, overrides client.Overrides) (*client.Submission, error) {
	if fromRun != "" {
		err := login.WithCluster(ctx, func(ctx context.Context, control weirv1.ControlClient) error {
			response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: fromRun})
			overrides.FromRun = response.GetRun()
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	submission, err := client.PrepareWith(ctx, path, overrides)
	if err != nil {
		err = exitcode.Wrap(exitcode.Usage, err)
	}
	return submission, err
}

// moveFilesToParameters finds the settings that assign local files to a file input of an existing run. It converts each
// to a parameter, so that the files are hashed and uploaded.
func moveFilesToParameters(ctx context.Context, control weirv1.ControlClient, run string, overrides *client.Overrides) error {
	for _, name := range slices.Sorted(maps.Keys(overrides.Settings)) {
		value := overrides.Settings[name]
		var path string
		if json.Unmarshal([]byte(value), &path) != nil || path == "" || bucket.IsURL(path) {
			continue
		}
		response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: run})
		if err != nil {
			return err
		}
		input := fileInputOf(response.GetRun().GetSpec(), name, value)
		if input == "" {
			continue
		}
		listing, err := source.ListAll(ctx, path)
		if err != nil || len(listing.Paths) == 0 {
			continue // It may be a dataset's name, or a path on the nodes.
		}
		overrides.Parameters = append(overrides.Parameters, input+"="+path)
		delete(overrides.Settings, name)
	}
	return nil
}

// fileInputOf returns the file input that receives the value of a setting, or "". The cluster reports an invalid setting.
func fileInputOf(spec, setting, value string) string {
	_, values, _ := workflow.WriteSettings(spec, map[string]string{setting: value})
	declared, _ := workflow.ParseInputs("", spec)
	for _, input := range declared {
		if input.Kind == workflow.File && values[input.Name] != "" {
			return input.Name
		}
	}
	return ""
}

// parseInputOverrides parses -p values against the inputs that an existing run declares.
func parseInputOverrides(
	ctx context.Context, control weirv1.ControlClient, run string, parameters []string, stderr io.Writer,
) (map[string]string, []*weirv1.InputFile, error) {
	given, err := resolveInputOverrides(ctx, control, run, parameters, stderr)
	return given.GetInputs(), given.GetFiles(), err
}

// resolveInputOverrides calls client.OverrideInputs and prints its warnings.
func resolveInputOverrides(
	ctx context.Context, control weirv1.ControlClient, run string, parameters []string, stderr io.Writer,
) (*weirv1.SubmitRunRequest, error) {
	if len(parameters) == 0 {
		return new(weirv1.SubmitRunRequest), nil
	}
	response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: run})
	if err != nil {
		return nil, err
	}
	given, warnings, err := client.OverrideInputs(ctx, response.GetRun(), parameters)
	if err != nil {
		return nil, exitcode.Wrap(exitcode.Usage, err)
	}
	output.Warnings(stderr, warnings)
	return given, nil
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

package registry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// modelSource is where 'weir model push' finds a model. All fields but path are empty for a local model.
type modelSource struct {
	path      string
	run, step string
	// output is the name of the run's output, and download its local copy. code is that copy too, if it has Python files.
	output, download, code string
}

// locate returns the model that the optional argument names. It downloads the output of a run into dir.
func (opts *modelPushOptions) locate(cmd *cobra.Command, args []string, dir string) (source modelSource, err error) {
	name := cmp.Or(args...)
	if opts.fromRun == "" {
		if name == "" {
			return source, exitcode.Usagef("no model is specified; pass its file or directory, or --run")
		}
		return modelSource{path: name}, nil
	}
	err = login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		response, err := control.GetRun(ctx, &weirv1.GetRunRequest{Run: opts.fromRun})
		if err != nil {
			return err
		}
		source, err = downloadModel(ctx, cmd, control, response.GetRun(), name, dir)
		return err
	})
	return source, err
}

func downloadModel(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, run *weirv1.Run, name, dir string) (s modelSource, err error) {
	if name == "" {
		if name, err = onlyFileOutput(run); err != nil {
			return s, err
		}
	}
	name, inner, _ := strings.Cut(name, "/")
	file, content, err := transfer.OpenDownload(ctx, control, &weirv1.ReadFileRequest{Run: run.Id, Output: name})
	if err != nil {
		return s, err
	}
	output.Warnings(cmd.ErrOrStderr(), file.GetWarnings())
	step, _, _ := strings.Cut(name, ".")
	s = modelSource{run: run.Id, step: runview.Step(run, step).GetName(), output: name, download: filepath.Join(dir, "output"+filepath.Ext(file.GetName()))}
	if err := transfer.Save(file, content, s.download); err != nil {
		return s, err
	}
	if len(glob.In(s.download, "*.py")) > 0 {
		s.code = s.download
	}
	if s.path, err = imported.Within(s.download, inner); err != nil {
		return s, exitcode.Usagef("%s: %w", name, err)
	}
	return s, nil
}

// onlyFileOutput returns the name of a run's only file or directory output.
func onlyFileOutput(run *weirv1.Run) (string, error) {
	var names []string
	for _, step := range run.GetSteps() {
		for name, value := range workflow.StepOutputs(step) {
			var file cas.File
			if json.Unmarshal([]byte(value), &file) == nil && file.Name != "" {
				names = append(names, step.Name+"."+name)
			}
		}
	}
	slices.Sort(names)
	switch len(names) {
	case 0:
		return "", exitcode.Usagef("run %d has no output files; check its state with 'weir run show %[1]d'", run.Number)
	case 1:
		return names[0], nil
	}
	return "", exitcode.Usagef("run %d has several output files; specify one of %s", run.Number, strings.Join(names, ", "))
}

// explain replaces the temporary path of a download in an error by the name of the output.
func (s modelSource) explain(err error) error {
	if s.download == "" {
		return err
	}
	return errors.New(strings.ReplaceAll(err.Error(), s.download, s.output))
}

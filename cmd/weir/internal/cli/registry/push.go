package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

func newModelPushCommand() *cobra.Command {
	var opts modelPushOptions
	cmd := &cobra.Command{
		Use:   "push NAME [FILE|DIR]",
		Short: "Import a model of Transformers, PyTorch, LightGBM, XGBoost or ONNX",
		Long: `Register a model as a new version. It is a directory written by save_pretrained of Transformers,
a PyTorch state dict with its --class, a LightGBM or XGBoost file written by save_model, or an
ONNX file; external weight files next to that are uploaded too.

With --run, the model is an output of that run, and the version links to the run. The second
argument is then STEP.OUTPUT or STEP.OUTPUT/PATH. You can omit it if the run has one output
file, or one output directory with one Transformers model.

The model is checked first, and is rejected if it cannot be served. If its directory has
weir-records.json, the model must reproduce those predictions, here and wherever it is loaded.

If the file does not name them, specify --columns, --label and --classes. The model then takes
named columns and returns label and probabilities, or prediction, like a model that Weir trained.`,
		Example: `  weir model push digits digits.onnx
  weir model push moods --run last
  weir model push digits --run 12 train.files/best.pt --class net:Net --arguments '{"hidden": 64}'
  weir model push churn model.txt --label churn --classes no,yes
  weir model push churn churn.onnx --columns age,visits --label churn --classes no,yes
  weir deploy digits`,
		Args: cobra.RangeArgs(1, 2),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.fromRun, "run", "", "`run` that has saved the model")
	cmd.Flags().StringVar(&opts.class, "class", "", "class of the module for a state dict, such as net:Net")
	cmd.Flags().StringVar(&opts.arguments, "arguments", "",
		"arguments for the constructor of --class, as a `JSON` object; they override a checkpoint's hyperparameters")
	cmd.Flags().StringVar(&opts.code, "code", "", "`directory` from which --class is imported (default: the run's output directory, or else the current one)")
	cmd.Flags().StringVar(&opts.runtime, "runtime", "",
		"runtime that serves the model: "+strings.Join(foreign.Runtimes, ", ")+" (default: detected from the model)")
	cmd.Flags().StringSliceVar(&opts.names.Columns, "columns", nil,
		"names of the columns of the model's matrix input, or of its inputs, in the order of training")
	cmd.Flags().StringVar(&opts.names.Label, "label", "", "column that the model predicts")
	cmd.Flags().StringSliceVar(&opts.names.Classes, "classes", nil,
		"values of the label, in the order of the model's probabilities; or the names of a Transformers model's scores")
	cmd.Flags().StringVar(&opts.reference, "reference", "",
		"`table` like the training data, against which deployments measure drift; only a summary of it is stored")
	cmd.Flags().BoolVar(&opts.zeroAsMissing, "zero-as-missing", false, "treat zero as missing, for an XGBoost model that was trained on a sparse matrix")
	cmd.Flags().StringVar(&opts.python.File, "requirements", "",
		"requirements file or lock file with the Python packages of the runtime (default: the node's own)")
	cmd.Flags().StringVar(&opts.python.Version, "python-version", "", "Python version for --requirements, such as 3.12 (default: this machine's)")
	cmd.Flags().StringSliceVar(&opts.python.Preinstalled, "preinstalled", nil, "packages that --requirements takes from the node's interpreter, such as torch")
	return cmd
}

type modelPushOptions struct {
	runtime                string
	fromRun                string
	class, arguments, code string
	names                  imported.Names
	reference              string
	python                 weirv1.PythonEnvironment
	zeroAsMissing          bool
}

// writeLock resolves --requirements into a file in dir, and returns its path. It returns "" without that flag.
func (opts *modelPushOptions) writeLock(cmd *cobra.Command, dir string) (string, error) {
	if opts.python.File == "" {
		if opts.python.Version != "" || opts.python.Preinstalled != nil {
			return "", errors.New("--python-version and --preinstalled apply only to --requirements; add that flag")
		}
		return "", nil
	}
	lock, warnings, err := pyenv.Resolve(cmd.Context(), plugin.Interpreter(), ".", &opts.python)
	if err != nil {
		return "", fmt.Errorf("--requirements: %w", err)
	}
	output.Warnings(cmd.ErrOrStderr(), warnings)
	path := filepath.Join(dir, model.LockFile)
	return path, os.WriteFile(path, lock, 0o600)
}

func (opts *modelPushOptions) run(cmd *cobra.Command, args []string) error {
	dir, err := os.MkdirTemp("", "weir-push-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort
	lock, err := opts.writeLock(cmd, dir)
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	source, err := opts.locate(cmd, args[1:], dir)
	if err != nil {
		return err
	}
	saved := imported.Saved{
		Path: source.path, Runtime: opts.runtime, Lock: lock,
		Class: opts.class, Code: cmp.Or(opts.code, source.code, "."), Arguments: []byte(opts.arguments), IsClassifier: len(opts.names.Classes) > 0,
	}
	found, err := saved.Inspect(cmd.Context(), dir)
	if err == nil {
		found.IncludeWorkingCopies(cmd.Context(), filepath.Join(dir, "code"))
		err = found.Name(source.path, opts.names)
	}
	if err == nil {
		var zeroAsMissing *bool
		if cmd.Flags().Changed("zero-as-missing") {
			zeroAsMissing = &opts.zeroAsMissing
		}
		err = found.SetZeroAsMissing(zeroAsMissing, "--zero-as-missing")
	}
	if err == nil && opts.reference != "" {
		if err = useReference(cmd.Context(), found, opts.reference); err != nil {
			err = fmt.Errorf("--reference: %w", err)
		}
	}
	if err == nil {
		err = found.Verify(cmd.Context())
	}
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, source.explain(err))
	}
	isLocked := found.Paths[model.LockFile] != ""
	if lock != "" && !isLocked {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the built-in runtime serves this model without Python, so --requirements has no effect")
	}
	if found.Fallback != nil && !isLocked {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: %v; this model will run on onnxruntime, so serving nodes need Python with numpy and onnxruntime\n",
			found.Fallback)
	}
	for _, note := range found.Notes {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", note)
	}
	if found.Description.Verification == nil {
		found.Warnings = append(found.Warnings, imported.UnverifiedWarning)
	}
	output.Warnings(cmd.ErrOrStderr(), append(found.Warnings, found.WorkingCopyWarnings()...))
	if found.Coupled {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", imported.CoupledNote)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		version, err := client.StoreModel(ctx, control, found.Description, found.Paths, transfer.UploadProgress())
		if err != nil {
			return err
		}
		version.Name = args[0]
		if err := addVersion(ctx, control, &weirv1.AddVersionRequest{Version: version, Run: source.run, Step: source.step}, cmd); err != nil {
			return err
		}
		return printPorts(cmd.OutOrStdout(), found.Description.Signature)
	})
}

// printPorts prints the names, types and shapes of a model's inputs and outputs.
func printPorts(w io.Writer, s *model.Signature) error {
	line := func(kind string, ports []model.Port) string {
		var list []string
		for _, p := range ports {
			typeText := p.Datatype
			if len(p.Shape) > 0 {
				typeText += strings.ReplaceAll(fmt.Sprint(p.Shape), " ", "×")
			}
			list = append(list, fmt.Sprintf("%s %s", output.OneLine(p.Name), typeText))
		}
		return fmt.Sprintf("%s  %s\n", kind, strings.Join(list, ", "))
	}
	return output.Printf(w, "%s%s", line("inputs  ", s.Inputs), line("outputs ", s.Outputs))
}

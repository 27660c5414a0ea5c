package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/workflow"
)

func newModelPushCommand() *cobra.Command {
	var opts modelPushOptions
	cmd := &cobra.Command{
		Use:   "push NAME FILE|DIR",
		Short: "Import a model trained elsewhere, such as in PyTorch or scikit-learn",
		Long: `Register an ONNX model as a new model version. Create the file with torch.onnx.export or
skl2onnx.to_onnx; external weight files next to it are uploaded too.

The model is first tested on synthetic records, and is rejected if it cannot be served.`,
		Example: `  weir model push digits digits.onnx
  weir deploy digits`,
		Args: cobra.ExactArgs(2),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.chosen, "runtime", "", "runtime that serves the model: "+strings.Join(foreign.Runtimes, ", ")+" (default: detected from the model)")
	return cmd
}

type modelPushOptions struct{ chosen string }

func (opts *modelPushOptions) run(cmd *cobra.Command, args []string) error {
	found, err := runtime.Inspect(cmd.Context(), args[1], opts.chosen)
	if err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	if found.Fallback != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: %v; this model will run on onnxruntime, so serving nodes need Python with numpy and onnxruntime\n", found.Fallback)
	}
	if found.Coupled {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", runtime.CoupledNote)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		version, err := client.StoreModel(ctx, control, found.Description, found.Paths, transfer.UploadProgress())
		if err != nil {
			return err
		}
		version.Name = args[0]
		if err := register(ctx, control, version, cmd); err != nil {
			return err
		}
		return printPorts(cmd.OutOrStdout(), found.Description.Signature)
	})
}

// printPorts says what a model takes and answers.
func printPorts(w io.Writer, s *model.Signature) error {
	line := func(what string, ports []model.Port) string {
		var list []string
		for _, p := range ports {
			form := p.Datatype
			if len(p.Shape) > 0 {
				form += strings.ReplaceAll(fmt.Sprint(p.Shape), " ", "×")
			}
			list = append(list, fmt.Sprintf("%s %s", output.OneLine(p.Name), form))
		}
		return fmt.Sprintf("%s  %s\n", what, strings.Join(list, ", "))
	}
	_, err := fmt.Fprint(w, line("inputs  ", s.Inputs), line("outputs ", s.Outputs))
	return err
}

func newModelPullCommand() *cobra.Command {
	var opts modelPullOptions
	cmd := &cobra.Command{
		Use:   "pull NAME[@VERSION] [DIR]",
		Short: "Download a model version",
		Long: `Download the files of a model version into a new directory. VERSION is a number, an alias
or "latest" (the default). docs/guides/models.md describes the files.

For a model trained by Weir, '--format onnx' also writes model.onnx, which you can run in
other runtimes or import again with 'weir model push'.`,
		Example: `  weir model pull digits
  weir model pull digits@champion digits --format onnx`,
		Args: cobra.RangeArgs(1, 2),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.format, "format", "", "additional format to export: onnx")
	return cmd
}

type modelPullOptions struct{ format string }

func (opts *modelPullOptions) run(cmd *cobra.Command, args []string) error {
	if opts.format != "" && opts.format != formatONNX {
		return exitcode.Usagef("--format: unsupported format %q; only %s is supported", opts.format, formatONNX)
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		name := args[0]
		if !strings.Contains(name, "@") {
			name += "@" + workflow.Latest
		}
		folder, content, err := transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Model: name})
		if err != nil {
			return err
		}
		path := folder.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		if err := transfer.Save(folder, content, path); err != nil {
			return err
		}
		if opts.format == formatONNX {
			if err := writeONNX(path); err != nil {
				return err
			}
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
		return err
	})
}

const formatONNX = "onnx"

// writeONNX adds a model.onnx to the files of a model.
func writeONNX(folder string) error {
	file := filepath.Join(folder, foreign.ONNXFile)
	if _, err := os.Stat(file); err == nil { // It came as one.
		return nil
	}
	description, err := os.ReadFile(filepath.Join(folder, model.DescriptionFile))
	if err != nil {
		return err
	}
	weights, err := os.ReadFile(filepath.Join(folder, model.WeightsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("downloaded the model to %s, but an imported model cannot be converted to ONNX", folder)
	}
	if err != nil {
		return err
	}
	bundle, m, err := model.UnmarshalBundle(description, weights)
	if err != nil {
		return err
	}
	if bundle.Graph, err = os.ReadFile(filepath.Join(folder, model.NetworkFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	content, err := onnx.Write(bundle, m)
	if err != nil {
		return fmt.Errorf("downloaded the model to %s, but cannot convert it to ONNX: %w", folder, err)
	}
	return os.WriteFile(file, content, 0o644)
}

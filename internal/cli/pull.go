package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/onnx"
	"github.com/weir-ml/weir/workflow"
)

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
		return usageError("--format: unsupported format %q; only %s is supported", opts.format, formatONNX)
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		name := args[0]
		if !strings.Contains(name, "@") {
			name += "@" + workflow.Latest
		}
		folder, content, err := openDownload(ctx, client, &weirv1.ReadFileRequest{Model: name})
		if err != nil {
			return err
		}
		path := folder.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		if err := keepFile(folder, content, path); err != nil {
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

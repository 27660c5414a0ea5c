package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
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
		return wrapExit(exitUsage, err)
	}
	if found.Fallback != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "note: %v; this model will run on onnxruntime, so serving nodes need Python with numpy and onnxruntime\n", found.Fallback)
	}
	if found.Coupled {
		fmt.Fprintln(cmd.ErrOrStderr(), "note:", runtime.CoupledNote)
	}
	return withCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
		version, err := client.StoreModel(ctx, control, found.Description, found.Paths, tellUpload())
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
			list = append(list, fmt.Sprintf("%s %s", oneLine(p.Name), form))
		}
		return fmt.Sprintf("%s  %s\n", what, strings.Join(list, ", "))
	}
	_, err := fmt.Fprint(w, line("inputs  ", s.Inputs), line("outputs ", s.Outputs))
	return err
}

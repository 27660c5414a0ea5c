package runs

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/workflow"
)

func newRunFetchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "fetch RUN STEP.OUTPUT [PATH]",
		Short: "Download an output file of a run",
		Long: `Download a file or directory that a step produced, such as a table of predictions.
'weir run show' lists the outputs of a run. If a command step or a workflow outputs a
value instead of a file, such as a long list, the value is saved as JSON.

Existing files are never overwritten. If PATH is -, the content is written to stdout.`,
		Example: `  weir run fetch last predict.table
  weir run fetch 12 predict.table monday.csv
  weir run fetch 12 predict.table - | head`,
		Args: cobra.RangeArgs(2, 3),
		RunE: cmdline.Connected(fetchOutput),
	}
}

func fetchOutput(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	file, content, err := transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Run: args[0], Output: args[1]})
	if err != nil {
		return err
	}
	path := filepath.Base(file.GetName())
	if len(args) > 2 {
		path = args[2]
	}
	if path == "-" {
		_, err := io.Copy(cmd.OutOrStdout(), content)
		return err
	}
	if err := transfer.Save(file, content, path); err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
	return err
}

// fetchLargeOutputs puts into a run the outputs that were too large for the response that described it. One that
// cannot be read stays a reference, with a warning.
func fetchLargeOutputs(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run, stderr io.Writer) {
	fetch := func(prefix string, outputs map[string]string) {
		for name, value := range outputs {
			if !workflow.IsStored(value) {
				continue
			}
			var content []byte
			stream, err := client.ReadFile(ctx, &weirv1.ReadFileRequest{Run: run.GetId(), Output: prefix + name})
			if err == nil {
				content, err = io.ReadAll(transfer.NewStreamReader(stream.Recv, (*weirv1.ReadFileResponse).GetContent))
			}
			if err != nil {
				fmt.Fprintf(stderr, "warning: output %s%s is shown as a reference, because its value cannot be read: %v\n", prefix, name, err)
				continue
			}
			outputs[name] = string(content)
		}
	}
	for _, step := range run.GetSteps() {
		fetch(step.GetName()+".", step.GetOutputs())
	}
	fetch("", run.GetOutputs())
}

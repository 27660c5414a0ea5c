package runs

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/workflow"
)

func newRunFetchCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "fetch RUN STEP.OUTPUT [PATH]",
		Short: "Download an output file or a checkpoint of a run",
		Long: `Download a file or directory that a step produced, such as a table of predictions.
'weir run show' lists the outputs of a run. If a command step or a workflow outputs a
value instead of a file, such as a long list, the value is saved as JSON. A loop or a
sub-workflow has the outputs that the workflow references.

STEP.checkpoint is the newest checkpoint of a command. For a script with 'reproducible: true',
that is a directory with one safetensors file per model. If such a script has not succeeded,
its output files come from that checkpoint. Append @N for the checkpoint at training step N.
After a retry, the earlier outputs of a step are returned until it has succeeded again.

A set of a split, such as split.test, is saved as a table with its original columns. The
format is CSV, unless PATH ends in .parquet, .jsonl or .tsv. Other tables are not
converted, so PATH must not have the extension of another format.

PATH can be a bucket URL, which is written with the credentials in your environment.
Existing files are never overwritten. If PATH is -, the content is written to stdout.`,
		Example: `  weir run fetch last predict.table
  weir run fetch 12 predict.table monday.csv
  weir run fetch 12 fit.checkpoint
  weir run fetch 12 fit.model@3000
  weir run fetch 12 split.test test.parquet
  weir run fetch 12 predict.table s3://lake/scores/monday.csv
  weir run fetch 12 predict.table - | head`,
		Args: cobra.RangeArgs(2, 3),
		RunE: cmdline.Connected(fetchOutput),
	}
}

func fetchOutput(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	format, name, isURL := "csv", "", false
	if len(args) > 2 {
		name, isURL = workflow.TableName(args[2])
		name = filepath.Base(name)
	}
	if dataloader.CheckWritable(name) == nil {
		format = name // Its extensions select the format.
	}
	file, content, err := transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Run: args[0], Output: args[1] + ":" + format})
	isDataset := status.Code(err) != codes.NotFound
	if !isDataset {
		file, content, err = transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Run: args[0], Output: args[1]})
	}
	if err != nil {
		return err
	}
	output.Warnings(cmd.ErrOrStderr(), file.GetWarnings())
	path := filepath.Base(file.GetName())
	if stored, wanted := tableEncoding(path), tableEncoding(name); !isDataset && !file.GetFolder() && stored != "" && wanted != "" && stored != wanted {
		return exitcode.Usagef("%s: the output is %s, which is not converted to another format; keep its extension, or change the step's setting 'to'",
			name, path)
	}
	if len(args) > 2 {
		path = args[2]
	}
	if path == "-" {
		_, err := io.Copy(cmd.OutOrStdout(), content)
		return err
	}
	if isURL {
		err = saveToBucket(ctx, file, content, path)
	} else {
		err = transfer.Save(file, content, path)
	}
	if err != nil {
		return err
	}
	return output.Println(cmd.OutOrStdout(), path)
}

// saveToBucket is transfer.Save for a bucket URL.
func saveToBucket(ctx context.Context, file *weirv1.ReadFileResponse, content io.Reader, url string) error {
	if file.GetFolder() {
		return exitcode.Usagef("%s is a directory, and only a file can be written to a bucket; fetch it to a local path", file.GetName())
	}
	err := bucket.Create(ctx, url, content, int64(file.GetBytes()))
	if errors.Is(err, fs.ErrExist) {
		return exitcode.Usagef("%s already exists; choose another path", url)
	}
	return err
}

// tableEncoding identifies the format, delimiter and compression that a file name implies. It returns "" if Weir cannot
// write a table to a file with that name.
func tableEncoding(name string) string {
	if dataloader.CheckWritable(name) != nil {
		return ""
	}
	encoding, _ := dataloader.FormatOf(name) // A writable format is always known.
	name = strings.ToLower(name)
	for _, extension := range []string{".gz", ".zst", ".tsv"} {
		if rest, found := strings.CutSuffix(name, extension); found {
			name, encoding = rest, encoding+extension
		}
	}
	return encoding
}

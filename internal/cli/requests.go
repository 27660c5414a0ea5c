package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func newDeploymentRequestsCommand() *cobra.Command {
	var opts deploymentRequestsOptions
	cmd := &cobra.Command{
		Use:   "requests DEPLOYMENT [DIR]",
		Short: "Download a deployment's request log",
		Long: `Download the requests and predictions that a deployment has logged. The deployment's 'log'
setting determines the fraction of requests that is logged.

The log consists of Parquet files with the columns of the training data, plus weir_time,
weir_version, weir_prediction and the probabilities. In an A/B test, the weir_answer
column holds the ID of the prediction, not its value. Clients send this ID with their
feedback. For an imported model, the log has one column per input and one per output;
output columns have the prefix weir_output_. You can replay the files with
'weir predict --file' or use them as data in a workflow.

Each replica writes its requests once a minute, so the most recent ones may be missing.
If DIR exists, new files are added to it. Nothing is overwritten.`,
		Example: "  weir deployment requests flats --since 24h\n  weir predict flats@3 --file flats-requests/20270105T093000Z-2-k3f8a2xq.parquet",
		Args:    cobra.RangeArgs(1, 2),
		RunE:    opts.run,
	}
	cmd.Flags().DurationVar(&opts.since, "since", 0, "download only requests newer than this, such as 24h")
	return cmd
}

type deploymentRequestsOptions struct{ since time.Duration }

func (opts *deploymentRequestsOptions) run(cmd *cobra.Command, args []string) error {
	request := &weirv1.ReadFileRequest{Deployment: args[0]}
	if opts.since > 0 {
		request.Since = timestamppb.New(time.Now().Add(-opts.since))
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		file, content, err := openDownload(ctx, client, request)
		if err != nil {
			return err
		}
		path := file.GetName()
		if len(args) > 1 {
			path = args[1]
		}
		added, err := addFiles(file, content, path)
		if err != nil {
			return err
		}
		cmd.PrintErrf("New files: %d. Each replica writes its requests once a minute, so those of the last minute may be missing; "+
			"run this command again later to add them.\n", added)
		_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
		return err
	})
}

// addFiles receives a folder and returns how many of its files were new at path. Files of the request log have unique
// names and never change, so an existing file is left as it is. A failed transfer adds nothing.
func addFiles(folder *weirv1.ReadFileResponse, content io.Reader, path string) (added int, err error) {
	path = filepath.Clean(path)
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		if err := keepFile(folder, content, path); err != nil {
			return 0, err
		}
		files, err := os.ReadDir(path)
		return len(files), err
	}
	staging, err := os.MkdirTemp(path, ".part") // Inside path, so that renaming stays within one file system.
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if err := cas.Unpack(content, staging); err != nil {
		return 0, err
	}
	files, err := os.ReadDir(staging)
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		target := filepath.Join(path, file.Name())
		if _, err = os.Lstat(target); errors.Is(err, fs.ErrNotExist) {
			err = os.Rename(filepath.Join(staging, file.Name()), target)
			added++
		}
		if err != nil {
			return 0, err
		}
	}
	return added, nil
}

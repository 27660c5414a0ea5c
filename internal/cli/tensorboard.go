package cli

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxEventReaders is how many runs are asked for at once.
const maxEventReaders = 8

func newRunTensorBoardCommand() *cobra.Command {
	var folder string
	var noFollow bool
	cmd := &cobra.Command{
		Use:   "tensorboard [RUN...]",
		Short: "Export run metrics as TensorBoard event files",
		Long: `Write TensorBoard event files with the loss, scores, custom metrics and hyperparameters of
runs. The command keeps updating the files of active runs until they finish. Rerunning the
command overwrites the same files.

` + runArgument,
		Example: `  weir run tensorboard 12 13 --dir logs
  tensorboard --logdir logs`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = []string{runOrLast(args)}
			}
			return withCluster(cmd.Context(), func(ctx context.Context, control weirv1.ControlClient) error {
				group, ctx := errgroup.WithContext(ctx)
				group.SetLimit(maxEventReaders)
				for _, run := range args {
					group.Go(func() error { return writeEvents(ctx, control, run, folder, !noFollow, cmd.OutOrStdout()) })
				}
				return group.Wait()
			})
		},
	}
	cmd.Flags().StringVar(&folder, "dir", "logs", "output directory; each run and step gets a subdirectory")
	cmd.Flags().BoolVar(&noFollow, "no-follow", false, "write the metrics logged so far and exit")
	return cmd
}

// writeEvents writes the event files of a run as they grow.
func writeEvents(ctx context.Context, control weirv1.ControlClient, run, folder string, follows bool, out io.Writer) error {
	request := &weirv1.ReadEventsRequest{Run: run}
	for {
		response, err := control.ReadEvents(ctx, request)
		if err != nil {
			return err
		}
		for _, file := range response.GetFiles() {
			path := filepath.Join(folder, filepath.FromSlash(file.GetPath()))
			if file.GetOffset() == 0 {
				fmt.Fprintln(out, path)
			}
			content, err := base64.StdEncoding.DecodeString(file.GetContent())
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if err := writeAt(path, int64(file.GetOffset()), content); err != nil {
				return err
			}
		}
		request.Next = response.GetNext()
		if response.GetOver() || len(response.GetFiles()) == 0 && !follows {
			return nil
		}
		if len(response.GetFiles()) > 0 {
			continue
		}
		select {
		case <-time.After(pointsPause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// writeAt writes a part of a file, which ends there.
func writeAt(path string, offset int64, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close() // Sync or the write itself tells what matters.
	if _, err := file.WriteAt(content, offset); err != nil {
		return err
	}
	return file.Truncate(offset + int64(len(content)))
}

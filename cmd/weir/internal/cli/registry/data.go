package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/synth"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

// NewDataCommand returns the command 'weir data'.
func NewDataCommand() *cobra.Command {
	cmd := cmdline.NewGroup("data", "Inspect, register and generate datasets", newInspectCommand(), newSynthCommand(),
		newDataAddCommand(), Datasets.versionsCommand("no datasets yet; register one with 'weir data add NAME FILE'"),
		Datasets.aliasCommand(), Datasets.shareCommand(), Datasets.removeCommand())
	cmd.Long = `Inspect data files, register datasets for use in workflows, and generate synthetic data.

The file name suffix determines the format:
` + dataloader.Endings() + `.
Files that end in -images-idx3-ubyte are MNIST (IDX) files. docs/guides/data.md describes
the columns of each format.`
	return cmd
}

func newSynthCommand() *cobra.Command {
	var opts synthOptions
	cmd := &cobra.Command{
		Use:   "synth FILE",
		Short: "Generate a synthetic click dataset",
		Long: `Generate synthetic click-through data: each record has a user, an item, and whether the user
clicked. The command prints the AUC and log loss of the best possible model, as a baseline
for the models that you train. The same flags always produce the same file.

The file extension selects the format: .csv, .csv.gz, .csv.zst or .parquet.`,
		Example: `  weir data synth clicks.parquet
  weir data synth day-2.csv --records 50000 --offset 50000`,
		Args: cobra.ExactArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().IntVar(&opts.clicks.Records, "records", 1_000_000, "number of records")
	cmd.Flags().IntVar(&opts.clicks.First, "offset", 0, "index of the first record; use it to generate more files with the same users and items")
	cmd.Flags().IntVar(&opts.clicks.Users, "users", 10_000, "number of users; a few of them appear in many records")
	cmd.Flags().IntVar(&opts.clicks.Items, "items", 1000, "number of items")
	cmd.Flags().Uint64Var(&opts.clicks.Seed, "seed", 1, "random seed")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type synthOptions struct {
	clicks synth.Clicks
	format output.Format
}

func (opts *synthOptions) run(cmd *cobra.Command, args []string) error {
	if err := opts.clicks.Check(); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	write, err := clicksWriter(opts.clicks, args[0])
	if err != nil {
		return err
	}
	var truth synth.Truth
	err = replaceFile(cmd.Context(), args[0], func(w io.Writer) (err error) {
		truth, err = write(w)
		return err
	})
	if err != nil {
		return err
	}
	return opts.format.Write(cmd.OutOrStdout(), truth, func(w io.Writer) error {
		return output.Printf(w, "wrote %s: %d records, %.1f%% with a click\nbest possible scores on these records: AUC %.4f, log loss %.4f\n",
			args[0], opts.clicks.Records, 100*truth.Clicked, truth.AUC, truth.LogLoss)
	})
}

// clicksWriter returns a function that writes clicks in the format that the file name's extension selects.
func clicksWriter(clicks synth.Clicks, name string) (func(io.Writer) (synth.Truth, error), error) {
	if strings.HasSuffix(name, ".parquet") {
		return clicks.WriteParquet, nil
	}
	if !slices.ContainsFunc([]string{".csv", ".csv.gz", ".csv.zst"}, func(suffix string) bool { return strings.HasSuffix(name, suffix) }) {
		return nil, exitcode.Usagef("%s: unsupported format; the file name must end in .csv, .csv.gz, .csv.zst or .parquet", name)
	}
	return func(w io.Writer) (synth.Truth, error) {
		compressed, err := dataloader.Compressed(name, w)
		if err != nil {
			return synth.Truth{}, err
		}
		truth, err := clicks.WriteCSV(compressed)
		return truth, errors.Join(err, compressed.Close())
	}, nil
}

func newDataAddCommand() *cobra.Command {
	var appends, whole bool
	cmd := &cobra.Command{
		Use:   "add NAME FILE…",
		Short: "Register files as a new version of a dataset",
		Long: `Upload files as a new version of a dataset. Multiple files, or all files in a directory or
matched by a glob, are combined into one table. A workflow can use the dataset wherever it
accepts a table, as clicks@3 or clicks@latest. Adding a version triggers the schedules that
watch this dataset.

With --whole, the version is one directory with all its files and subdirectories.
A command receives it as that directory.

With --append, the new version also has the files of the latest one, except those with the
same name, which are replaced. Appending the directory of a partition, such as
day=2026-03-02, replaces all files of that partition.

Adding the same content as the latest version does not create a new version. Adding the
content of an older version creates a new version, which becomes the latest.`,
		Example: "  weir data add clicks monday.csv\n  weir data add clicks 'days/*.parquet'\n  weir data add clicks tuesday.csv --append\n" +
			"  weir data add pets photos --whole",
		Args: cobra.MinimumNArgs(2),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, control weirv1.ControlClient, args []string) error {
			request := &weirv1.AddVersionRequest{Version: &weirv1.NamedVersion{Kind: "data"}}
			var warnings []string
			var err error
			switch {
			case whole && (appends || len(args) > 2):
				return exitcode.Usagef("--whole: it stores one directory as a complete version; specify only that directory, without --append")
			case whole:
				request.Version, warnings, err = client.StoreDirectory(ctx, control, args[1], transfer.UploadProgress())
			case appends:
				request.Append, warnings, err = client.StoreAppendix(ctx, control, args[1:], transfer.UploadProgress())
			default:
				request.Version, warnings, err = client.StoreDataWithWarnings(ctx, control, args[1:], transfer.UploadProgress())
			}
			if err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			output.Warnings(cmd.ErrOrStderr(), warnings)
			request.Version.Name = args[0]
			return addVersion(ctx, control, request, cmd)
		}),
	}
	cmd.Flags().BoolVar(&whole, "whole", false, "store a directory with all its files, and not only its table")
	cmd.Flags().BoolVar(&appends, "append", false, "keep the files of the latest version, except those with the same name")
	return cmd
}

// replaceFile writes a file atomically. An existing file is left unchanged if write fails or ctx is canceled.
func replaceFile(ctx context.Context, path string, write func(io.Writer) error) error {
	mode := os.FileMode(0o666) // before the umask
	if info, err := os.Stat(path); err == nil {
		if !info.Mode().IsRegular() {
			return exitcode.Usagef("%s: not a regular file", path)
		}
		mode = info.Mode().Perm()
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	created := false
	err := atomicfile.Write(path, mode, func(w io.Writer) error {
		created = true
		return write(contextWriter{ctx, w})
	})
	switch {
	case !created:
		return exitcode.Wrap(exitcode.Usage, err)
	case err != nil && ctx.Err() != nil:
		return exitcode.Wrap(exitcode.Canceled, fmt.Errorf("interrupted: %s was not written", path))
	}
	return err
}

// contextWriter fails writes once its context is canceled.
type contextWriter struct {
	ctx context.Context
	io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

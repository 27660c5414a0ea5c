package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/synth"
)

func newDataCommand() *cobra.Command {
	cmd := newGroupCommand("data", "Inspect, register and generate datasets", newInspectCommand(), newSynthCommand(),
		newDataAddCommand(), namedData.versionsCommand("no datasets yet; register one with 'weir data add NAME FILE'"), namedData.aliasCommand(), namedData.shareCommand(), namedData.removeCommand())
	cmd.Long = `Inspect data files, register datasets for use in workflows, and generate synthetic data.

The file name suffix determines the format:
` + dataloader.Endings() + `.
Files that end in -images-idx3-ubyte are MNIST (IDX) files. docs/guides/data.md describes
the columns of each format.`
	return cmd
}

func newSynthCommand() *cobra.Command {
	opts := synthOptions{clicks: synth.Clicks{}}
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
	aliasFlag(cmd.Flags(), "offset", "first")
	cmd.Flags().IntVar(&opts.clicks.Users, "users", 10_000, "number of users; a few of them appear in many records")
	cmd.Flags().IntVar(&opts.clicks.Items, "items", 1000, "number of items")
	cmd.Flags().Uint64Var(&opts.clicks.Seed, "seed", 1, "random seed")
	addOutputFlag(cmd, &opts.format)
	return cmd
}

type synthOptions struct {
	clicks synth.Clicks
	format outputFormat
}

func (opts *synthOptions) run(cmd *cobra.Command, args []string) error {
	if err := opts.clicks.Check(); err != nil {
		return wrapExit(exitUsage, err)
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
	return opts.format.write(cmd.OutOrStdout(), truth, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "wrote %s: %d records, %.1f%% with a click\nbest possible scores on these records: AUC %.4f, log loss %.4f\n",
			args[0], opts.clicks.Records, 100*truth.Clicked, truth.AUC, truth.LogLoss)
		return err
	})
}

// clicksWriter returns what writes clicks in the format that a name tells.
func clicksWriter(clicks synth.Clicks, name string) (func(io.Writer) (synth.Truth, error), error) {
	if strings.HasSuffix(name, ".parquet") {
		return clicks.WriteParquet, nil
	}
	if !slices.ContainsFunc([]string{".csv", ".csv.gz", ".csv.zst"}, func(ending string) bool { return strings.HasSuffix(name, ending) }) {
		return nil, usageError("%s: unsupported format; the file name must end in .csv, .csv.gz, .csv.zst or .parquet", name)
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

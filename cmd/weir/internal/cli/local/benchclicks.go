package local

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/bench"
)

func newBenchClicksCommand() *cobra.Command {
	var job bench.ClicksJob
	cmd := &cobra.Command{
		Use: "clicks", Short: "Benchmark a job on click logs, from raw files to a served model", Args: cobra.NoArgs,
		Long: `Generate click logs in Criteo's layout, and run a workflow that trains and deploys a DeepFM model
on a temporary cluster. Then add a day of records, and run it again with a warm start.
The rows are clicks/ROUND/PHASE, where ROUND is first or next-day, and PHASE is:

  submit       'weir submit', which hashes and uploads the files
  split, train, evaluate, compare, export
               the step of that name
  deploy       the step, until the new version has served a prediction
  first-step   from the submission to the first training step, so all decoding before it
  model        from the submission to the end of evaluate
  total        all phases that ran

A row has the speed in new records per second, so a ratio above 1 means that Weir is faster. Below
it are each side's time, CPU time, bytes written to the blob store, size of the nodes' caches, the
share of the time in which about one core or less was busy, and the test log loss. With --latency,
they include the store's requests, and the mean number in flight while there was any. A row with a
baseline ends in its name:

  /earlier     the release that --earlier names, with the same settings
  /fbgemm      the same model in PyTorch, with FBGEMM's fused embedding tables
  /vw          logistic regression in both Weir and Vowpal Wabbit
  /logistic/earlier
               that logistic regression in the release that --earlier names

Logistic regression runs on its own cluster, has only the first round, and ends with evaluate.

The peers may use every core, and have the phases split (reading or converting the files), train,
evaluate and model. For model, Vowpal Wabbit converts while it trains, if that is faster. A peer
is skipped unless it is installed for python3, or for the interpreter in WEIR_PYTHON.

The command needs Linux and about 3 kB of temporary disk space per record. --seconds has no
effect. The default --timeout is 10 minutes, plus 5 for each million records, per run.`,
		Example: `  weir bench clicks
  weir bench clicks --records 7000000 --until split --peers none
  weir bench clicks --latency 30ms --test-records 700000 --compare --next-day 0.2 --peers none
  env WEIR_PYTHON=.venv/bin/python weir bench clicks --order shuffled --only model`,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("latency") {
				job.Latency = -1
			}
			runs, err := cmd.Flags().GetInt("runs")
			if err != nil || cmd.Flags().Changed("timeout") {
				return err
			}
			perRun := time.Duration(10+5*max(job.Records, 0)/1_000_000) * time.Minute
			return cmd.Flags().Set("timeout", (time.Duration(max(runs, 1)) * perRun).String())
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&job.Records, "records", 700_000, "number of records in the first round")
	flags.IntVar(&job.Days, "days", 7, "number of files that hold those records")
	flags.Uint64Var(&job.Seed, "seed", 1, "seed of the generated logs and of the workflow")
	flags.StringVar(&job.Order, "order", "file", "order of the records in training: file or shuffled")
	flags.StringVar(&job.Until, "until", "deploy", "last `step`: split, train, evaluate, export or deploy; train and evaluate omit the next day")
	flags.Float64Var(&job.Holdout, "holdout", 0, "test on this random `fraction` of the records instead of a separate file; skips the peers")
	flags.IntVar(&job.TestRecords, "test-records", 0, "number of records in the test file (default: a seventh of --records, at most 100,000)")
	flags.Float64Var(&job.NextDay, "next-day", 0.005, "size of the next day, as a `fraction` of --records; 0.2 adds about 15% of new embedding rows")
	flags.Float64Var(&job.Downsample, "downsample", 1, "train on this `fraction` of the records without a click; below 1, it skips the peers")
	flags.BoolVar(&job.Compare, "compare", false, "compare the next day's model with the first before the export")
	flags.DurationVar(&job.Latency, "latency", 0, "use an S3 bucket in memory that delays each request this long, such as 30ms or 0s (default: a directory)")
	flags.IntVar(&job.Nodes, "nodes", 1, "number of nodes, each with its own cache")
	flags.StringVar(&job.ServerMemory, "server-memory", "3GiB", "memory of each parameter server; 'auto' sets no 'resources' at all")
	flags.BoolVar(&job.Separate, "separate", false, "train with two workers and two parameter servers instead of the default layout")
	flags.StringSliceVar(&job.Peers, "peers", []string{"fbgemm", "vw"}, "peers to run: fbgemm, vw, or none")
	return asComparison(cmd, 1, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Clicks(ctx, o, job, cmd.ErrOrStderr())
	})
}

package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/bench"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

// NewBenchCommand returns the command 'weir bench'.
func NewBenchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark Weir on this machine",
		Long: `Benchmark kernels, data loading, parameter servers, training, cluster startup, the control
plane and serving on this machine, and training over simulated network links.

Each benchmark is interleaved with a baseline (the REFERENCE column), so their ratio is
meaningful even on a busy machine. A benchmark fails if it exceeds --timeout. On Linux,
its processes end even if the command is killed.`,
		Example: `  weir bench train
  weir bench serving --seconds 5 -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	task := &cobra.Command{
		Use: "task ID", Short: "Run one task of a training benchmark", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmdline.SelectKernels(); err != nil {
				return err
			}
			return bench.Task(cmd.Context(), args[0], os.Getenv("WEIR_STORAGE"), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	listener := &cobra.Command{
		Use: "listener", Short: "Receive and discard agent heartbeats", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return bench.ServeReference(cmd.Context(), cmd.OutOrStdout())
		},
	}
	isolated := &cobra.Command{
		Use: "isolated-network", Short: "Run the network benchmarks in the namespaces of 'weir bench network'", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return bench.IsolatedNetwork(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	cmd.AddCommand(
		newSimpleBenchmark("kernel", "Benchmark the compute kernels against plain Go loops", "--seconds 5 -o json", bench.Kernel),
		newSimpleBenchmark("data", "Benchmark data loading throughput against Go's standard CSV parser", "--seconds 5 -o json", bench.Data),
		newSimpleBenchmark("ps", "Benchmark parameter server throughput and latency against plain sockets", "--seconds 5 -o json", bench.Servers),
		newSimpleBenchmark("checkpoint", "Benchmark the overhead of checkpointing during training", "--seconds 5 -o json", bench.Checkpoints),
		newBenchTrainCommand(),
		newSimpleBenchmark("startup", "Benchmark the startup time of a cluster, a training job and a command", "--seconds 5 -o json", bench.Startup),
		newSimpleBenchmark("control", "Benchmark control plane throughput, with raw fsync as the baseline", "--only submit", bench.Control),
		newSimpleBenchmark("queue", "Benchmark the scheduler with 10,000 nodes and 100,000 queued jobs", "--seconds 5 -o json", bench.Queue),
		newSimpleBenchmark("serving", "Benchmark serving through a gateway against a plain HTTP server", "--only gateway", bench.Serving),
		newBenchPeersCommand(),
		newBenchClicksCommand(),
		newBenchTorchCommand(),
		newBenchModulesCommand(),
		newBenchTransformerCommand(), newBenchScriptCommand(),
		newBenchNetworkCommand(),
		newBenchCPUCommand(),
		task,
		listener,
		isolated,
	)
	return cmd
}

// newSimpleBenchmark returns a benchmark command that takes no arguments. exampleFlags appear in its help.
func newSimpleBenchmark(name, short, exampleFlags string, run func(context.Context, bench.Options) ([]bench.Row, error)) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: cobra.NoArgs}
	cmdline.WithExamples(cmd, "weir bench "+name, "weir bench "+name+" "+exampleFlags)
	return asBenchmark(cmd, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) { return run(ctx, o) })
}

func newBenchTrainCommand() *cobra.Command {
	var parameters []string
	cmd := asBenchmark(&cobra.Command{
		Use:   "train [FILE]",
		Short: "Benchmark distributed training against a single process",
		Long: `Train with workers and parameter servers, then in a single process that keeps everything
in memory. The command fails unless both produce bit-for-bit identical models. The ratio
of CPU time per record between the two runs measures the overhead of distributed training.

With a workflow FILE, benchmark its 'train' steps for as many epochs as fit in --seconds.`,
		Example: `  weir bench train
  weir bench train workflow.yaml --seconds 10`,
		Args: cobra.MaximumNArgs(1),
	}, func(ctx context.Context, o bench.Options, args []string) ([]bench.Row, error) {
		if len(args) == 0 {
			return bench.Train(ctx, o)
		}
		submission, err := cmdline.PrepareWorkflow(ctx, args[0], parameters)
		if err != nil {
			return nil, err
		}
		w, request := submission.Workflow, submission.Request
		workloads, err := bench.FromWorkflow(ctx, w, request.GetFiles())
		if err != nil {
			return nil, err
		}
		return bench.Train(ctx, o, workloads...)
	})
	cmdline.AddParameterFlag(cmd, &parameters)
	return cmd
}

func newBenchPeersCommand() *cobra.Command {
	var examples string
	cmd := &cobra.Command{
		Use: "peers", Short: "Benchmark whole training jobs against Vowpal Wabbit and PyTorch", Args: cobra.NoArgs,
		Long: `Compare the whole 'train' step, on decoded data and with Weir's default processes and resources,
with the training loop of the best peer. A ratio above 1 means that Weir is faster.

  peers/flights/logistic     logistic regression, against Vowpal Wabbit
  peers/flights/batched      the same with Adagrad, against PyTorch with the same batches
  peers/flights/factors      a factorization machine with 16 factors
  peers/flights/deep         the same with layers of 64 and 32 units
  peers/fashion/small        a 784-128-10 network
  peers/fashion/wide         a 784-1024-1024-10 network
  peers/fashion/convolution  two convolutions with pooling, and a dense layer

The other rows use PyTorch with its fastest number of threads or DDP. A row is skipped unless
its peer is installed for python3, or for the interpreter in WEIR_PYTHON.

Each row with PyTorch has two more:

  NAME/separate  two workers and two parameter servers, against the same runs of PyTorch
  NAME/long      ten times the epochs on both sides; it takes minutes, so it runs only if
                 a string of --only that contains 'long' selects it

With --earlier, every row is repeated as ROW/earlier, against that release.

The data is what fetch.sh downloads in examples/flights and examples/fashion. Without those
files, the command generates data of the same shape, which --seconds below 2 scales down.`,
		Example: `  weir bench peers
  env WEIR_PYTHON=.venv/bin/python weir bench peers --only convolution
  weir bench peers --only long`,
	}
	cmd.Flags().StringVar(&examples, "examples", "examples", "directory whose subdirectories flights and fashion hold the downloaded data")
	return asComparison(cmd, 3, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Peers(ctx, o, examples, cmd.ErrOrStderr())
	})
}

func newBenchTorchCommand() *cobra.Command {
	return asBenchmark(&cobra.Command{
		Use: "torch", Short: "Benchmark training a PyTorch module against plain PyTorch", Args: cobra.NoArgs,
		Long: `Train a PyTorch module with two workers and two parameter servers. The benchmark has two
baselines: a pair of independent PyTorch processes, and PyTorch's DistributedDataParallel.

PyTorch must be installed for python3, or for the interpreter in WEIR_PYTHON.`,
		Example: `  weir bench torch
  env WEIR_PYTHON=.venv/bin/python weir bench torch`,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Torch(ctx, o)
	})
}

func newBenchTransformerCommand() *cobra.Command {
	var job bench.TransformerJob
	cmd := &cobra.Command{
		Use: "transformer", Short: "Benchmark the memory and times of a large model against PyTorch DDP", Args: cobra.NoArgs,
		Long: `Train a transformer with AdamW and one checkpoint on the way: with a fused optimizer and PyTorch's
DistributedDataParallel, and with 'replicate' and 'train' on a temporary cluster that keeps one
copy of each partition. The command fails if their losses differ. The rows of each operator are:

  transformer/OPERATOR/footprint   peak memory against the model's size, and its parts
  transformer/OPERATOR/restarts    the most restarts of one process for lack of memory
  transformer/OPERATOR/reported    the total that 'weir run show' prints, against that peak
  transformer/OPERATOR/memory      peak memory against DDP's
  transformer/OPERATOR/first-step  the time until the first training step has ended
  transformer/OPERATOR/step        the median time of the later steps

The side zero (ZeRO-1) and --earlier repeat the last three rows under OPERATOR/zero/ and
OPERATOR/earlier/. The peers use the best instruction set of the CPU, and Weir its default, except
in the sides that end in -avx512. A side runs only if a selected row needs it.

Memory is the summed proportional set size (PSS) of the job's processes, without the cluster's
own. Each file of shared memory counts once, with the pages that no process has mapped.

With --duration, each operator instead trains that long with the default checkpoint settings:

  transformer/OPERATOR/checkpoints/count   periodic checkpoints, against the minutes
  transformer/OPERATOR/checkpoints/cpu     their CPU time; the ratio is in percent of the job's
  transformer/OPERATOR/checkpoints/commit  their median time to commit, against a step

Their CPU time is what the steps during a checkpoint need beyond the mean of the others.

The command needs Linux, and PyTorch for python3 or for the interpreter in WEIR_PYTHON. The size
gpt2 needs about 12 GB of memory. --seconds affects only the timeout.`,
		Example: `  weir bench transformer --size 40m --replicas 4
  weir bench transformer --size gpt2 --default-resources --only replicate/
  weir bench transformer --duration 8m --only train/`,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if job.Duration <= 0 || cmd.Flags().Changed("timeout") {
				return nil
			}
			return cmd.Flags().Set("timeout", (job.Duration + 5*time.Minute).String())
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&job.Size, "size", "40m", "the model: gpt2 (124 million parameters), 40m or tiny")
	flags.IntVar(&job.Replicas, "replicas", 2, "number of replicas, each with its own process")
	flags.IntVar(&job.Steps, "steps", 12, "number of training steps")
	flags.IntVar(&job.Tokens, "tokens", 32, "tokens per replica and step, in two sequences")
	flags.StringSliceVar(&job.Sides, "sides", strings.Fields("ddp replicate train"), "what to run: ddp, zero, replicate, train, replicate-avx512, train-avx512")
	flags.BoolVar(&job.Checkpoint, "checkpoint", true, "write a checkpoint halfway on each side")
	flags.DurationVar(&job.Duration, "duration", 0, "train this long, and measure the default checkpoints instead")
	flags.BoolVar(&job.DefaultResources, "default-resources", false, "set no 'resources', so that Weir has to find the memory that the job needs")
	return asComparison(cmd, 1, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Transformer(ctx, o, job)
	})
}

func newBenchScriptCommand() *cobra.Command {
	var settings bench.ScriptSettings
	cmd := &cobra.Command{
		Use: "script", Short: "Benchmark the checkpoints of a reproducible script against PyTorch's async_save", Args: cobra.NoArgs,
		Long: `Run a script on two ranks with 'reproducible: true', and under torchrun with
torch.distributed.checkpoint.async_save. JOB is ddp or fsdp, and saves 1 GB four times.

  script/JOB/first-pause  how long training waits for the first save, with the audit
  script/JOB/pause        the median for the other three
  script/JOB/cpu          their CPU time on the whole machine, which must be otherwise idle
  script/JOB/memory       the peak memory of a rank, with its copy of the state
  script/speed/steps      a transformer of 40 million parameters, from one save to the next

Each name ends in its baseline: /dcp, or /earlier with --earlier. PyTorch always writes to a
temporary directory. The files below --storage are not deleted.

The command needs Linux, 12 GB of memory, and PyTorch 2.6 or later for python3 or for the
interpreter in WEIR_PYTHON. --seconds affects only the timeout.`,
		Example: `  weir bench script --only fsdp
  weir bench script --only pause --storage s3://scratch/bench`,
	}
	cmd.Flags().StringVar(&settings.Size, "size", "40m", "the models: 40m, or tiny for a trial")
	cmd.Flags().DurationVar(&settings.Interval, "interval", time.Minute, "time between the saves of script/speed")
	cmd.Flags().StringVar(&settings.Storage, "storage", "", "`URL` below which Weir stores checkpoints (default: a temporary directory)")
	return asComparison(cmd, 3, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Script(ctx, o, settings)
	})
}

func newBenchNetworkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "network", Short: "Benchmark training over slow links against PyTorch DDP and the links' limit", Args: cobra.NoArgs,
		Long: `Train a model of 6 MB on a cluster whose hosts are network namespaces with links of 200 Mbit/s.

  network/4-hosts/copies-1  4 workers, 4 servers, batch 8, one copy of each partition
  network/4-hosts/copies-2  the same with two copies
  network/2-hosts/built-in  2 workers, 2 servers, batch 2,048, one copy
  network/2-hosts/module    the same with the model as a PyTorch module
  network/egress            bytes per step that leave a host with four workers, and with one
  network/20ms/copies-1     4 hosts with a round trip of 20 ms, 0.5 MB and 16 Mbit/s
  network/80ms/copies-1     the same with 80 ms; both also have copies-2, and no /tcp
  network/8-hosts           8 workers and 8 servers, two copies

These variants of 4-hosts/copies-2 have only the baseline /ddp:

  network/16-bits           transfer_precision bf16; DDP uses its hook for 16 bits
  network/8-bits            transfer_precision int8, against the same
  network/spare-hosts       4 more hosts with only a server, and one copy
  network/slow-link         one link has half the rate
  network/unshaped          no link is limited
  network/unshaped-1-copy   the same with one copy

The time of a training step has four baselines, each in its own row: the least time that the
links allow at their nominal rate (/limit) and at their measured TCP goodput (/tcp), the
capacity model's prediction (/model), and PyTorch's DistributedDataParallel on such links (/ddp).
With --earlier, each job also has the row /earlier. A larger --seconds measures more steps.

The command needs Linux, root, and the programs ip and tc, and for a round trip /dev/net/tun.
It does not change this machine's network, and leaves no processes or files even if it is
killed. The module and DDP rows are skipped unless PyTorch is installed for python3, or for the
interpreter in WEIR_PYTHON.`,
		Example: `  weir bench network --only 4-hosts/copies-1/limit
  env WEIR_PYTHON=.venv/bin/python weir bench network --only 2-hosts`,
	}
	return asComparison(cmd, 1, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Network(ctx, o, cmd.ErrOrStderr())
	})
}

func newBenchCPUCommand() *cobra.Command {
	return asComparison(&cobra.Command{
		Use: "cpu", Short: "Benchmark the CPU time of a training step per GB of parameters", Args: cobra.NoArgs,
		Long: `Train eight replicas of a PyTorch module of 64 MB in one worker, with Adam and clip_norm. The
module only sleeps, as if a GPU computed it, so the CPU time is that of copies, sums and updates.

  cpu/same-user/KIND  the module runs as the agent's user
  cpu/user-ids/KIND   it runs in a sandbox with the run's own user ID

KIND is total, module, worker or server. The baseline is one copy of memory. After three steps
of warm-up, a run measures 10 steps for each of --seconds.

The command needs what 'weir bench network' needs, and a PyTorch that all users can read.`,
		Example: `  weir bench cpu
  weir bench cpu --runs 3 --only total`,
	}, 1, bench.CPU)
}

// asComparison is asBenchmark for whole training jobs, which can be repeated and run on an earlier release.
func asComparison(cmd *cobra.Command, defaultRuns int, run func(context.Context, bench.Options) ([]bench.Row, error)) *cobra.Command {
	var (
		options bench.Options
		earlier string
	)
	cmd.Flags().IntVar(&options.Runs, "runs", defaultRuns, "run the sides in turns this many times, and report the medians")
	cmd.Flags().StringVar(&earlier, "earlier", "", "also compare with this `binary` of another release of Weir")
	return asBenchmarkWith(cmd, &options, func(ctx context.Context, o bench.Options, _ []string) (_ []bench.Row, err error) {
		if o.Runs < 1 {
			return nil, exitcode.Usagef("--runs must be at least 1, got %d", o.Runs)
		}
		if earlier != "" {
			if o.Earlier, err = bench.FindRelease(ctx, earlier); err != nil {
				return nil, exitcode.Usagef("--earlier: %w; name a binary of Weir", err)
			}
		}
		return run(ctx, o)
	})
}

// asBenchmark makes cmd print the rows that run returns, and adds the flags that all benchmarks share.
func asBenchmark(cmd *cobra.Command, run func(ctx context.Context, o bench.Options, args []string) ([]bench.Row, error)) *cobra.Command {
	return asBenchmarkWith(cmd, new(bench.Options), run)
}

// asBenchmarkWith is asBenchmark for a command whose own flags set some of the options.
func asBenchmarkWith(cmd *cobra.Command, options *bench.Options, run func(context.Context, bench.Options, []string) ([]bench.Row, error)) *cobra.Command {
	var (
		format  output.Format
		profile string
	)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !(options.Seconds > 0) {
			return exitcode.Usagef("--seconds must be greater than 0, got %g", options.Seconds)
		}
		if options.Timeout < 0 {
			return exitcode.Usagef("--timeout must not be negative, got %v", options.Timeout)
		}
		if err := cmdline.SelectKernels(); err != nil {
			return err
		}
		executable, err := os.Executable()
		if err != nil {
			return err
		}
		options.Weir = func(ctx context.Context, arguments ...string) *exec.Cmd {
			return exec.CommandContext(ctx, executable, arguments...)
		}
		options.Version = cmdline.CurrentVersion().Version
		table := benchTable{out: cmd.OutOrStdout()}
		if format == "text" {
			options.Report = table.printRow
		}
		stop, err := startProfile(profile)
		if err != nil {
			return err
		}
		rows, err := bench.Run(cmd.Context(), *options, func(ctx context.Context, o bench.Options) ([]bench.Row, error) { return run(ctx, o, args) })
		if err = errors.Join(err, stop()); err != nil {
			return err
		}
		if len(rows) == 0 {
			return exitcode.Usagef("--only: '%s' has no benchmark whose name contains %q", cmd.CommandPath(), options.Only)
		}
		return format.Write(cmd.OutOrStdout(), rows, func(io.Writer) error { return table.printFooter(rows[0].Conditions) })
	}
	flags := cmd.Flags()
	flags.Float64Var(&options.Seconds, "seconds", 2, "approximate duration of each benchmark in seconds, including the baseline")
	flags.DurationVar(&options.Timeout, "timeout", 0, "fail if one benchmark takes longer, including its setup (default 5m plus 30 times --seconds, per run)")
	flags.StringVar(&options.Only, "only", "", "run only benchmarks whose name contains one of these comma-separated strings")
	flags.StringVar(&profile, "profile", "", "write a CPU profile of this process to a file, for 'go tool pprof'")
	output.AddFlag(cmd, &format)
	return cmd
}

// startProfile starts a CPU profile that is written to path. It does nothing if path is empty.
func startProfile(path string) (stop func() error, err error) {
	if path == "" {
		return func() error { return nil }, nil
	}
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() error { pprof.StopCPUProfile(); return file.Close() }, nil
}

// benchTable prints each row as soon as it is measured, because a benchmark may take minutes.
type benchTable struct {
	out           io.Writer
	headerPrinted bool
	settings      string // of the previous row
}

func (t *benchTable) printRow(row bench.Row) {
	const layout = "%-32s %10s %10s %8s  %-11s %s\n"
	if !t.headerPrinted {
		t.headerPrinted = true
		fmt.Fprintf(t.out, layout, "NAME", "VALUE", "REFERENCE", "RATIO", "UNIT", "COMPARED WITH")
	}
	if settings := row.Conditions.Settings; settings != "" && settings != t.settings {
		fmt.Fprintf(t.out, "Weir with %s:\n", settings)
	}
	t.settings = row.Conditions.Settings
	reference, ratio := formatSignificant(row.Reference), formatSignificant(row.Ratio)
	if row.Costs != nil && row.Costs.Reference == nil {
		reference, ratio = "-", "-"
	}
	fmt.Fprintf(t.out, layout, row.Name, formatSignificant(row.Value), reference, ratio, row.Unit, row.Conditions.Reference)
	if c := row.Costs; c != nil {
		t.printCost("Weir", c.Weir)
		if c.Reference != nil {
			t.printCost("reference", *c.Reference)
		}
	}
	if c := row.CPU; c != nil {
		fmt.Fprintf(t.out, "  CPU µs per %s: Weir %s, reference %s\n", c.Per, formatSignificant(1e6*c.WeirSeconds), formatSignificant(1e6*c.ReferenceSeconds))
	}
	if c := row.Comparison; c != nil {
		const side = "  %s: %s s, test log loss %.4f, accuracy %.4f%s\n"
		fmt.Fprintf(t.out, "  data: %s\n", c.Data)
		fmt.Fprintf(t.out, side, "Weir", formatSignificant(c.Weir.Seconds), c.Weir.LogLoss, c.Weir.Accuracy, ", digest "+c.Digest)
		fmt.Fprintf(t.out, side, "peer", formatSignificant(c.Peer.Seconds), c.Peer.LogLoss, c.Peer.Accuracy, "")
	}
}

func (t *benchTable) printCost(side string, c bench.Cost) {
	fmt.Fprintf(t.out, "  %-9s %7s s %7s CPU s %7s MB stored %7s MB in caches", side, formatSignificant(c.Seconds),
		formatSignificant(c.CPUSeconds), formatSignificant(float64(c.StoredBytes)/1e6), formatSignificant(float64(c.CacheBytes)/1e6))
	if c.TaskCPUSeconds != 0 {
		fmt.Fprintf(t.out, ", %s CPU s in tasks", formatSignificant(c.TaskCPUSeconds))
	}
	if c.SerialSeconds != 0 {
		fmt.Fprintf(t.out, ", %.0f%% on one core", 100*c.SerialSeconds/c.Seconds)
	}
	if c.Requests != 0 {
		fmt.Fprintf(t.out, ", %d requests, %.1f in flight", c.Requests, c.InFlight())
	}
	if c.LogLoss != 0 {
		fmt.Fprintf(t.out, ", test log loss %.5f", c.LogLoss)
	}
	if c.Digest != "" {
		fmt.Fprintf(t.out, ", digest %.12s", c.Digest)
	}
	fmt.Fprintln(t.out)
}

// printFooter prints the conditions that all rows share.
func (t *benchTable) printFooter(c bench.Conditions) error {
	return output.Printf(t.out, "\n%s, %d cores, load %.1f, kernels %s, weir %s, %s\n", c.CPU, c.Cores, c.Load, c.Kernels, c.Weir, c.Go)
}

// formatSignificant formats a number with about three significant digits.
func formatSignificant(value float64) string {
	switch {
	case value >= 100:
		return fmt.Sprintf("%.0f", value)
	case value >= 10:
		return fmt.Sprintf("%.1f", value)
	default:
		return fmt.Sprintf("%.2f", value)
	}
}

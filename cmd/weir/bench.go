package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime/pprof"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/bench"
)

func newBenchCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure how fast Weir is on this machine",
		Long: `Measures kernels, readers, parameter servers, trainings, the start of a cluster, its
coordinators and predictions on this machine. Each figure has a reference that is measured beside it, in turns, so
that their ratio means something on a busy machine too.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	task := &cobra.Command{
		Use: "task ID", Short: "Be a process of a measured training", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := chooseKernels(); err != nil {
				return err
			}
			return bench.Task(cmd.Context(), args[0], os.Getenv("WEIR_STORAGE"), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	listener := &cobra.Command{
		Use: "listener", Short: "Hear what agents say, and do nothing", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return bench.Listen(cmd.Context(), cmd.OutOrStdout()) },
	}
	cmd.AddCommand(newBenchKernelCommand(), newBenchDataCommand(), newBenchServersCommand(), newBenchCheckpointCommand(), newBenchTrainCommand(), newBenchStartupCommand(), newBenchControlCommand(), newBenchQueueCommand(), newBenchServingCommand(), newBenchTorchCommand(), task, listener)
	return cmd
}

func newBenchKernelCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "kernel", Short: "Measure the loops that training is made of, against plain Go", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Kernel(ctx, o)
	})
}

func newBenchQueueCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "queue", Short: "Measure the scheduler with 10,000 nodes and 100,000 waiting gangs", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Queue(ctx, o)
	})
}

func newBenchDataCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "data", Short: "Measure how fast files become batches, against encoding/csv", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) { return bench.Data(ctx, o) })
}

func newBenchServersCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "ps", Short: "Measure the exchange with a parameter server, against plain sockets", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Servers(ctx, o)
	})
}

func newBenchCheckpointCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "checkpoint", Short: "Measure what a training feels of a checkpoint, against training without one", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Checkpoints(ctx, o)
	})
}

func newBenchTrainCommand() *cobra.Command {
	var parameters []string
	cmd := measuring(&cobra.Command{
		Use:   "train [FILE]",
		Short: "Measure trainings by several processes, against one",
		Long: `Trains by workers and parameter servers, and again in one process that keeps everything in
memory. Both must end in the same bits, or the command fails. The ratio of the processor
time that they need for a record is the price of distribution.

With a workflow it measures that one's trainings, for as many epochs as there is time.`,
		Args: cobra.MaximumNArgs(1),
	}, func(ctx context.Context, o bench.Options, args []string) ([]bench.Row, error) {
		if len(args) == 0 {
			return bench.Train(ctx, o)
		}
		submission, err := prepare(ctx, args[0], parameters)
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
	addParameterFlag(cmd, &parameters)
	return cmd
}

func newBenchStartupCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "startup", Short: "Measure how long a cluster, a first training step and an empty command take", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Startup(ctx, o)
	})
}

func newBenchControlCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "control", Short: "Measure submissions, runs and steps a second, against the disk", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Control(ctx, o)
	})
}

func newBenchServingCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "serving", Short: "Measure predictions through a gateway, against a plain web server", Args: cobra.NoArgs,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Serving(ctx, o)
	})
}

func newBenchTorchCommand() *cobra.Command {
	return measuring(&cobra.Command{
		Use: "torch", Short: "Measure the training of a PyTorch module, against PyTorch alone", Args: cobra.NoArgs,
		Long: `Trains a PyTorch module by two workers and two parameter servers. The references are two
processes of PyTorch that exchange nothing, and its own DistributedDataParallel.

It needs a Python with PyTorch: python3, or the one that WEIR_PYTHON names.`,
	}, func(ctx context.Context, o bench.Options, _ []string) ([]bench.Row, error) {
		return bench.Torch(ctx, o)
	})
}

// measuring makes a command print the rows that run returns, and gives it the flags of all benches.
func measuring(cmd *cobra.Command, run func(ctx context.Context, o bench.Options, args []string) ([]bench.Row, error)) *cobra.Command {
	var (
		format  outputFormat
		options bench.Options
		profile string
	)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !(options.Seconds > 0) {
			return usageError("--seconds must be greater than 0, got %g", options.Seconds)
		}
		if err := chooseKernels(); err != nil {
			return err
		}
		executable, err := os.Executable()
		if err != nil {
			return err
		}
		options.Weir = func(ctx context.Context, arguments ...string) *exec.Cmd {
			return exec.CommandContext(ctx, executable, arguments...)
		}
		options.Version = currentVersion().Version
		text := benchTable{out: cmd.OutOrStdout()}
		if format == "text" {
			options.Report = text.show
		}
		stop, err := startProfile(profile)
		if err != nil {
			return err
		}
		rows, err := run(cmd.Context(), options, args)
		if err = errors.Join(err, stop()); err != nil {
			return err
		}
		if len(rows) == 0 {
			return usageError("no figure of '%s' has %q in its name", cmd.CommandPath(), options.Only)
		}
		return format.write(cmd.OutOrStdout(), rows, func(io.Writer) error { return text.end(rows[0].Conditions) })
	}
	flags := cmd.Flags()
	flags.Float64Var(&options.Seconds, "seconds", 2, "about how long a figure takes, with its reference")
	flags.StringVar(&options.Only, "only", "", "measure only figures whose names contain this text")
	flags.StringVar(&profile, "profile", "", "write a processor profile of this process to a file, for 'go tool pprof'")
	addOutputFlag(cmd, &format)
	return cmd
}

// startProfile does nothing without a path.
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

// benchTable prints rows as they come, since the last one may take minutes.
type benchTable struct {
	out  io.Writer
	head bool
}

func (t *benchTable) show(row bench.Row) {
	const form = "%-32s %10s %10s %8s  %-11s %s\n"
	if !t.head {
		t.head = true
		fmt.Fprintf(t.out, form, "NAME", "VALUE", "REFERENCE", "RATIO", "UNIT", "REFERENCE IS")
	}
	fmt.Fprintf(t.out, form, row.Name, significant(row.Value), significant(row.Reference), significant(row.Ratio), row.Unit, row.Conditions.Reference)
}

// end says what all rows have in common.
func (t *benchTable) end(c bench.Conditions) error {
	_, err := fmt.Fprintf(t.out, "\n%s, %d cores, load %.1f, kernels %s, weir %s, %s\n", c.CPU, c.Cores, c.Load, c.Kernels, c.Weir, c.Go)
	return err
}

// significant shows a number with three digits that mean something.
func significant(value float64) string {
	switch {
	case value >= 100:
		return fmt.Sprintf("%.0f", value)
	case value >= 10:
		return fmt.Sprintf("%.1f", value)
	default:
		return fmt.Sprintf("%.2f", value)
	}
}

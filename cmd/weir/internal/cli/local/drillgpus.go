package local

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/cmd/weir/internal/drill/runner"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

func newDrillGPUsCommand() *cobra.Command {
	var opts drillGPUsOptions
	cmd := &cobra.Command{
		Use:   "gpus [NODE]",
		Short: "Check that training on a node's GPUs is reproducible and survives a kill",
		Long: `Train five jobs on the free GPUs of a node: a PyTorch module, a custom loop, a distributed
script, a reproducible script with FSDP and compiled attention, and one with state that only
a GPU holds. Each runs without faults and with a kill, and must end with the same digest. The
check takes a few minutes, and prints a report that you can attach to a bug. The report lists
the cases that the node lacks a second GPU or a package for.

The node's Python needs PyTorch with CUDA. You can omit NODE if only one node has GPUs.
Without a cluster, or with --local, the check starts a temporary cluster on this machine.

The exit code is 1 if a job fails the check, and 2 if there is no GPU to test.`,
		Example: `  weir drill gpus --local
  weir drill gpus host3 > report.txt`,
		Args: cobra.MaximumNArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().BoolVar(&opts.local, "local", false, "run on a temporary local cluster, even if a cluster is configured")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type drillGPUsOptions struct {
	format output.Format
	local  bool
}

func (opts *drillGPUsOptions) run(cmd *cobra.Command, args []string) error {
	if err := opts.format.Validate(); err != nil {
		return err
	}
	node := ""
	if len(args) > 0 {
		node = args[0]
	}
	config := runner.Options{Local: opts.local, Log: cmd.ErrOrStderr(), UploadProgress: transfer.UploadProgress}
	report, err := runner.CheckGPUs(cmd.Context(), config, node)
	if err != nil && cmd.Context().Err() != nil {
		return exitcode.ErrInterrupted
	}
	if err != nil {
		return err
	}
	if err := opts.format.Write(cmd.OutOrStdout(), report, report.Write); err != nil {
		return err
	}
	if failed := report.Failed(); len(failed) > 0 {
		return fmt.Errorf("node %s: the check failed (%s); the report has the reasons", report.Node, strings.Join(failed, ", "))
	}
	return nil
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

func newRunRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rm RUN...",
		Short: "Delete finished runs with their logs, checkpoints, metrics and files",
		Long: `Delete finished runs and their child runs. This cannot be undone, and run numbers are never
reused. A run cannot be deleted while a model version, a deployment, a schedule or an
active run depends on it.

Logs, checkpoints and metrics are deleted within two minutes. Runs can share input and
output files. Such a file is deleted once nothing references it and three days have
passed since its last use. The deleted runs stop counting toward the team's storage
quota immediately.`,
		Example: `  weir run rm 12 13 14`,
		Args:    cobra.MinimumNArgs(1),
		RunE:    connected(runRunRemove),
	}
}

func runRunRemove(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	// Resolve all names first: a typo then removes nothing, and "last" does not move on to another run.
	var runs []*weirv1.Run
	for _, name := range args {
		response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: name})
		if err != nil {
			return err
		}
		runs = append(runs, response.GetRun())
	}
	removed := make(map[uint64]bool)
	for _, run := range runs {
		if removed[run.GetNumber()] {
			continue
		}
		// The audit log records the name, and the number is the one that users search for.
		name := strconv.FormatUint(run.GetNumber(), 10)
		response, err := client.RemoveRun(ctx, &weirv1.RemoveRunRequest{RequestId: newRequestID(), Run: name})
		if status.Code(err) == codes.Unimplemented {
			return errors.New("the coordinators run an older release that cannot delete runs; upgrade them")
		} else if err != nil {
			return err
		}
		removed[run.GetNumber()] = true
		for _, number := range response.GetNumbers() {
			removed[number] = true
		}
		children := ""
		if count := len(response.GetNumbers()) - 1; count > 0 {
			children = " and " + humanize.Amount(count, "child run")
		}
		fmt.Fprintf(cmd.OutOrStdout(), "removed run %s%s\n", name, children)
	}
	return nil
}

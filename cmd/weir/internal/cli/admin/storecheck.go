package admin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
)

// maxShownProblems is how many objects of one owner the text output lists.
const maxShownProblems = 10

func newStoreCheckCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Find missing and damaged objects in the blob store",
		Long: `Verify every object of the blob store, and list the models, datasets and runs whose objects
are missing or damaged, with a remedy for each. Objects without a checksum are counted.

The leader reads the whole store while the cluster keeps working. Progress goes to standard
error. The exit code is 1 if there is a problem.`,
		Example: "  weir store check\n  weir store check -o json",
		Args:    cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			if err := format.Validate(); err != nil {
				return err
			}
			result, err := checkStore(ctx, client, cmd.ErrOrStderr())
			if err == nil {
				err = format.Write(cmd.OutOrStdout(), result, func(w io.Writer) error { return printStoreCheck(w, result) })
			}
			if err == nil && len(result.Problems) > 0 {
				return exitcode.Silent(exitcode.Failed)
			}
			return err
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

// checkStore prints the progress of a check at growing intervals, and returns its result.
func checkStore(ctx context.Context, client weirv1.ControlClient, progress io.Writer) (*weirv1.CheckStoreResponse, error) {
	stream, err := client.CheckStore(ctx, &weirv1.CheckStoreRequest{})
	if err != nil {
		return nil, err
	}
	for start, printedAt := time.Now(), time.Now(); ; {
		message, err := stream.Recv()
		if err != nil || message.Done {
			return message, err
		}
		if time.Since(printedAt) >= min(time.Since(start)/4, time.Minute) {
			fmt.Fprintf(progress, "%s so far\n", checkedAmounts(message))
			printedAt = time.Now()
		}
	}
}

func checkedAmounts(r *weirv1.CheckStoreResponse) string {
	text := fmt.Sprintf("checked %s (%s)", humanize.Amount(int(r.CheckedObjects), "object"), humanize.Bytes(r.CheckedBytes))
	if r.CheckedOwners > 0 {
		text += fmt.Sprintf(" and the references of %d models, datasets and runs", r.CheckedOwners)
	}
	return text
}

func printStoreCheck(w io.Writer, r *weirv1.CheckStoreResponse) error {
	for rest := r.Problems; len(rest) > 0; {
		end := slices.IndexFunc(rest, func(p *weirv1.StoreProblem) bool { return p.Owner != rest[0].Owner || p.Remedy != rest[0].Remedy })
		if end < 0 {
			end = len(rest)
		}
		printStoreProblems(w, rest[:end])
		rest = rest[end:]
	}
	fmt.Fprintln(w, checkedAmounts(r))
	if r.UncheckedObjects > 0 {
		fmt.Fprintf(w, "not checked: %s without a checksum, from an earlier release or from a copy without metadata\n",
			humanize.Amount(int(r.UncheckedObjects), "object"))
	}
	switch {
	case r.Truncated:
		return output.Printf(w, "more than %d problems; check again after repairing these\n", len(r.Problems))
	case len(r.Problems) > 0:
		return output.Println(w, humanize.Amount(len(r.Problems), "problem"))
	}
	return output.Println(w, "no problems")
}

// printStoreProblems prints problems with the same owner and remedy.
func printStoreProblems(w io.Writer, problems []*weirv1.StoreProblem) {
	fmt.Fprintf(w, "%s: %s\n", cmp.Or(problems[0].Owner, "other data"), problems[0].Remedy)
	for _, p := range problems[:min(len(problems), maxShownProblems)] {
		fmt.Fprintf(w, "  %s  %s\n", p.State, p.Key)
	}
	if omitted := len(problems) - maxShownProblems; omitted > 0 {
		fmt.Fprintf(w, "  and %d more; list them with -o json\n", omitted)
	}
	fmt.Fprintln(w)
}
